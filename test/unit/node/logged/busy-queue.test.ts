/** A job queue without hash tags: its scripts share a few hot keys, and each finds the key of a new job in any partition. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Answer } from '../../../support/fake-server.ts';
import { beginLoans, type LoanFixture } from '../../../support/loans.ts';
import { shown } from '../../../support/pumped-commands.ts';

const add = `local id = redis.call('INCR', KEYS[1])
  redis.call('HSET', 'job:' .. id, 'data', 'x')
  return ARGV[1] and redis.call('HSET', KEYS[2], id, 'x') or id`;

/** Producers that each add one job at a time. Every hop takes a millisecond. */
class Producers {
  /** The number of jobs that have been added. */
  added = 0;
  readonly #fixture: LoanFixture;
  readonly #clients;
  readonly #answers: (Answer | undefined)[] = [];

  constructor(fixture: LoanFixture, count: number) {
    this.#fixture = fixture;
    this.#clients = Array.from({ length: count }, (_, at) => fixture.at(`n${1 + (at % 5)}`));
  }

  /** Runs until a condition holds, and returns the number of hops. */
  runUntil(isDone: () => boolean, otherKey = this.#fixture.far, ...args: string[]): number {
    const { cluster, near } = this.#fixture;
    let hops = 0;
    for (; !isDone(); hops++) {
      assert.ok(hops < 5000, 'the condition comes to hold');
      // One producer sends in each hop, so that the requests do not all arrive together.
      const at = hops % this.#clients.length;
      const answer = this.#answers[at];
      if (answer?.pending !== true) {
        if (answer !== undefined) {
          assert.match(shown(answer), /^:/);
          this.added++;
        }
        this.#answers[at] = this.#clients[at]!.send(['EVAL', add, '2', near, otherKey, ...args]);
      }
      cluster.advanceClocks(1);
      if (hops % 5 === 0) for (const { node } of cluster.machines.values()) node.tick();
      cluster.hop();
    }
    return hops;
  }
}

describe('a busy queue without hash tags', () => {
  it('needs few rounds of loans, however many partitions its jobs use', (t) => {
    const fixture = beginLoans({ partitionCount: 1024 });
    const { environment } = fixture.leaderAt(fixture.wide, fixture.wideGroup).draft;
    const control = t.mock.method(environment, 'control');
    const producers = new Producers(fixture, 8);
    producers.runUntil(() => producers.added >= 400);
    const lends = control.mock.calls.filter(({ arguments: [, { type }] }) => type === 'lend').length;
    assert.ok(lends < 60, `${lends} requests for loans`);
  });

  it('gives back the partitions that others use, and then all that stay idle', () => {
    const fixture = beginLoans({ partitionCount: 1024 });
    const { cluster, beside, owner, ownerGroup, wide, wideGroup } = fixture;
    const { loans } = fixture.leaderAt(owner, ownerGroup).draft.state;
    for (let count = 0; count < 8; count++) fixture.at(owner).askAndWait(`INCR ${beside}`);
    const producers = new Producers(fixture, 8);
    producers.runUntil(() => loans.has(fixture.loanKeyOfKey(beside)));
    cluster.advance(600);
    assert.equal(loans.has(fixture.loanKeyOfKey(beside)), false);
    assert.ok(loans.size > 100, 'the other partitions are kept');
    cluster.advance(11_000, 50);
    assert.equal(fixture.leaderAt(wide, wideGroup).executor.ownership.borrower!.count, 0);
  });

  it('does not borrow ahead for one script with many keys', () => {
    const { at, wide, near, far, wideGroup, leaderAt } = beginLoans({ partitionCount: 1024 });
    const script = "for id = 1, 50 do redis.call('SET', 'job:' .. id, 'x') end return 1";
    assert.equal(at(wide).askAndWait(['EVAL', script, '2', near, far]), ':1|');
    assert.ok(leaderAt(wide, wideGroup).executor.ownership.borrower!.count <= 51);
  });

  it('lets a script that must load a large collection take its turn', () => {
    const fixture = beginLoans({ partitionCount: 1024 });
    const { at, owner, far, near } = fixture;
    const large = `{${far}}large`;
    const fields = Array.from({ length: 3000 }, (_, id) => [`field${id}`, 'x'.repeat(20)]).flat();
    assert.equal(at(owner).askAndWait(['HSET', large, ...fields]), ':3000|');
    const producers = new Producers(fixture, 32);
    producers.runUntil(() => producers.added >= 100);
    const answer = at(owner).send(['EVAL', add, '2', near, large, 'large']);
    const hops = producers.runUntil(() => !answer.pending);
    assert.equal(shown(answer), ':1|');
    assert.ok(hops < 60, `${hops} hops`);
  });

  it('loads a large collection in one batch for all scripts that need it', (t) => {
    const { at, owner, far, near, wide, wideGroup, leaderAt, wait } = beginLoans();
    const large = `{${far}}large`;
    const fields = Array.from({ length: 3000 }, (_, id) => [`field${id}`, 'x'.repeat(20)]).flat();
    at(owner).askAndWait(['HSET', large, ...fields]);
    const finish = t.mock.method(leaderAt(wide, wideGroup).executor, 'finish');
    const answers = Array.from({ length: 32 }, () => at(wide).send(['EVAL', add, '2', near, large, 'large']));
    for (const answer of answers) assert.equal(wait(answer), ':1|');
    assert.ok(finish.mock.callCount() <= 4, `${finish.mock.callCount()} batches`);
  });
});
