/** Transactions over several slots (docs/internals/wide-requests.md), in schedules that a random search rarely finds. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { CROSS_SLOT_METADATA_KEY } from '../../../../src/node/api/options.ts';
import { TransactionView } from '../../../../src/node/execution/transactions/transaction-view.ts';
import { Borrower } from '../../../../src/node/logged/leader/wide/borrower.ts';
import { OwnerRows } from '../../../../src/node/logged/leader/wide/owner-rows.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { type PumpedOptions, textBody, textOf } from '../../../support/pumped-cluster.ts';
import {
  awaitReplies,
  awaitReply,
  CommandCluster,
  clusterWithClient,
  shown,
} from '../../../support/pumped-commands.ts';
import { advanceUntil, deliverAll, deliverOne, freeze, holdAll } from '../../../support/pumped-faults.ts';
import { elect, leaderOf, replicaOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const names = Array.from({ length: 1000 }, (_, number) => `key${number}`);

/** Five nodes. `near` has the replicas of the wide leader. `far` is led by the two other nodes, and `shared` has it too. */
function begin(options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ nodes: 5, ...options });
  const { layout, lane } = cluster.node('n1').groups.environment;
  const candidatesOf = (slot: number) => layout.ownerOf(lane('cluster').plans.of(slot))!.candidates;
  /** Returns the keys of the group of these members. */
  const keysOf = (...members: string[]) =>
    names.filter((key) => candidatesOf(slotOf(key)).every((id) => members.includes(id)));
  const [wide, shared, second] = candidatesOf(WIDE_SLOT) as [string, string, string];
  const others = cluster.ids.filter((id) => ![wide, second, shared].includes(id));
  const [near, far] = [keysOf(wide, second, shared)[0]!, keysOf(...others, shared)[0]!];
  const [lender, follower] = candidatesOf(slotOf(far)).filter((id) => id !== shared) as [string, string];
  cluster.advance(50, 50);
  assert.deepEqual([leaderOf(cluster, near), leaderOf(cluster, far)], [wide, lender]);
  const at = (id: string) => cluster.client(id);
  const both = ['MULTI', `INCR ${near}`, `INCR ${far}`, 'EXEC'];
  const sendBoth = (id: string) => at(id).send(...both);
  /** Returns the number of partitions that a node has borrowed. */
  const borrowed = (id: string) => cluster.node(id).stats().slotsBorrowed / cluster.table.slotsPerPartition;
  return { cluster, wide, second, shared, lender, follower, near, far, at, both, sendBoth, borrowed, keysOf };
}

type Fixture = ReturnType<typeof begin>;

/** Tests the result of a scenario. */
function itGives(
  name: string,
  expected: unknown,
  run: (fixture: Fixture) => unknown,
  options: PumpedOptions = {},
) {
  it(name, () => {
    const fixture = begin(options);
    assert.deepEqual(run(fixture), expected);
    fixture.cluster.finish();
  });
}

/** Increments both keys, and then commits a second increment whose row of `far` does not reach the two other nodes yet. */
function commitUndelivered({ cluster, wide, lender, follower, near, at, both, sendBoth }: Fixture): void {
  at(wide).askAndWait(...both);
  cluster.advance(50);
  const answer = sendBoth(wide);
  while (answer.pending) assert.ok(deliverOne(cluster));
  for (const id of [lender, follower]) cluster.hold(wide, id);
  cluster.advance(20);
  assert.equal(replicaOf(cluster, wide, near).state.undelivered.length, 1);
}

/** Increments `far` at its owner and then at the wide leader, and waits until it is returned. */
function updateDuringLoan({ cluster, wide, lender, far, at, both, borrowed }: Fixture): void {
  at(lender).askAndWait(`INCR ${far}`);
  at(wide).askAndWait(...both);
  advanceUntil(cluster, () => borrowed(wide) === 0);
  cluster.advance(30);
}

/** Increments `far` alone and in a transaction at the same time, and returns its value. */
function race({ cluster, lender, far, at, sendBoth }: Fixture, origin: string): string {
  const answers = [sendBoth(origin), at(lender).send(`INCR ${far}`)];
  advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
  return at(lender).askAndWait(`GET ${far}`);
}

const diskFull = new CodedError('storage-full', 'fail', 'the disk is full');
const returning = { limits: { loanIdleMs: 300 } };

describe('a transaction over several slots', () => {
  it('is stored atomically although a horizon passes its first timestamps while its entries are uncommitted', () => {
    const { cluster, wide, second, shared, near, far, at } = begin({
      limits: {
        ...{ horizonMarginMs: 2000, horizonIntervalMs: 500, requestTimeoutMs: 30_000, silenceMaxMs: 60_000 },
        parts: { headBytes: 40, partBytes: 60, standbyBytes: 100, entryFragmentBytes: 1 },
      },
    });
    const client = at(wide);
    client.askAndWait(`MSET ${near} 0 ${far} 0`);
    const elements = Array.from({ length: 40 }, (_, index) => `element-${index}`).join(' ');
    const lines = ['MULTI', `RPUSH {${near}}list ${elements}`, `DEL ${far}`, 'EXEC'];
    const answer = client.send(...lines);
    const { entries } = replicaOf(cluster, wide, near).log;
    while (!entries.inMemory.some(({ isContinued }) => isContinued)) assert.ok(deliverOne(cluster));
    for (const id of [second, shared]) cluster.hold(id, wide);
    cluster.advance(8000, 50);
    cluster.releaseAll();
    cluster.advance(1000, 50);
    assert.equal(shown(answer), '*2|:40|:1|');
    assert.equal(at(second).askAndWait(`EXISTS ${far}`), ':0|');
    cluster.finish();
  });

  it('borrows once for all its keys if it only reads, and one key keeps missing its loan', (t) => {
    const { cluster, wide, second, shared, lender, near, far, at, both } = begin();
    at(wide).askAndWait(...both);
    cluster.advance(50);
    // The new wide leader knows of no loan, and the owner's recall does not reach it. Each returns a read to the other.
    cluster.hold(lender, second);
    elect(cluster, second, near);
    const borrow = t.mock.method(Borrower.prototype, 'borrow');
    const answer = at(shared).send(`MGET ${near} ${far}`);
    advanceUntil(cluster, () => borrow.mock.callCount() > 0);
    const borrowedFor = borrow.mock.calls.map(({ arguments: [, job] }) => job.transaction?.keys);
    assert.deepEqual(borrowedFor, [[near, far]]);
    cluster.releaseAll();
    assert.equal(awaitReply(cluster, answer), '*2|$1|1|$1|1|');
    cluster.finish();
  });

  itGives('is never partly visible to successive reads', ['$1|2|', '$1|2|'], (fixture) => {
    const { cluster, second, lender, near, far, at } = fixture;
    commitUndelivered(fixture);
    const first = at(second).ask(`GET ${near}`);
    const later = at(lender).send(`GET ${far}`);
    cluster.pump();
    cluster.releaseAll();
    advanceUntil(cluster, () => !later.pending);
    return [first, shown(later)];
  });

  itGives('is completed by the next wide leader', true, (fixture) => {
    const { cluster, wide, second, lender, follower, near, far, at } = fixture;
    commitUndelivered(fixture);
    cluster.kill(wide);
    at(second).askAndWait(`INCR ${near}`);
    cluster.advance(50);
    return [lender, follower].some((id) => textOf(cluster.stored(id, far)) === '2');
  });

  itGives('sees an update that its group has not applied', '*2|:1|:4|', (fixture) => {
    const { cluster, wide, shared, lender, follower, far, at, sendBoth } = fixture;
    at(lender).askAndWait(`INCR ${far}`, `INCR ${far}`);
    cluster.advance(50);
    for (const id of [follower, shared]) cluster.hold(lender, id);
    const update = at(lender).send(`INCR ${far}`);
    const transaction = sendBoth(wide);
    cluster.pump();
    // The followers accept the update and the loan, and do not learn that they are committed.
    for (const id of [follower, shared]) deliverAll(cluster, lender, id);
    cluster.pump();
    assert.equal(shown(update), ':3|');
    cluster.kill(lender);
    return awaitReply(cluster, transaction);
  });

  itGives(
    'is seen by the lender after the return',
    ':3|',
    (fixture) => {
      updateDuringLoan(fixture);
      return fixture.at(fixture.lender).askAndWait(`INCR ${fixture.far}`);
    },
    returning,
  );

  itGives(
    'is overwritten by a later SET on a slower clock',
    '$3|new|',
    (fixture) => {
      const { cluster, wide, lender, far, at } = fixture;
      cluster.machine(wide).clock.wallMs += 450;
      updateDuringLoan(fixture);
      at(lender).askAndWait(`SET ${far} new`);
      return at(lender).askAndWait(`GET ${far}`);
    },
    returning,
  );

  itGives('borrows again after another wide leader', ':25|', (fixture) => {
    const { cluster, wide, second, lender, far, at, both } = fixture;
    at(wide).askAndWait(...both);
    const thaw = freeze(cluster, wide);
    at(second).askAndWait(...both);
    for (let count = 0; count < 20; count++) {
      at(second).askAndWait(`INCR ${far}`);
      cluster.advance(80);
    }
    thaw();
    cluster.advance(200);
    elect(cluster, wide, fixture.near);
    commitUndelivered(fixture);
    const update = at(lender).send(`INCR ${far}`);
    cluster.advance(20);
    cluster.releaseAll();
    return awaitReply(cluster, update);
  });

  itGives(
    'keeps its loan when a deposed leader returns an earlier one',
    '$1|4|',
    (fixture) => {
      const { cluster, wide, second, lender, at, both, borrowed } = fixture;
      at(wide).askAndWait(...both);
      cluster.advance(250);
      cluster.hold(wide, lender);
      advanceUntil(cluster, () => borrowed(wide) === 0);
      cluster.advance(30);
      for (const id of cluster.ids) if (id !== wide) cluster.hold(wide, id);
      at(second).askAndWait(...both);
      deliverAll(cluster, wide, lender);
      cluster.pump();
      cluster.kill(wide);
      return race(fixture, second);
    },
    returning,
  );

  for (const form of ['MSET', 'a MULTI of SETs', 'DEL']) {
    /** Starts an INCR after each number of the write's messages in turn. Returns the results that no serial order gives. */
    const lostWrites = ({ cluster, wide, shared, lender, follower, near, at, keysOf }: Fixture): string[] => {
      const serial = form === 'DEL' ? [':6|$-1|', ':1|$1|1|'] : [':6|$3|100|', ':101|$3|101|'];
      return keysOf(lender, follower, shared)
        .slice(0, 24)
        .flatMap((key, messages) => {
          at(wide).askAndWait(`SET ${key} 5`);
          const lines =
            form === 'MSET'
              ? [`MSET ${key} 100 ${near} 100`]
              : form === 'DEL'
                ? [`DEL ${key} ${near}`]
                : ['MULTI', `SET ${key} 100`, `SET ${near} 100`, 'EXEC'];
          holdAll(cluster);
          const writer = at(wide);
          const write = writer.send(...lines);
          cluster.pump();
          for (let count = 0; count < messages; count++) deliverOne(cluster);
          cluster.advanceClocks(1);
          const increment = at(lender).send(`INCR ${key}`);
          cluster.releaseAll();
          advanceUntil(cluster, () => !write.pending && !increment.pending);
          const result = shown(increment) + at(wide).askAndWait(`GET ${key}`);
          return serial.includes(result) ? [] : [result];
        });
    };
    itGives(`is isolated from an INCR as ${form}`, [], lostWrites, { policy: 'PA/EC' });
  }

  itGives('overwrites an earlier SET on a faster clock', '$3|new|', (fixture) => {
    const { cluster, wide, lender, follower, near, far, at } = fixture;
    for (const id of [lender, follower, fixture.shared]) cluster.hold(id, wide);
    cluster.machine(lender).clock.wallMs += 450;
    at(lender).askAndWait(`SET ${far} old`);
    const write = at(wide).send(`MSET ${near} new ${far} new`);
    cluster.pump();
    cluster.releaseAll();
    advanceUntil(cluster, () => !write.pending);
    return at(lender).askAndWait(`GET ${far}`);
  });

  itGives('keeps its loan however long it is unused', '$1|3|', (fixture) => {
    fixture.at(fixture.wide).askAndWait(...fixture.both);
    fixture.cluster.advance(600);
    return race(fixture, fixture.wide);
  });

  itGives('keeps its loan under a leader that missed it', '$1|4|', (fixture) => {
    const { cluster, wide, lender, follower, far, at, both } = fixture;
    cluster.machine(follower).storage.writeError = diskFull;
    at(wide).askAndWait(...both);
    cluster.machine(follower).storage.writeError = undefined;
    cluster.cut(follower, lender);
    cluster.advance(1500);
    at(wide).askAndWait(...both);
    const answers = [fixture.sendBoth(wide), at(follower).send(`INCR ${far}`)];
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
    return at(wide).askAndWait(`GET ${far}`);
  });

  itGives('reads an update that its group has not applied', '*2|$-1|$1|2|', (fixture) => {
    const { cluster, wide, shared, lender, follower, near, far, at } = fixture;
    at(lender).askAndWait(`INCR ${far}`);
    cluster.advance(50);
    for (const id of [follower, shared, wide]) cluster.hold(lender, id);
    const update = at(lender).send(`INCR ${far}`);
    for (let round = 0; update.pending; round++) {
      assert.ok(round < 100);
      for (const id of [follower, shared]) deliverAll(cluster, lender, id);
      cluster.pump();
    }
    const read = at(wide).send(`MGET ${near} ${far}`);
    cluster.advance(80);
    cluster.releaseAll();
    return awaitReply(cluster, read);
  });

  itGives(
    'sees a SET that followed a row that the next wide leader recovers',
    '*2|:3|:11|',
    (fixture) => {
      const { cluster, wide, second, far, at, both } = fixture;
      commitUndelivered(fixture);
      at(second).askAndWait(`SET ${far} 10`);
      cluster.kill(wide);
      return at(second).askAndWait(...both);
    },
    { policy: 'PA/EC' },
  );

  itGives('leaves nothing if its entry is lost', '*2|$1|1|$1|1|', (fixture) => {
    const { cluster, wide, second, shared, near, far, at, both, sendBoth } = fixture;
    at(wide).askAndWait(...both);
    cluster.advance(50);
    for (const id of [second, shared]) cluster.hold(wide, id);
    sendBoth(wide);
    cluster.advance(20);
    for (const id of [second, shared]) cluster.drop(wide, id);
    cluster.kill(wide);
    return at(second).askAndWait(`MGET ${near} ${far}`);
  });

  itGives('is read at replicas that have not applied it', '$1|2|', (fixture) => {
    const { cluster, wide, second, shared, near, at } = fixture;
    const other = fixture.keysOf(second, wide, shared)[1]!;
    at(wide).askAndWait(`MSETNX ${near} 1 ${other} 1`);
    cluster.advance(50);
    for (const id of [second, shared]) cluster.hold(wide, id);
    const update = at(wide).send(`MSET ${near} 2 ${other} 2`);
    for (let round = 0; update.pending; round++) {
      assert.ok(round < 100);
      for (const id of [second, shared]) deliverAll(cluster, wide, id);
      cluster.pump();
    }
    cluster.hold(second, wide);
    const read = at(second).send(`GET ${other}`);
    cluster.advance(80);
    cluster.releaseAll();
    return awaitReply(cluster, read);
  });

  itGives(
    'sees an update that it missed between two loans',
    '*2|:2|:3|',
    ({ cluster, wide, lender, follower, near, at, borrowed, keysOf }) => {
      const key = keysOf(lender, follower, wide)[0]!;
      const both = ['MULTI', `INCR ${near}`, `INCR ${key}`, 'EXEC'];
      at(wide).askAndWait(...both);
      advanceUntil(cluster, () => borrowed(wide) === 0);
      cluster.advance(50);
      cluster.machine(wide).storage.writeError = diskFull;
      at(lender).askAndWait(`INCR ${key}`);
      cluster.advance(30);
      cluster.machine(wide).storage.writeError = undefined;
      return at(wide).askAndWait(...both);
    },
    returning,
  );

  itGives(
    'keeps a slot until its rows are delivered',
    '$1|2|',
    ({ cluster, wide, second, shared, lender, follower, near, far, at, both, sendBoth }) => {
      const setError = (error: CodedError | undefined): void => {
        for (const id of [lender, follower]) cluster.machine(id).storage.writeError = error;
      };
      at(second).askAndWait(...both);
      cluster.advance(50);
      setError(diskFull);
      // The origin's retry would make the wide leader deliver again.
      cluster.hold(second, wide);
      sendBoth(second);
      deliverAll(cluster, second, wide);
      cluster.advance(700, 10);
      assert.equal(replicaOf(cluster, wide, near).state.undelivered.length, 1);
      setError(undefined);
      cluster.advance(30);
      cluster.hold(shared, lender);
      const read = at(lender).send(`GET ${far}`);
      cluster.advance(80);
      cluster.releaseAll();
      return awaitReply(cluster, read);
    },
    returning,
  );

  itGives(
    'waits for an update that runs without a leader',
    '$1|2|',
    ({ cluster, wide, lender, follower, shared, far, at, sendBoth }) => {
      const client = at(lender);
      client.askAndWait('DURE.CONSISTENCY R=3 W=1');
      cluster.hold(shared, lender);
      const update = client.send(`INCR ${far}`);
      cluster.pump();
      const transaction = sendBoth(wide);
      cluster.advance(20);
      cluster.releaseAll();
      advanceUntil(cluster, () => !update.pending && !transaction.pending);
      cluster.advance(50);
      return at(follower).askAndWait(`GET ${far}`);
    },
    { policy: 'PA/EC' },
  );

  it('keeps its loans when another node dies', () => {
    const { cluster, wide, follower, at, both } = begin();
    at(wide).askAndWait(...both);
    const { loans } = cluster.node(wide).stats();
    assert.equal(loans, 1);
    cluster.kill(follower);
    cluster.advance(100);
    assert.equal(at(wide).askAndWait(...both), '*2|:2|:2|');
    assert.equal(cluster.node(wide).stats().loans, loans);
  });

  it('returns a slot that is used only alone', () => {
    const { cluster, wide, lender, far, at, both, borrowed } = begin();
    at(lender).askAndWait(...both);
    assert.equal(borrowed(wide), 1);
    for (let count = 2; count < 30; count++) {
      assert.equal(at(lender).askAndWait(`INCR ${far}`), `:${count}|`);
      cluster.advance(400, 50);
    }
    assert.equal(borrowed(wide), 0);
    cluster.finish();
  });

  for (const single of ['GET', 'INCR']) {
    it(`soon runs ${single} at its own group again if most requests for the partition have one key`, () => {
      const { cluster, wide, lender, follower, far, at, both, borrowed } = begin();
      const requestsAt = (id: string) => cluster.node(id).stats().reads + cluster.node(id).stats().updates;
      let count = 0;
      for (let round = 0; round < 5; round++) {
        for (let each = 0; each < 3; each++) at(follower).askAndWait(`${single} ${far}`);
        at(lender).askAndWait(...both);
        // This one goes to the wide leader, and makes the owner recall the loan early.
        at(follower).askAndWait(`${single} ${far}`);
        cluster.advance(50);
        assert.equal(borrowed(wide), 0);
        // The wide leader returns this one, from which the origin learns that the loan has ended.
        at(follower).askAndWait(`${single} ${far}`);
        count += single === 'GET' ? 1 : 7;
        const before = requestsAt(wide);
        assert.match(at(follower).askAndWait(`${single} ${far}`), new RegExp(`[:|]${count}\\|$`));
        assert.equal(requestsAt(wide), before);
        assert.equal(borrowed(wide), 0);
      }
      cluster.finish();
    });
  }

  it('keeps a loan while most requests for the partition span groups', () => {
    const { cluster, wide, follower, far, at, both } = begin();
    for (let round = 1; round <= 10; round++) {
      at(follower).askAndWait(...both);
      at(follower).askAndWait(...both);
      assert.equal(at(follower).askAndWait(`INCR ${far}`), `:${3 * round}|`);
      cluster.advance(300, 50);
    }
    assert.equal(cluster.node(wide).stats().loans, 1);
    cluster.finish();
  });

  it('fetches a borrowed key only with its loan, and again after a write around the log', (t) => {
    const { cluster, wide, lender, far, at, both } = begin({ policy: 'PA/EC' });
    const fetches = t.mock.method(OwnerRows.prototype, 'fetch');
    for (let count = 1; count <= 6; count++) {
      assert.equal(at(wide).askAndWait(...both), `*2|:${count}|:${count}|`);
      cluster.advance(100, 20);
    }
    assert.equal(fetches.mock.callCount(), 0);
    assert.equal(at(lender).askAndWait(`DURE.WITH PA/EC LEADERLESS DO SET ${far} 10`), '+OK|');
    cluster.advance(300, 50);
    assert.equal(at(wide).askAndWait(...both), '*2|:7|:11|');
    cluster.finish();
  });

  it('runs a script again only if a key that it assumed to be absent exists', (t) => {
    const { cluster, wide, near, far, at, both } = begin();
    at(wide).askAndWait(`SET {${far}}old 1`, ...both, ...both);
    const runs = t.mock.method(TransactionView.prototype, 'commit');
    const increment = (key: string) => {
      runs.mock.resetCalls();
      const reply = at(wide).askAndWait(['EVAL', "return redis.call('INCR', ARGV[1])", '2', near, far, key]);
      return [reply, runs.mock.callCount()];
    };
    assert.deepEqual(increment(`{${far}}new`), [':1|', 1]);
    assert.deepEqual(increment(`{${far}}old`), [':2|', 2]);
    cluster.finish();
  });

  it('runs scripts that take the next key of a sequence once each, although their partitions are not lent', (t) => {
    const { cluster, wide, near, far, at, both } = begin();
    at(wide).askAndWait(...both);
    const ends = [
      t.mock.method(TransactionView.prototype, 'commit'),
      t.mock.method(TransactionView.prototype, 'rollBack'),
    ];
    const script = "return redis.call('INCR', 'job' .. redis.call('INCR', KEYS[1]))";
    const answers = Array.from({ length: 10 }, () => at(wide).send(['EVAL', script, '2', near, far]));
    assert.deepEqual(awaitReplies(cluster, answers), new Array(10).fill(':1|'));
    assert.deepEqual(
      ends.map(({ mock }) => mock.callCount()),
      [10, 0],
    );
    cluster.finish();
  });

  it('may be a script that finds its keys as it runs', () => {
    const { cluster, follower, near, far, at } = begin();
    const script = "return redis.call('INCR', redis.call('GET', KEYS[1]))";
    at(follower).askAndWait(`SET ${far} ${near}`);
    assert.equal(at(follower).askAndWait(['EVAL', script, '1', far]), ':1|');
    assert.equal(at(follower).askAndWait(`GET ${near}`), '$1|1|');
    cluster.finish();
  });
});

describe('a read across groups', () => {
  it('outlasts the request timeout while one of its keys waits for a long transaction', () => {
    let resume = (): void => {};
    const slow: TransactionFunction = {
      keysOf: (_, key) => [key],
      *run(view, _, key) {
        yield (done) => {
          resume = done;
        };
        view.put(key, textBody('new'), false);
        return null;
      },
    };
    const { cluster, second, lender, near, far, at } = begin({
      updates: new Map([...OPERATIONS, ['slow', slow]]),
    });
    cluster.update(lender, far, 'slow');
    cluster.pump();
    const answer = at(second).send(`MGET ${near} ${far}`);
    cluster.advance(2 * cluster.node(second).groups.environment.context.limits.requestTimeoutMs, 20);
    assert.ok(answer.pending);
    resume();
    assert.equal(awaitReply(cluster, answer), '*2|$-1|$3|new|');
    cluster.finish();
  });
});

describe('a script without declared keys', () => {
  const increment = (key: string) => ['EVAL', "return redis.call('INCR', ARGV[1])", '0', key];

  it('is part of its transaction', () => {
    const { cluster, wide, lender, near, far, at } = begin();
    const [client, other] = [at(lender), at(wide)];
    const transaction = ['MULTI', increment(far), `INCR ${near}`, 'EXEC'];
    assert.equal(client.askAndWait(`WATCH ${near}`, ...transaction), '*2|:1|:1|');
    client.askAndWait(`WATCH ${near}`);
    other.askAndWait(`INCR ${near}`);
    assert.equal(client.askAndWait(...transaction), '*-1|');
    assert.equal(client.askAndWait('MULTI', increment(far), increment(near), 'EXEC'), '*2|:2|:3|');
    assert.equal(client.askAndWait('MULTI', ['EVAL', 'return 7', '0'], 'EXEC'), '*1|:7|');
    cluster.finish();
  });

  it('runs by itself without a majority', () => {
    const { cluster, wide, second, lender, near, far, at } = begin({ policy: 'PA/EC' });
    for (const id of [wide, second]) cluster.kill(id);
    assert.equal(at(lender).askAndWait('MULTI', `INCR ${far}`, increment(near), 'EXEC'), '*2|:1|:1|');
    assert.equal(at(lender).askAndWait('MULTI', increment(far), 'EXEC'), '*1|:2|');
  });
});

describe('a pipeline', () => {
  it('does not read a key before an earlier WATCH has read it', () => {
    const { cluster, lender, far, at } = begin();
    const client = at(lender);
    client.held = [];
    client.send(`WATCH ${far}`);
    const read = client.send(`GET ${far}`);
    const [watch, ...others] = client.held;
    assert.deepEqual(others, []);
    client.held = undefined;
    watch!();
    cluster.pump();
    assert.equal(read.pending, false);
  });
});

describe('without a majority of the wide leader', () => {
  function withoutMajority(policy: NonNullable<PumpedOptions['policy']>): Fixture {
    const fixture = begin({ policy });
    fixture.at(fixture.lender).askAndWait(...fixture.both);
    for (const id of [fixture.wide, fixture.second]) fixture.cluster.kill(id);
    return fixture;
  }

  it('an update of a lent key under a strict leaderless policy needs only its own quorum', () => {
    const { lender, far, at } = withoutMajority({ r: 2, w: 2, strict: true, leaderless: true });
    assert.match(at(lender).askAndWait(`INCR ${far}`), /^:/);
  });

  it('available commands are split by slot, and others are refused', () => {
    const { cluster, lender, near, far, at, both } = withoutMajority('PA/EC');
    const client = at(lender);
    assert.equal(client.askAndWait(...both), '*2|:2|:2|');
    assert.equal(client.askAndWait(`MSET ${near} 5 ${far} 6`), '+OK|');
    assert.equal(client.askAndWait(`MGET ${near} ${far}`), '*2|$1|5|$1|6|');
    assert.equal(client.askAndWait(`INCR ${far}`), ':7|');
    assert.match(client.askAndWait(`WATCH ${near}`, ...both), /^-TRYAGAIN /);
    assert.match(
      client.askAndWait(['EVAL', "return redis.call('DEL', unpack(KEYS))", '2', near, far]),
      /^-TRYAGAIN /,
    );
    assert.equal(client.askAndWait(`DEL ${near} ${far}`), ':2|');
    assert.equal(cluster.node(lender).stats().crossSlotWithoutMajority, 6);
  });

  for (const inMulti of [false, true]) {
    it(`a script that has reached an undeclared slot does not fall back${inMulti ? ' in MULTI' : ''}`, () => {
      const { cluster, wide, second, lender, near, far, at } = begin({ policy: 'PA/EC' });
      for (const id of [wide, second]) cluster.kill(id);
      const source = "if redis.call('INCR', KEYS[1]) == 1 then redis.call('INCR', ARGV[1]) end";
      const script = ['EVAL', source, '1', far, near];
      const client = at(lender);
      const answer = (inMulti ? ['MULTI', script, 'EXEC'] : [script])
        .map((each) => client.send(each))
        .at(-1)!;
      cluster.advance(200, 50);
      // From now on, the script would stay within its slot.
      assert.equal(at(lender).askAndWait(`INCR ${far}`), ':1|');
      advanceUntil(cluster, () => !answer.pending);
      assert.equal(cluster.node(lender).stats().updatesWithoutMajority, 0);
      if (!inMulti) assert.match(shown(answer), /^-TRYAGAIN /);
    });
  }

  it('a script within one slot falls back if its key is lent', () => {
    const { lender, far, at } = withoutMajority('PA/EC');
    assert.equal(at(lender).askAndWait(['EVAL', "return redis.call('INCR', KEYS[1])", '1', far]), ':2|');
  });

  for (const [add, pop] of [
    ['RPUSH FAR job', 'BLPOP NEAR FAR 1'],
    ['ZADD FAR 1 job', 'BZPOPMIN NEAR FAR 1'],
    ['ZADD FAR 1 job', 'BZMPOP 1 2 NEAR FAR MAX'],
  ] as const) {
    it(`${pop} tries slot by slot`, () => {
      const { lender, near, far, at } = withoutMajority('PA/EC');
      const named = (line: string) => line.replace('NEAR', near).replace('FAR', far);
      assert.match(at(lender).askAndWait(`DEL ${near} ${far}`, named(add), named(pop)), /job/);
    });
  }

  it('a read waits for a replica that restarts, and is not split', () => {
    const { cluster, client } = clusterWithClient('n1', { policy: 'PA/EC' });
    client.askAndWait('MSET a 1 b 2');
    cluster.kill('n2');
    cluster.kill('n3');
    cluster.advance(50);
    const read = client.send('EXISTS a b');
    cluster.advance(200, 20);
    cluster.restart('n2');
    cluster.restart('n3');
    assert.equal(awaitReply(cluster, read), ':2|');
    assert.equal(cluster.node('n1').stats().crossSlotWithoutMajority, 0);
  });

  it('a command whose node was frozen past its deadline is not split', () => {
    const { cluster, lender, near, far, at } = withoutMajority('PA/EC');
    const write = at(lender).send(`MSET ${near} 5 ${far} 6`);
    cluster.advance(100);
    const thaw = freeze(cluster, lender);
    cluster.advance(4000);
    thaw();
    assert.match(awaitReply(cluster, write), /^-TRYAGAIN only 1 of 3 replicas .*; nothing was written/);
  });

  it('linearizable transactions are refused, and write nothing', () => {
    const { cluster, lender, far, at, both } = withoutMajority('PC/EC');
    assert.match(at(lender).askAndWait(...both), /^-TRYAGAIN /);
    assert.equal(textOf(cluster.stored(lender, far)), '1');
  });
});

describe('the cross-slot mode', () => {
  const choose = (cluster: CommandCluster, mode: string) =>
    cluster.node('n1').setMetadata(new Map([[CROSS_SLOT_METADATA_KEY, bytesOf(mode)]]), assert.ifError);
  const modes = ({ cluster }: Fixture) => new Set(cluster.ids.map((id) => cluster.node(id).mayCrossSlots));
  const move = ({ at, lender, near, far }: Fixture) =>
    at(lender).askAndWait(`LPUSH ${near} job`, `LMOVE ${near} ${far} LEFT LEFT`);

  it('is atomic in a new cluster', () => {
    const fixture = begin();
    fixture.cluster.advance(200);
    assert.equal(move(fixture), '$3|job|');
  });

  it('refuses a command across slots while it is split, until it is switched', () => {
    const fixture = begin();
    choose(fixture.cluster, 'split');
    fixture.cluster.advance(1500);
    assert.deepEqual(modes(fixture), new Set([false]));
    assert.match(move(fixture), /^-CROSSSLOT .*database 1.*CONFIG SET cross-slot atomic/);
    choose(fixture.cluster, 'atomic');
    fixture.cluster.advance(1500);
    assert.deepEqual(modes(fixture), new Set([true]));
    assert.equal(move(fixture), '$3|job|');
  });

  it('returns all slots when it is switched to split', () => {
    const { cluster, wide, far, at, both, borrowed } = begin();
    at(wide).askAndWait(...both);
    choose(cluster, 'split');
    advanceUntil(cluster, () => borrowed(wide) === 0);
    cluster.advance(100);
    const { wideUpdates } = cluster.node(wide).stats();
    assert.equal(at(wide).askAndWait(`INCR ${far}`), ':2|');
    assert.equal(cluster.node(wide).stats().wideUpdates, wideUpdates);
  });
});

describe('a script that starts in the wide group', () => {
  itGives(
    'loads a large collection of a borrowed partition that it has not declared',
    '*2|:2|:13|',
    ({ cluster, wide, near, far, at }) => {
      const client = at(wide);
      for (let count = 0; count < 12; count++) client.askAndWait(`RPUSH {${far}}list ${'v'.repeat(50)}`);
      cluster.advance(50);
      // Requests across groups make the wide leader keep the loan.
      for (let count = 0; count < 16; count++) client.askAndWait(`MSET ${near} 1 ${far} 1`);
      const script = `return{redis.call('INCR',KEYS[1]),redis.call('RPUSH','{${far}}list','v')}`;
      return client.askAndWait(`EVAL ${script} 1 ${near}`);
    },
    { limits: { parts: { headBytes: 150, partBytes: 200, standbyBytes: 100_000 } } },
  );
});
