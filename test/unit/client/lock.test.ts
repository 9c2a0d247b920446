/** Locks: mutual exclusion, fencing tokens, renewal and loss, through the client, an embedded node and a faulty store. */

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

type Fault = 'pass' | 'lose-reply' | 'refuse' | 'hang';

/** A store on an in-memory node with a manual clock, which injects `fault` into every transaction. */
class FaultyStore extends LocalStore {
  readonly node: FakeNode;
  fault: Fault = 'pass';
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
    const { fault } = this;
    if (fault === 'refuse') throw new DureError('TRYAGAIN', 'fail', true, 'made for a test');
    const transacted = await super.transact(prefix, steps, isRepeatable, options);
    if (fault === 'lose-reply') throw new DureError('connection-lost', 'unknown', false, 'made for a test');
    if (fault === 'hang') {
      await until(() => options?.signal?.aborted === true, 'the call is aborted');
      throw new DureError('aborted', 'unknown', false, 'made for a test');
    }
    return transacted;
  }
}

test('a lock has one holder at a time, and each holder gets a higher fencing token', () =>
  withClientAndNode(async ({ spaces: { client, node }, client: root }) => {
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
      root.space('client:a:').lock('orders'),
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

test('a wait for a lock can be aborted, and invalid names and options are refused', () =>
  withClientAndNode(async ({ spaces: { client, node } }) => {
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
  const store = new FaultyStore();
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

test('a lock is acquired although a reply was lost, without skipping a fencing token', async () => {
  const store = new FaultyStore();
  await (await acquireLock(store, '', 'x')).release();
  store.fault = 'lose-reply';
  const waiting = acquireLock(store, '', 'x');
  await until(() => store.calls >= 3, 'the attempt is sent');
  store.fault = 'pass';
  const lock = await waiting;
  assert.equal(lock.fence, 2);
  await lock.release();
});

test('a lock that was acquired for an aborted call is released', async () => {
  const store = new FaultyStore();
  store.fault = 'hang';
  const abort = new AbortController();
  const waiting = failure(acquireLock(store, '', 'x', { signal: abort.signal }));
  await until(() => store.node.rows.size > 0, 'the lock is acquired');
  store.fault = 'pass';
  abort.abort();
  assert.equal((await waiting).code, 'aborted');
  await (await acquireLock(store, '', 'x', { waitMs: 1000 })).release();
});

test('a lock is renewed for as long as it is held, also after failures', async () => {
  const store = new FaultyStore();
  const lock = await acquireLock(store, '', 'x', { ttlMs: 300 });
  const expiry = (): number => rowExpireAt(store.node.rows.get('lock:{x}')!);
  assert.equal(expiry(), store.node.now + 800);
  store.node.now += 700;
  await until(() => expiry() === store.node.now + 800, 'the lock is renewed');
  store.fault = 'refuse';
  const { calls } = store;
  await until(() => store.calls > calls, 'a renewal failed');
  store.fault = 'pass';
  store.node.now += 700;
  await until(() => expiry() === store.node.now + 800, 'the lock is renewed again');
  assert.equal(lock.signal.aborted, false);
  await lock.release();
});

test('the signal of a lock aborts when renewal fails or its key is removed', async () => {
  const store = new FaultyStore();
  const lock = await acquireLock(store, '', 'x', { ttlMs: 100 });
  store.fault = 'refuse';
  await until(() => lock.signal.aborted, 'the lease expires');
  assert.match(String(lock.signal.reason), /the lock `x` is lost: it could not be renewed in time/);
  store.fault = 'pass';
  const { calls } = store;
  await lock.release();
  assert.equal(store.calls, calls, 'a lost lock is not released, because it may have another holder');
  store.node.now += 601;
  const next = await acquireLock(store, '', 'x', { ttlMs: 100 });
  assert.equal(next.fence, 2);
  store.node.rows.delete('lock:{x}');
  await until(() => next.signal.aborted, 'the removal is detected');
  assert.match(String(next.signal.reason), /its key was removed or overwritten/);
});

test('a holder whose lock expired does not release that of the next holder', async () => {
  const store = new FaultyStore();
  const late = await acquireLock(store, '', 'x', { ttlMs: 10_000 });
  store.node.now += 10_501;
  const next = await acquireLock(store, '', 'x');
  await late.release();
  assert.equal((await failure(acquireLock(store, '', 'x', { waitMs: 0 }))).code, 'locked');
  await next.release();
});
