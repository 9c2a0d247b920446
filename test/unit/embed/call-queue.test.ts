/** Backpressure for the calls of an application that embeds a node. The test decides when writes complete. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { textCodec } from '../../../client/codec.ts';
import type { DureError } from '../../../client/errors.ts';
import { LocalSpace } from '../../../embed/local-space.ts';
import { LocalStore } from '../../../embed/local-store.ts';
import type { NodeApi, WriteDone } from '../../../src/node/api/api.ts';
import { CONCURRENCY_INITIAL, CONCURRENCY_MAX } from '../../../src/server/concurrency-limit.ts';
import { SCRIPTS } from '../../support/scripts.ts';

function fixture() {
  const started: string[] = [];
  const inFlight: WriteDone[] = [];
  const node = {
    replicas: 3,
    roundTripMs: 0,
    onMetadata: () => {},
    policyOf: () => ({ r: 2, w: 2, strict: false }),
    write: (key: string, _body: unknown, _request: unknown, done: WriteDone) => {
      if (key === 'throws') throw new RangeError('a fault in the node');
      started.push(key);
      inFlight.push(done);
    },
  } as unknown as NodeApi;
  const store = new LocalStore(node, {
    deadlineMs: 600_000,
    callsMax: 16_384,
    retryBudget: { share: 0, reserve: 0, attemptsMax: 1 },
    requestTimeoutMs: 500,
    scripts: SCRIPTS,
  });
  const space = new LocalSpace<string>(store, '', { codec: textCodec });
  const put = (key: string, options = {}) =>
    space.put(key, 'v', options).then(
      () => 'ok',
      (error: DureError) => (error instanceof RangeError ? 'thrown' : `${error.code} ${error.outcome}`),
    );
  const fill = () => Array.from({ length: CONCURRENCY_INITIAL }, (_, n) => put(`first${n}`));
  /** Completes writes until none is left. Returns the peak number in flight. */
  const drain = async () => {
    let peak = 0;
    for (await nextIteration(); inFlight.length > 0; await nextIteration()) {
      peak = Math.max(peak, inFlight.length);
      for (const done of inFlight.splice(0)) done(undefined, undefined);
    }
    return peak;
  };
  return { store, started, put, fill, drain };
}

test('a burst of calls starts in order, a limited number at a time', async () => {
  const { started, put, drain, store } = fixture();
  const keys = Array.from({ length: 10_000 }, (_, n) => `k${n}`);
  const calls = keys.map((key) => put(key));
  await nextIteration();
  assert.equal(started.length, CONCURRENCY_INITIAL);
  assert.equal(store.metrics.callsUnderWay, keys.length);
  assert.ok((await drain()) <= CONCURRENCY_MAX);
  assert.deepEqual(new Set(await Promise.all(calls)), new Set(['ok']));
  assert.deepEqual(started, keys);
});

test('a call that is refused or aborted while it waits has certainly failed, and never starts', async () => {
  const { started, put, fill, drain } = fixture();
  const first = fill();
  const controller = new AbortController();
  const [late, aborted, queued] = [
    put('late', { deadlineMs: 500 }),
    put('aborted', { signal: controller.signal }),
    put('patient'),
  ];
  await nextIteration();
  controller.abort();
  assert.deepEqual([await late, await aborted], ['overloaded fail', 'aborted fail']);
  await drain();
  assert.equal(await queued, 'ok');
  assert.deepEqual(started.slice(first.length), ['patient']);
});

test('an exception in a queued call rejects that call, and frees its slot', async () => {
  const { put, fill, drain } = fixture();
  fill();
  const failing = Array.from({ length: 2 * CONCURRENCY_MAX }, () => put('throws'));
  const last = put('last');
  await drain();
  assert.deepEqual(new Set(await Promise.all(failing)), new Set(['thrown']));
  assert.equal(await last, 'ok');
});

test('calls that wait when the node closes have certainly failed', async () => {
  const { store, started, put, fill } = fixture();
  const first = fill();
  const waiting = put('waiting');
  await nextIteration();
  await store.close(1);
  store.endCalls();
  assert.deepEqual([await first[0], await waiting], ['closed unknown', 'closed fail']);
  await nextIteration();
  assert.equal(started.length, first.length);
});
