/** Liveness plans, and their oracle on written histories. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { DoubleFault, Onset } from '../../../sim/faults/gray-nemesis.ts';
import { checkLiveness } from '../../../sim/oracles/liveness.ts';
import type { RunRecord } from '../../../sim/oracles/oracle.ts';
import { livenessBias } from '../../../sim/plans/features.ts';
import { rejoinMsMax } from '../../../sim/plans/liveness-plan.ts';
import { drawPlan } from '../../../sim/plans/plan.ts';
import type { GrayFault, LivenessMode } from '../../../sim/plans/plan-types.ts';
import { Health } from '../../../sim/world/health.ts';
import { fallbackOf } from '../../support/fallbacks.ts';

const plans = Array.from({ length: 600 }, (_, at) => drawPlan(at + 1));

describe('liveness plans', () => {
  it('are a third of the ordinary plans, and have every fault, target and mode', () => {
    const liveness = plans.flatMap((plan) => plan.liveness ?? []);
    const faults = liveness.flatMap((plan) => plan.faults);
    assert.equal(liveness.length, plans.length / 3);
    assert.equal(new Set(liveness.map(({ mode }) => mode)).size, 3);
    assert.equal(new Set(faults.map(({ kind }) => kind)).size, 11);
    assert.equal(new Set(faults.map(({ target }) => target)).size, 4);
    assert.deepEqual(drawPlan(2, livenessBias(2)), plans[1]);
  });

  it('leave a majority of every group healthy', () => {
    for (const { liveness, n, seed } of plans) {
      if (liveness?.mode !== 'member') continue;
      const lasting = liveness.faults.filter(({ kind, amount }) => kind !== 'dead' || amount === 0);
      assert.ok(2 * lasting.length < n, `seed ${seed}`);
    }
  });
});

describe('P15', () => {
  const onsetAt = 1e6;

  /** Node 0 sends a request every 50 ms for six seconds, and `tookMs` gives its latency. */
  function textOf(
    tookMs: (sentAt: number) => number,
    { fault = {}, unhealthy = [1], mode = 'member', more = {}, doubleFault, failsAt }: Variation = {},
  ): string {
    const history = Array.from({ length: 120 }, (_, at) => {
      const invokedAt = at * 50_000;
      const returnedAt = invokedAt + 1000 * tookMs(invokedAt);
      return {
        id: at + 1,
        kind: 'incr',
        key: 0,
        node: 0,
        phase: 'workload',
        outcome: invokedAt === failsAt ? 'unknown' : 'ok',
        invokedAt,
        returnedAt,
      };
    });
    const onset = {
      at: onsetAt,
      until: Infinity,
      fault: { kind: 'disk-hung', ...fault },
      unhealthy,
    } as Onset;
    const leaderChanges = more.liveness?.leaderChanges ?? [];
    const health = new Health();
    for (const node of unhealthy) health.add(node, 'degraded', onsetAt);
    const run = {
      health,
      plan: { ...plans[1]!, liveness: { mode } },
      history,
      transfers: [],
      fallbacks: more.fallbacks ?? [],
      chaosEndedAt: 7e6,
      liveness: { onsets: [onset], leaderChanges, doubleFault },
    };
    return checkLiveness(run as unknown as RunRecord)
      .map(({ text }) => text)
      .join('\n');
  }

  interface Variation {
    readonly fault?: Partial<GrayFault>;
    readonly unhealthy?: readonly number[];
    readonly mode?: LivenessMode;
    readonly doubleFault?: DoubleFault;
    /** The request that is sent at this time fails. */
    readonly failsAt?: number;
    readonly more?: Partial<RunRecord>;
  }

  it('allows a pause of two seconds at a healthy node, and any at the faulty one', () => {
    const pauseOf = (ms: number) => (sentAt: number) => (sentAt === onsetAt ? ms : 2);
    assert.equal(textOf(pauseOf(2000)), '');
    assert.match(textOf(pauseOf(2001)), /1 requests were late/);
    assert.equal(textOf(pauseOf(2001), { unhealthy: [0] }), '');
  });

  it('counts the two seconds from the end of a double fault, and allows errors only for the requests that met it', () => {
    const doubleFault = { from: onsetAt, until: onsetAt + 500_000 };
    const textAt = (at: number, ms: number, failsAt = -1): string =>
      textOf((sentAt) => (sentAt === at ? ms : 2), { doubleFault, failsAt });
    assert.equal(textAt(onsetAt, 2500), '');
    assert.match(textAt(onsetAt, 2501), /1 requests were late/);
    assert.match(textAt(doubleFault.until, 2001), /1 requests were late/);
    assert.equal(textAt(onsetAt, 2500, onsetAt), '');
    assert.match(textAt(onsetAt, 2501, onsetAt), /1 requests failed/);
    for (const at of [onsetAt - 50_000, doubleFault.until])
      assert.match(textAt(at, 2, at), /1 requests failed/);
  });

  it('lets a restart wait for a slow process until the disk check times out, but not for a slow disk', () => {
    const addedMs = (kind: GrayFault['kind'], amount: number): number =>
      rejoinMsMax([{ kind, amount } as GrayFault]) - rejoinMsMax([]);
    assert.deepEqual([addedMs('disk-hung', 0), addedMs('disk-slow', 3000)], [0, 0]);
    assert.deepEqual([addedMs('starved', 450), addedMs('starved', 900)], [2700, 3000]);
  });

  it('allows a lasting delay only from a member that adds little', () => {
    const delayed = (sentAt: number): number => (sentAt < onsetAt ? 2 : 200);
    assert.match(textOf(delayed), /p90 latency stayed at 200 ms/);
    assert.match(textOf(delayed, { fault: { kind: 'starved', amount: 300 } }), /p90 latency/);
    assert.equal(textOf(delayed, { fault: { kind: 'starved', amount: 40 } }), '');
  });

  it('allows no fallback at a healthy node, not even a justified one', () => {
    const more = { fallbacks: [fallbackOf('get', 'key0', 2e6)] };
    assert.match(
      textOf(() => 2, { more }),
      /fell back/,
    );
    assert.equal(
      textOf(() => 2, { more, unhealthy: [0] }),
      '',
    );
  });

  it('allows one leader change for each group if all nodes are slow', () => {
    const changesOf = (...groups: string[]): Variation => {
      const leaderChanges = groups.map((group) => ({ at: 2e6, group, leader: 'a' }));
      return { mode: 'uniform', more: { liveness: { isRestarting: false, onsets: [], leaderChanges } } };
    };
    assert.equal(
      textOf(() => 500, changesOf('a b c', 'a b d')),
      '',
    );
    assert.match(
      textOf(() => 500, changesOf('a b c', 'a b c')),
      /changed its leader 2 times/,
    );
  });
});
