/** Updates of leaderless keys beside the loans of their partition; see "Loans" in docs/internals/wide-requests.md. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { beginLoans } from '../../../support/loans.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { type PumpedOptions, textBody } from '../../../support/pumped-cluster.ts';
import { shown } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { elect, replicaOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const leaderless: Policy = { r: 2, w: 2, strict: true, leaderless: true };

/** `key` is leaderless, has the value `a`, and shares its partition with `far`. Its coordinator reads it from itself and `peer`. */
function begin(options: PumpedOptions = {}, policy: Policy = leaderless) {
  const fixture = beginLoans({ rules: [{ prefix: 'l:', policy }], ...options });
  const { cluster, owner, far, at, wait } = fixture;
  const key = `l:{${far}}`;
  const replicasOf = (name: string) =>
    cluster.node(owner).groups.environment.lane('cluster').plans.of(slotOf(name)).replicas;
  const [coordinator, peer, leader] = replicasOf(key) as [string, string, string];
  elect(cluster, leader, far);
  for (let count = 0; count < 8; count++) at(leader).askAndWait(`INCR ${far}`);
  at(coordinator).askAndWait(`SET ${key} a`);
  cluster.advance(20);
  const value = () => wait(at(coordinator).send(`GET ${key}`));
  return { ...fixture, key, coordinator, peer, leader, value, replicasOf };
}

/** Tests that the update follows the transaction, and that a mutant loses the transaction's write. */
function itKeepsBoth(
  name: string,
  mutant: string,
  run: (fixture: ReturnType<typeof begin>, t: TestContext) => string,
): void {
  it(name, (t) => assert.equal(run(begin(), t), '$3|atu|'));
  it(`fails with the mutant ${mutant}`, async (t) =>
    assert.equal(run(begin(await nodesWithMutant(mutant)), t), '$2|au|'));
}

/** Commits the delivery of a transaction. The coordinator knows that, but only the leader applies it. */
function commitDelivery(
  fixture: ReturnType<typeof begin>,
  t: TestContext,
  sendTransaction: () => void,
): void {
  const { cluster, ownerGroup, far, beside, coordinator, peer, leader } = fixture;
  const { at, leaderAt, holdDeliveries } = fixture;
  const release = holdDeliveries(t);
  sendTransaction();
  cluster.advance(20);

  // The coordinator's disk stalls, and its open write batch fills up.
  const { storage } = cluster.machine(coordinator);
  storage.automatic = false;
  for (let count = 0; count < 12; count++) at(leader).askAndWait(['SET', beside, 'x'.repeat(200_000)]);

  // The peer stores the delivery's entry, but does not learn that it is committed.
  cluster.hold(leader, peer);
  release();
  cluster.pump();
  const { log } = leaderAt(leader, ownerGroup).draft.replica;
  const { index } = log.entries.last;
  while (log.commit < index) {
    cluster.deliver(leader, peer);
    cluster.pump();
  }
  const replica = replicaOf(cluster, coordinator, far);
  assert.ok(replica.log.commit === index && replica.applied < index);
}

/** Appends `u` at the coordinator after `commitDelivery`, and returns the final value. */
function appendBeforeApplying(
  fixture: ReturnType<typeof begin>,
  t: TestContext,
  sendTransaction: () => void,
): string {
  const { cluster, key, coordinator, at, wait, value } = fixture;
  const { storage } = cluster.machine(coordinator);
  commitDelivery(fixture, t, sendTransaction);
  const update = at(coordinator).send(`APPEND ${key} u`);
  cluster.pump();
  cluster.releaseAll();
  storage.automatic = true;
  while (storage.pending.length > 0) storage.complete();
  assert.doesNotMatch(wait(update), /^-/);
  return value();
}

describe('an update of a leaderless key', () => {
  itKeepsBoth(
    'does not undo a transaction whose loan began and ended during its read',
    'update-spans-loan',
    ({ cluster, wide, near, far, key, coordinator, leader, at, send, wait, value }, t) => {
      // The update has read `key`, and waits for the disk to read its second key.
      const cold = `${key}cold`;
      const { replica } = cluster.node(coordinator).groups.environment.lane('cluster').node;
      const wouldBlock = t.mock.method(replica, 'wouldBlock', (rowKey: string) => rowKey.includes('cold'));
      const prefetch = t.mock.method(replica, 'prefetch', () => undefined);
      const update = send(coordinator, `APPEND ${key} u`, `EXISTS ${cold}`);
      cluster.pump();
      assert.equal(wait(send(wide, `INCR ${near}`, `APPEND ${key} t`)), '*2|:1|:2|');
      wait(at(leader).send(`INCR ${far}`));
      advanceUntil(cluster, () => replicaOf(cluster, coordinator, far).state.loans.size === 0);
      assert.ok(update.pending);
      wouldBlock.mock.restore();
      prefetch.mock.calls[0]!.arguments[2]!();
      assert.doesNotMatch(wait(update), /^-/);
      return value();
    },
  );

  const sendTransaction = ({ send, wide, near, key }: ReturnType<typeof begin>) =>
    send(wide, `INCR ${near}`, `APPEND ${key} t`);

  it('sees a delivery that its coordinator has committed but not applied', (t) => {
    const fixture = begin();
    assert.equal(
      appendBeforeApplying(fixture, t, () => sendTransaction(fixture)),
      '$3|atu|',
    );
  });

  /** A coordinator's quorum read need not include its own replica, so a majority must have the rows when the loan ends. */
  function isLentAfterCommit(fixture: ReturnType<typeof begin>, t: TestContext): boolean {
    commitDelivery(fixture, t, () => sendTransaction(fixture));
    return replicaOf(fixture.cluster, fixture.leader, fixture.far).state.loans.size > 0;
  }

  it('takes the log until a majority has applied the delivery', (t) =>
    assert.ok(isLentAfterCommit(begin(), t)));

  it('fails with the mutant delivery-returns-leaderless-loan', async (t) =>
    assert.ok(!isLentAfterCommit(begin(await nodesWithMutant('delivery-returns-leaderless-loan')), t)));

  it('sees such a delivery of a script that has guessed the key to be absent', (t) => {
    const fixture = begin();
    const { cluster, wide, near, local, key, coordinator, at, lendBriefly } = fixture;
    const absent = `${key}absent`;
    // The wide leader learns that most requests for the partition do not need it.
    lendBriefly();
    cluster.advance(20);
    const script = "return redis.call('APPEND', ARGV[1], 't')";
    appendBeforeApplying({ ...fixture, key: absent }, t, () =>
      at(wide).send(['EVAL', script, '2', near, local, absent]),
    );
    assert.equal(at(coordinator).askAndWait(`GET ${absent}`), '$2|tu|');
  });

  it('does not undo a transaction after a run that failed on a wrong guess', (t) => {
    const { cluster, wide, near, far, key, coordinator, leader, at, send, wait, value } = begin();
    const { replica } = cluster.node(coordinator).groups.environment.lane('cluster').node;
    const wouldBlock = t.mock.method(replica, 'wouldBlock', (rowKey: string) => rowKey.includes('cold'));
    const prefetch = t.mock.method(replica, 'prefetch', () => undefined);
    // While `key` is guessed to be absent, the script reads a logged key, and that run ends with `needs-log`.
    const script = `
      if redis.call('EXISTS', ARGV[1], ARGV[2]) == 0 then return redis.call('GET', ARGV[3]) end
      return redis.call('APPEND', ARGV[1], 'u')`;
    const update = at(coordinator).send(['EVAL', script, '1', `${key}first`, key, `${key}cold`, far]);
    cluster.pump();
    assert.equal(wait(send(wide, `INCR ${near}`, `APPEND ${key} t`)), '*2|:1|:2|');
    wait(at(leader).send(`INCR ${far}`));
    advanceUntil(cluster, () => replicaOf(cluster, coordinator, far).state.loans.size === 0);
    assert.equal(value(), '$2|at|');
    assert.ok(update.pending);
    wouldBlock.mock.restore();
    prefetch.mock.calls[0]!.arguments[2]!();
    assert.doesNotMatch(wait(update), /^-/);
    assert.equal(value(), '$3|atu|');
  });

  for (const origin of ['coordinator', 'wide'] as const)
    it(`keeps its extended deadline in the log (sent to ${origin})`, () => {
      let resume: (() => void) | undefined;
      const slow: TransactionFunction = {
        keysOf: (_, key) => [key],
        *run(view, _, key) {
          if (resume === undefined)
            yield (proceed) => {
              resume = proceed;
            };
          view.put(key, textBody('new'), false);
          return 1;
        },
      };
      const fixture = begin({ updates: new Map([...OPERATIONS, ['slow', slow]]) });
      const { cluster, key, far, coordinator, lendBriefly } = fixture;
      const call = cluster.update(fixture[origin], key, 'slow');
      cluster.pump();
      lendBriefly();
      cluster.advance(3500, 25);
      assert.ok(!call.isDone && replicaOf(cluster, coordinator, far).state.loans.size === 0);
      resume!();
      advanceUntil(cluster, () => call.isDone);
      assert.equal(call.error?.message, undefined);
    });

  const siblings: Policy = { r: 2, w: 2, strict: false, conflicts: 'siblings' };
  for (const [name, policy] of Object.entries({ leaderless, siblings }))
    it(`of 100 ms succeeds beside a brief loan every 50 ms (${name})`, () => {
      let runs = 0;
      let round = 0;
      const paused: Map<() => void, number> = new Map();
      const slow: TransactionFunction = {
        keysOf: (_, key) => [key],
        *run(view, _, key) {
          runs++;
          yield (resume) => void paused.set(resume, round + 2);
          view.put(key, textBody('new'), false);
          return 1;
        },
      };
      const fixture = begin({ updates: new Map([...OPERATIONS, ['slow', slow]]) }, policy);
      const { cluster, key, coordinator, lendBriefly } = fixture;
      const call = cluster.update(coordinator, key, 'slow');
      cluster.pump();
      while (!call.isDone && round < 200) {
        lendBriefly();
        cluster.advance(50);
        round++;
        for (const [resume, due] of paused) if (due <= round && paused.delete(resume)) resume();
        cluster.pump();
      }
      assert.ok(call.isDone && call.error === undefined, `${call.error?.message} after ${runs} runs`);
    });
});

describe('a transaction whose first key is logged', () => {
  it('is answered only once a quorum read finds its leaderless key', (t) => {
    const { cluster, wide, near, key, send, wait, value, holdDeliveries } = begin();
    const release = holdDeliveries(t);
    const transaction = send(wide, `INCR ${near}`, `APPEND ${key} t`);
    cluster.advance(50);
    assert.ok(transaction.pending);
    release();
    assert.deepEqual([wait(transaction), value()], ['*2|:1|:2|', '$2|at|']);
  });

  it('does not wait for the delivery of another transaction to an owner that is down', (t) => {
    const { cluster, wide, near, key, send, wait, holdDeliveries, replicasOf } = begin();
    const names = Array.from({ length: 200 }, (_, number) => `other${number}`);
    const pairs = cluster.ids.flatMap((one) =>
      cluster.ids.filter((two) => one < two).map((two) => [one, two]),
    );
    const stops = (pair: string[], name: string) => pair.every((id) => replicasOf(name).includes(id));
    const down = pairs.find(
      (pair) =>
        !pair.includes(wide) &&
        !stops(pair, near) &&
        !stops(pair, key) &&
        names.some((name) => stops(pair, name)),
    )!;
    const unrelated = names.find((name) => stops(down, name))!;
    const release = holdDeliveries(t);
    assert.equal(wait(send(wide, `INCR ${near}`, `INCR ${unrelated}`)), '*2|:1|:1|');
    for (const id of down) cluster.kill(id);
    release();
    cluster.advance(2000, 25);
    const transaction = send(wide, `INCR ${near}`, `APPEND ${key} t`);
    const elapsedMs = advanceUntil(cluster, () => !transaction.pending);
    assert.equal(shown(transaction), '*2|:2|:2|');
    assert.ok(elapsedMs < 500, `answered after ${elapsedMs} ms`);
  });

  it('is not reported as successful if its delivery takes longer than the timeout', (t) => {
    const { wide, near, key, send, wait, holdDeliveries } = begin();
    holdDeliveries(t);
    assert.match(wait(send(wide, `INCR ${near}`, `APPEND ${key} t`)), /^-UNKNOWN/);
  });

  it('waits for the delivery of an undeclared key whose partition is already borrowed', (t) => {
    const { cluster, wide, near, key, at, wait, sendBoth, value, holdDeliveries, isLent } = begin();
    for (let count = 0; count < 40; count++) wait(sendBoth());
    cluster.advance(20);
    assert.ok(isLent());
    const release = holdDeliveries(t);
    const script = at(wide).send(['EVAL', "return redis.call('APPEND', ARGV[1], 't')", '1', near, key]);
    cluster.advance(50);
    assert.ok(script.pending);
    release();
    assert.deepEqual([wait(script), value()], [':2|', '$2|at|']);
  });
});
