/** Where the wide leader reads borrowed keys; see "Reading borrowed keys" in docs/internals/wide-requests.md. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { loadMutant } from '../../../../sim/mutants/load.ts';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import { TransactionView } from '../../../../src/node/execution/transactions/transaction-view.ts';
import { QuorumRead } from '../../../../src/node/leaderless/quorum/quorum-read.ts';
import { Leader } from '../../../../src/node/logged/leader/leader.ts';
import { answerFetch, OwnerRows } from '../../../../src/node/logged/leader/wide/owner-rows.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { type RowKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReplies, awaitReply, CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, freeze } from '../../../support/pumped-faults.ts';
import { leaderOf, replicaOf } from '../../../support/pumped-logs.ts';

const names = Array.from({ length: 1000 }, (_, number) => `key${number}`);

/**
 * Five nodes. `near` is a key of the wide group. The wide leader's node is a follower for `stored`, whose leader is no member
 * of the wide group, and has no replica of `far`.
 */
function begin(options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ nodes: 5, ...options }).settled(50, 50);
  const { layout, lane } = cluster.node('n1').groups.environment;
  const ownerOf = (slot: number) => layout.ownerOf(lane('cluster').plans.of(slot))!;
  const wideGroup = ownerOf(WIDE_SLOT);
  const wide = wideGroup.candidates[0]!;
  const isLedElsewhere = (key: string) => !wideGroup.members.includes(ownerOf(slotOf(key)).candidates[0]!);
  const isStored = (key: string) => ownerOf(slotOf(key)).members.includes(wide);
  const near = names.find((key) => ownerOf(slotOf(key)) === wideGroup)!;
  const stored = names.find((key) => isLedElsewhere(key) && isStored(key))!;
  const far = names.find((key) => isLedElsewhere(key) && !isStored(key))!;
  const at = (id: string) => cluster.client(id);
  /** Returns a transaction that increments `near` and some other keys. */
  const increments = (...keys: string[]) => ['MULTI', ...[near, ...keys].map((key) => `INCR ${key}`), 'EXEC'];
  /** Makes the wide leader keep the partition of `far`. It changes no other key of that partition than `{far}kept`. */
  const keepLoan = (): void => {
    for (let count = 0; count < 4; count++) at(wide).askAndWait(`MSET {${near}}kept 1 {${far}}kept 1`);
    cluster.advance(50);
  };
  return { cluster, wide, near, stored, far, at, increments, keepLoan, ownerOf };
}

/** Tests the result of a scenario, and that a mutant changes it. */
function itGives(
  name: string,
  mutant: string,
  expected: string,
  run: (fixture: ReturnType<typeof begin>, t: TestContext) => string,
): void {
  it(name, (t) => assert.equal(run(begin(), t), expected));
  it(`fails with the mutant ${mutant}`, async (t) =>
    assert.notEqual(run(begin(await nodesWithMutant(mutant)), t), expected));
}

describe("a borrowed key that the wide leader's node stores", () => {
  it('is read there', (t) => {
    const { cluster, wide, stored, at, increments } = begin();
    at(wide).askAndWait(`SET {${stored}}other 5`, ...increments(stored));
    cluster.advance(50);
    const reads = [t.mock.method(QuorumRead.prototype, 'start'), t.mock.method(OwnerRows.prototype, 'fetch')];
    assert.equal(at(wide).askAndWait(...increments(stored, `{${stored}}other`)), '*3|:2|:2|:6|');
    for (const { mock } of reads) assert.equal(mock.callCount(), 0);
    cluster.finish();
  });

  itGives(
    'is not read there until the replica has applied the loan',
    'owner-replica-behind-loan',
    '*2|:1|:6|',
    ({ cluster, wide, stored, at, increments }, t) => {
      at(wide).askAndWait(`SET ${stored} 4`);
      cluster.advance(50);
      t.mock.method(replicaOf(cluster, wide, stored), 'receive', () => {});
      at(leaderOf(cluster, stored)!).askAndWait(`SET ${stored} 5`);
      cluster.advance(50);
      return at(wide).askAndWait(...increments(stored));
    },
  );

  itGives(
    'is not read there until the replica has applied the last delivery',
    'owner-replica-behind-delivery',
    '*2|:3|:3|',
    ({ cluster, wide, stored, at, increments }, t) => {
      at(wide).askAndWait(...increments(stored));
      cluster.advance(50);
      t.mock.method(replicaOf(cluster, wide, stored), 'receive', () => {});
      at(wide).askAndWait(...increments(stored));
      cluster.advance(50);
      return at(wide).askAndWait(...increments(stored));
    },
  );

  itGives(
    'is not read there while the replica is incomplete',
    'owner-replica-incomplete',
    '*2|:2|:2|',
    ({ cluster, wide, stored, at, increments }, t) => {
      at(wide).askAndWait(...increments(stored));
      cluster.advance(50);
      const { replica } = cluster.node(wide).groups.environment.context;
      const current = replica.current.bind(replica);
      t.mock.method(replica, 'current', (key: RowKey) =>
        key === rowKeyOf(stored) ? undefined : current(key),
      );
      replicaOf(cluster, wide, stored).markIncomplete();
      return at(wide).askAndWait(...increments(stored));
    },
  );
});

describe('borrowed keys of other nodes', () => {
  it('are fetched in one request', (t) => {
    const { cluster, wide, far, at, increments, keepLoan } = begin();
    at(wide).askAndWait(`SET {${far}}a 10`, `SET {${far}}b 20`);
    keepLoan();
    const fetches = t.mock.method(OwnerRows.prototype, 'fetch');
    const quorumReads = t.mock.method(QuorumRead.prototype, 'start');
    assert.equal(at(wide).askAndWait(...increments(`{${far}}a`, far, `{${far}}b`)), '*4|:1|:11|:1|:21|');
    assert.equal(fetches.mock.callCount(), 1);
    assert.equal(quorumReads.mock.callCount(), 0);
    cluster.finish();
  });

  it("are read from a majority if their owner's leader does not answer", () => {
    const { cluster, wide, far, at, increments, keepLoan } = begin();
    at(wide).askAndWait(`SET {${far}}a 10`, ...increments(far));
    keepLoan();
    const thaw = freeze(cluster, leaderOf(cluster, far)!);
    const client = at(wide);
    const answer = increments(`{${far}}a`)
      .map((line) => client.send(line))
      .at(-1)!;
    assert.ok(advanceUntil(cluster, () => !answer.pending) < 200);
    assert.equal(shown(answer), '*2|:2|:11|');
    thaw();
    cluster.finish();
  });

  itGives(
    'include a row that leaves the overlay during their fetch',
    'overlay-read-after-fetch',
    '*2|:1|:6|',
    ({ cluster, wide, near, far, at, increments, keepLoan, ownerOf }, t) => {
      at(wide).askAndWait(`SET ${far} 1`);
      keepLoan();
      const { overlay, executor } = cluster.node(wide).groups.members.get(ownerOf(WIDE_SLOT).id)!.leader!;
      const old = cluster
        .node(leaderOf(cluster, far)!)
        .groups.environment.context.replica.current(rowKeyOf(far))!
        .slice();
      // A new leader has neither a cache nor derivations, but has the undelivered rows.
      t.mock.method(executor.ownership.ensureBorrower(), 'cacheOf', () => undefined);
      cluster.hold(wide, leaderOf(cluster, far)!);
      at(wide).askAndWait(`MSET ${near} 0 ${far} 5`);
      overlay.clearDerivations();
      const fetches = t.mock.method(executor.ownership.ensureBorrower().ownerRows, 'fetch', () => {});
      const client = at(wide);
      const answer = increments(far)
        .map((line) => client.send(line))
        .at(-1)!;
      cluster.release(wide, leaderOf(cluster, far)!);
      advanceUntil(cluster, () => overlay.get(rowKeyOf(far)) === undefined);
      fetches.mock.calls[0]!.arguments[2]!([old]);
      return awaitReply(cluster, answer);
    },
  );

  it('are withheld by an owner that is behind, or that knows a later flush', async () => {
    const { cluster, wide, far, at, ownerOf } = begin();
    assert.equal(at(wide).askAndWait('FLUSHALL'), '+OK|');
    cluster.advance(50);
    const { members } = cluster.node(leaderOf(cluster, far)!).groups;
    const { draft } = members.get(ownerOf(slotOf(far)).id)!.leader!;
    const keys = new ByteWriter();
    keys.text(rowKeyOf(far));
    const flushes = draft.state.flushes.list();
    const fetch = { type: 'fetch', index: draft.replica.applied, epoch: draft.state.epoch, flushes } as const;
    const answerTo = (changes: object) =>
      answerFetch(draft, { ...fetch, ...changes }, new ByteReader(keys.view()));
    assert.deepEqual(answerTo({}), [null]);
    assert.deepEqual(answerTo({ index: fetch.index + 1 }), []);
    assert.deepEqual(answerTo({ flushes: [] }), []);
    const mutated = await loadMutant<{ answerFetch: typeof answerFetch }>(
      'fetch-ignores-flush',
      'src/node/logged/leader/wide/owner-rows.ts',
    );
    assert.deepEqual(mutated.answerFetch(draft, { ...fetch, flushes: [] }, new ByteReader(keys.view())), [
      null,
    ]);
  });

  it('do not make a transaction run twice that needs none of them', (t) => {
    const { cluster, wide, near, stored, far, at, increments } = begin();
    at(wide).askAndWait(`SET {${far}}a 10`, ...increments(stored, far));
    cluster.advance(50);
    const runs = t.mock.method(TransactionView.prototype, 'commit');
    const answers = [stored, `{${far}}a`].map((key, number) => {
      const client = at(wide);
      const lines = ['MULTI', `INCR {${near}}${number}`, `INCR ${key}`, 'EXEC'];
      return client.send(...lines);
    });
    assert.deepEqual(awaitReplies(cluster, answers), ['*2|:1|:2|', '*2|:1|:11|']);
    assert.equal(runs.mock.callCount(), 2);
    cluster.finish();
  });
});

describe('a write over two slots of one group', () => {
  it('goes to the wide leader at once if its origin has had them borrowed, until the loans end', (t) => {
    const { cluster, wide, far, at, increments, ownerOf } = begin();
    const other = names.find(
      (key) => slotOf(key) !== slotOf(far) && ownerOf(slotOf(key)) === ownerOf(slotOf(far)),
    )!;
    const executed = t.mock.method(Leader.prototype, 'executed');
    const returnsOfWrite = (): number => {
      executed.mock.resetCalls();
      assert.equal(at(wide).askAndWait(`MSET ${far} 1 ${other} 1`), '+OK|');
      return executed.mock.calls.filter((call) => call.arguments[0].status === 'returned').length;
    };
    at(wide).askAndWait(...increments(far, other), ...increments(far, other));
    assert.equal(returnsOfWrite(), 0);
    advanceUntil(cluster, () => cluster.node(wide).stats().slotsBorrowed === 0, 20_000);
    cluster.advance(50);
    assert.equal(returnsOfWrite(), 1);
    assert.equal(returnsOfWrite(), 0);
    cluster.finish();
  });
});
