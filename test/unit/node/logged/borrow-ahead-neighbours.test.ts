/** Borrowing ahead concerns partitions that no script has used, so their clients and the scripts must not disturb each other. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import type { Answer } from '../../../support/fake-server.ts';
import { beginLoans, type LoanFixture } from '../../../support/loans.ts';
import { shown } from '../../../support/pumped-commands.ts';
import { directionsOf } from '../../../support/pumped-faults.ts';

const add = `local id = redis.call('INCR', KEYS[1])
  redis.call('HSET', 'job:' .. id, 'data', 'x')
  return id`;
const jobCount = 100;

/** Returns a key of the owner of `far`, in a partition that the jobs do not use. */
function unusedKeyOf({ cluster, far, ownerGroup, loanKeyOfKey }: LoanFixture): string {
  const { layout, lane } = cluster.node('n1').groups.environment;
  const jobs = Array.from({ length: 2 * jobCount }, (_, id) => `job:${id}`);
  const used = new Set([far, ...jobs].map(loanKeyOfKey));
  return Array.from({ length: 1000 }, (_, id) => `other${id}`).find(
    (key) =>
      layout.ownerOf(lane('cluster').plans.of(slotOf(key))) === ownerGroup && !used.has(loanKeyOfKey(key)),
  )!;
}

/** Has eight producers add the jobs, and returns the number of hops. Every hop takes a millisecond. */
function addJobs({ cluster, at, near, far }: LoanFixture): number {
  const clients = Array.from({ length: 8 }, (_, number) => at(`n${1 + (number % 5)}`));
  const answers: (Answer | undefined)[] = [];
  let hops = 0;
  for (let added = 0; added < jobCount; hops++) {
    assert.ok(hops < 5000, 'the jobs are added');
    const turn = hops % clients.length;
    const answer = answers[turn];
    if (answer?.pending !== true) {
      if (answer !== undefined) {
        assert.match(shown(answer), /^:/);
        added++;
      }
      answers[turn] = clients[turn]!.send(['EVAL', add, '2', near, far]);
    }
    cluster.advanceClocks(1);
    if (hops % 5 === 0) for (const { node } of cluster.machines.values()) node.tick();
    cluster.endIterations();
    for (const [from, to] of directionsOf(cluster))
      if (cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
  }
  return hops;
}

describe('a queue for which the wide leader borrows ahead', () => {
  it('does not wait for a long command in a partition that it does not use', () => {
    // The collection has 1,500 parts, and one of them is loaded in each hop.
    const parts = { headBytes: 100, partBytes: 120, standbyBytes: 1_000_000, partsPerIteration: 1 };
    const fixture = beginLoans({ partitionCount: 1024, limits: { parts } });
    const { cluster, at, owner, wait } = fixture;
    const large = unusedKeyOf(fixture);
    const fields = Array.from({ length: 3000 }, (_, id) => [`field${id}`, 'x'.repeat(20)]).flat();
    assert.equal(at(owner).askAndWait(['HSET', large, ...fields]), ':3000|');
    cluster.advance(100);
    cluster.node(owner).groups.environment.lane('cluster').collections.evict(rowKeyOf(large));
    const long = at(owner).send(['HSET', large, 'new', 'x']);
    const hops = addJobs(fixture);
    assert.ok(long.pending, `the jobs took ${hops} hops, and so outlasted the long command`);
    assert.equal(wait(long), ':1|');
  });

  it('leaves the blocked clients of such a partition in their order', () => {
    const fixture = beginLoans({ partitionCount: 1024 });
    const { cluster, at, owner, wait } = fixture;
    const list = unusedKeyOf(fixture);
    const ids = ['n4', 'n2', 'n5', 'n1', 'n3'];
    const answers = ids.map((id) => {
      const answer = at(id).send(`BLPOP ${list} 0`);
      cluster.advance(20);
      return answer;
    });
    addJobs(fixture);
    cluster.advance(1000);
    at(owner).askAndWait(['RPUSH', list, ...ids]);
    assert.deepEqual(
      answers.map((answer) => wait(answer).split('|').at(-2)),
      ids,
    );
  });
});
