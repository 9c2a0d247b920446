/** Locks: one holder at a time, who is told when that ends; through the client, an embedded node, and a store that fails. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { CallOptions } from '../../../client/call.ts';
import { DureError } from '../../../client/errors.ts';
import { acquireLock } from '../../../client/lock.ts';
import type { ConsistencyArgs, RawStep, RawTransactionResult } from '../../../client/operations.ts';
import { LocalStore } from '../../../embed/local-store.ts';
import { rowExpireAt } from '../../../src/rows/row.ts';
import { withClientAndNode } from '../../support/client-and-node.ts';
import { failure } from '../../support/failure.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { SCRIPTS } from '../../support/scripts.ts';
import { until } from '../../support/wait.ts';

type What = 'pass' | 'lose the answer' | 'refuse' | 'keep silent';

/** A store over a node in memory whose clock stands still, and which does to transactions what the test says. */
class TroubledStore extends LocalStore {
  readonly node: FakeNode;
  what: What = 'pass';
  calls = 0;

  constructor(node: FakeNode = new FakeNode(1)) {
    const retryBudget = { share: 0, reserve: 0, attemptsMax: 1 };
    const limits = { deadlineMs: 2000, callsMax: 100, requestTimeoutMs: 1000 };
    super(node, { ...limits, retryBudget, scripts: SCRIPTS });
    this.node = node;
  }

  override async transact(
    prefix: ConsistencyArgs,
    steps: readonly RawStep[],
    isRepeatable: boolean,
    options: CallOptions | undefined,
  ): Promise<RawTransactionResult> {
    this.calls += 1;
    const { what } = this;
    if (what === 'refuse') throw new DureError('TRYAGAIN', 'fail', true, 'made for a test');
    const transacted = await super.transact(prefix, steps, isRepeatable, options);
    if (what === 'lose the answer')
      throw new DureError('connection-lost', 'unknown', false, 'made for a test');
    if (what === 'keep silent') {
      await until(() => options?.signal?.aborted === true, 'the call is aborted');
      throw new DureError('aborted', 'unknown', false, 'made for a test');
    }
    return transacted;
  }
}

test('one holds a lock, the next one gets it with a greater number', () =>
  withClientAndNode(async ({ client, node }) => {
    const first = await client.lock('orders');
    assert.equal(first.fence, 1);
    const error = await failure(node.lock('orders', { waitMs: 0 }));
    assert.deepEqual([error.code, error.outcome, error.retryable], ['locked', 'fail', true]);
    assert.match((await failure(node.lock('orders', { waitMs: 30 }))).message, /`orders`.*waited 30 ms/);
    const waiting = node.lock('orders');
    await first.release();
    await first.release();
    const second = await waiting;
    assert.equal(second.fence, 2);
    assert.equal(first.signal.aborted || second.signal.aborted, false);
    await second.release();
    {
      await using third = await client.lock('orders', { waitMs: 0 });
      assert.equal(third.fence, 3);
    }
    await (await client.lock('orders', { waitMs: 0 })).release();
    const others = await Promise.all([
      client.space('a:').lock('orders'),
      client.lock('other'),
      client.lock('orders'),
    ]);
    assert.deepEqual(
      others.map(({ fence }) => fence),
      [1, 1, 5],
    );
    for (const lock of others) await lock.release();
  }));

test('a short wait for a held lock ends as locked, although an attempt takes longer', async () => {
  const store = {
    deadlineMs: 2000,
    async transact(_: unknown, __: unknown, ___: unknown, { deadlineMs }: CallOptions) {
      if (deadlineMs! < 100) throw new DureError('deadline-exceeded', 'fail', true, 'too slow');
      return { failed: [0], results: [] };
    },
  };
  assert.equal((await failure(acquireLock(store as never, '', 'x', { waitMs: 30 }))).code, 'locked');
});

test('a wait can be ended, and options that cannot be are refused', () =>
  withClientAndNode(async ({ client, node }) => {
    await using _held = await client.lock('x');
    const abort = new AbortController();
    const waiting = failure(node.lock('x', { signal: abort.signal }));
    abort.abort(new Error('enough'));
    assert.equal((await waiting).code, 'aborted');
    for (const [name, options] of [
      ['', {}],
      ['}', {}],
      ['a', { ttlMs: 99 }],
      ['a', { waitMs: -1 }],
      ['a', { ttl: 1 } as never],
    ] as const) {
      assert.equal((await failure(node.lock(name, options))).code, 'invalid');
    }
  }));

test('each request on a lock is linearizable, whatever the policy of its key', async () => {
  const store = new TroubledStore();
  const policies: unknown[] = [];
  const update = store.node.update.bind(store.node);
  store.node.update = (key, operation, args, options, done) => {
    policies.push(options.policy);
    update(key, operation, args, options, done);
  };
  store.node.policy = { r: 1, w: 1, strict: false, conflicts: 'siblings', ttlMs: 1000 };
  await (await acquireLock(store, '', 'x')).release();
  const strict = { r: 1, w: 1, strict: true, leaderless: false, conflicts: 'last-write-wins', ttlMs: 0 };
  assert.deepEqual(policies, [strict, strict]);
});

test('a lock that was taken though the answer was lost is held, with its own number', async () => {
  const store = new TroubledStore();
  await (await acquireLock(store, '', 'x')).release();
  store.what = 'lose the answer';
  const waiting = acquireLock(store, '', 'x');
  await until(() => store.calls >= 3, 'it was asked for');
  store.what = 'pass';
  const lock = await waiting;
  assert.equal(lock.fence, 2);
  await lock.release();
});

test('a lock that was taken for somebody who gave up is given back', async () => {
  const store = new TroubledStore();
  store.what = 'keep silent';
  const abort = new AbortController();
  const waiting = failure(acquireLock(store, '', 'x', { signal: abort.signal }));
  await until(() => store.node.rows.size > 0, 'it was taken');
  store.what = 'pass';
  abort.abort();
  assert.equal((await waiting).code, 'aborted');
  await (await acquireLock(store, '', 'x', { waitMs: 1000 })).release();
});

test('a lock is renewed for as long as it is held, also after failures', async () => {
  const store = new TroubledStore();
  const lock = await acquireLock(store, '', 'x', { ttlMs: 300 });
  const expiry = (): number => rowExpireAt(store.node.rows.get('lock:{x}')!);
  assert.equal(expiry(), store.node.now + 800);
  store.node.now += 700;
  await until(() => expiry() === store.node.now + 800, 'it was renewed');
  store.what = 'refuse';
  const { calls } = store;
  await until(() => store.calls > calls, 'a renewal failed');
  store.what = 'pass';
  store.node.now += 700;
  await until(() => expiry() === store.node.now + 800, 'it was renewed again');
  assert.equal(lock.signal.aborted, false);
  await lock.release();
});

test('the holder is told when the lock cannot be renewed, and when somebody removed it', async () => {
  const store = new TroubledStore();
  const lock = await acquireLock(store, '', 'x', { ttlMs: 100 });
  store.what = 'refuse';
  await until(() => lock.signal.aborted, 'its time is up');
  assert.match(String(lock.signal.reason), /the lock `x` is lost: it could not be renewed in time/);
  store.what = 'pass';
  const { calls } = store;
  await lock.release();
  assert.equal(store.calls, calls, 'what is lost is not released: another may hold it');
  store.node.now += 601;
  const next = await acquireLock(store, '', 'x', { ttlMs: 100 });
  assert.equal(next.fence, 2);
  store.node.rows.delete('lock:{x}');
  await until(() => next.signal.aborted, 'it is gone');
  assert.match(String(next.signal.reason), /its key was removed or overwritten/);
});

test('a holder releases its own lock and no other', async () => {
  const store = new TroubledStore();
  const late = await acquireLock(store, '', 'x', { ttlMs: 10_000 });
  store.node.now += 10_501;
  const next = await acquireLock(store, '', 'x');
  await late.release();
  assert.equal((await failure(acquireLock(store, '', 'x', { waitMs: 0 }))).code, 'locked');
  await next.release();
});
