/** When a request may fail, and how long it may take, in written worlds. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { couldWork, isFailureExcused, type Request, timeLimitMs } from '../../../sim/oracles/service.ts';
import type { Plan } from '../../../sim/plans/plan.ts';
import { Health, type Impairment } from '../../../sim/world/health.ts';

const linearizable = {
  strict: true,
  n: 3,
  r: 2,
  w: 2,
  requestTimeoutMs: 1000,
  tickMs: 10,
  iterationUs: 0,
  ops: [],
};
const request: Request = { node: 0, invokedAt: 10e6, returnedAt: 11e6, kind: 'incr', deadlines: 1 };

/** Returns a world in which node 0 has an impairment at one moment. */
function impaired(impairment: Impairment, at = 10.5e6): { health: Health } {
  const health = new Health();
  health.add(0, impairment, at, at);
  return { health };
}

describe('a failure', () => {
  it('is excused by a fault of its own node during the request', () => {
    for (const fault of ['stopped', 'paused', 'degraded', 'unwritable', 'removed'] as const)
      assert.equal(isFailureExcused(impaired(fault), request), true, fault);
    assert.equal(isFailureExcused(impaired('recovering'), request), false);
    assert.equal(isFailureExcused(impaired('stopped'), { ...request, node: 1 }), false);
    assert.equal(isFailureExcused(impaired('stopped', 10e6 - 1), request), false);
    assert.equal(isFailureExcused(impaired('stopped', 11e6 + 1), request), false);
  });

  it('is excused at a joining or leaving node only if that turned the client away', () => {
    for (const world of [impaired('joining'), impaired('leaving')]) {
      const excused = ['LOADING', 'MOVED', 'TRYAGAIN', 'UNKNOWN'].filter((code) =>
        isFailureExcused(world, { ...request, code }),
      );
      assert.deepEqual(excused, ['LOADING', 'MOVED']);
      assert.equal(couldWork(world, 0, 10e6, 11e6), false);
      assert.equal(couldWork(world, 1, 10e6, 11e6), true);
    }
    assert.equal(isFailureExcused({ health: new Health() }, { ...request, code: 'LOADING' }), false);
  });
});

describe('the time limit', () => {
  type World = Partial<Parameters<typeof timeLimitMs>[0]>;
  const limitOf = (plan: object, world: World = {}, more: Partial<Request> = {}): number =>
    timeLimitMs(
      {
        ...{ plan: { ...linearizable, ...plan } as unknown as Plan, health: new Health() },
        ...{ lackedMajority: () => false, longWork: [], ...world },
      },
      { ...request, ...more },
    );

  it('is a timeout and a few ticks for each deadline', () => {
    assert.equal(limitOf({}), 1070);
    assert.equal(limitOf({}, {}, { deadlines: 3 }), 3210);
    assert.equal(limitOf({}, {}, { kind: 'flush' }), 2070);
    assert.equal(limitOf({}, {}, { hasId: true }), Infinity);
  });

  it('ends only with a pause of the node', () => {
    assert.equal(limitOf({}, impaired('paused')), Infinity);
    for (const other of ['stopped', 'degraded', 'unwritable', 'leaving'] as const)
      assert.equal(limitOf({}, impaired(other)), 1070, other);
  });

  it('begins again with long work, unless that is earlier than the request or later than its limit', () => {
    assert.equal(limitOf({}, { longWork: [9.999e6] }), 1070);
    assert.equal(limitOf({}, { longWork: [11.07e6] }), 1070 + 1570);
    assert.equal(limitOf({}, { longWork: [11.071e6] }), 1070);
    assert.equal(limitOf({}, { longWork: [11e6, 12.5e6, 15e6] }), 2500 + 1570);
  });

  it('is longer in a plan with large requests', () => {
    assert.equal(limitOf({ parts: {} }), 2570);
    assert.equal(limitOf({ hasPipelines: true }), 2570);
  });

  it('includes the wait for the budget only in a plan with large values', () => {
    assert.equal(limitOf({ largeValues: {} }), 12_570);
    assert.equal(limitOf({ knobs: { 'node/api/large-values.ts LARGE_BYTES': 64 } }), 12_570);
    assert.equal(limitOf({ knobs: {} }), 2570);
  });

  it('includes the failure detector only for a request that may fall back, at a node without a majority', () => {
    assert.equal(limitOf({ strict: false }), 1070);
    assert.equal(limitOf({ strict: false }, { lackedMajority: () => true }), 7070);
    assert.equal(limitOf({}, { lackedMajority: () => true }), 1070);
  });

  it('includes the retries between sites only if the sites decide together', () => {
    assert.equal(limitOf({ sites: {} }), 20_870);
    assert.equal(limitOf({ sites: {}, strict: false }), 1070);
    assert.equal(limitOf({ sites: {}, strict: false, ops: [{ kind: 'flush' }] }), 20_870);
  });

  it('is two seconds in a liveness plan, except at the faulty node', () => {
    assert.equal(limitOf({ liveness: {} }, { longWork: [11e6] }, { hasId: true }), 2000);
    assert.equal(limitOf({ liveness: {} }, {}, { previous: { returnedAt: 10.5e6 } }), 2500);
    assert.equal(limitOf({ liveness: {} }, impaired('degraded')), 1070);
  });
});
