/** A long command behind a read barrier becomes a request, which can pause. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { Collection } from '../../../../src/rows/collection.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';
import { elect } from '../../../support/pumped-logs.ts';

const members = (count: number): string[] => Array.from({ length: count }, (_, at) => `m${at}`);

/** Makes each lookup in a collection take a microsecond, and returns the longest time for which `work` has blocked a node. */
function longestBlockMs(t: TestContext, cluster: CommandCluster, work: () => void): number {
  const machines = [...cluster.machines.values()];
  const { entryOf } = Collection.prototype;
  let lookups = 0;
  let longest = 0;
  // A mock would record each of the many calls.
  Collection.prototype.entryOf = function (name) {
    if (++lookups % 1000 === 0) cluster.advanceClocks(1);
    return entryOf.call(this, name);
  };
  t.after(() => {
    Collection.prototype.entryOf = entryOf;
  });
  for (const { node, clock } of machines) {
    for (const name of ['frame', 'endIteration'] as const) {
      const method: (...args: never[]) => void = node[name].bind(node);
      t.mock.method(node, name, (...args: never[]) => {
        const startedAt = clock.monotonicMs;
        method(...args);
        longest = Math.max(longest, clock.monotonicMs - startedAt);
      });
    }
  }
  work();
  return longest;
}

describe('a read of several keys', () => {
  for (const [title, keyCount, commandCount] of [
    ['one command', 32, 1],
    ['a transaction', 16, 8],
  ] as const) {
    it(`does not block its node if it takes long: ${title}`, (t) => {
      const cluster = new CommandCluster();
      elect(cluster, 'n1', 'a');
      const leader = cluster.client('n1');
      const keys = Array.from({ length: keyCount }, (_, at) => `set${at}`);
      for (const key of keys) leader.askAndWait(['SADD', key, ...members(3000)]);
      cluster.advance(100);
      const commands = new Array<string[]>(commandCount).fill(['SINTERCARD', `${keyCount}`, ...keys]);
      const lines = commandCount === 1 ? commands : ['MULTI', ...commands, 'EXEC'];
      const read = (): void => assert.match(leader.askAndWait(...lines), /:3000\|$/);
      // The first read loads the indexes.
      read();
      const blockMs = longestBlockMs(t, cluster, read);
      assert.ok(blockMs <= 20, `blocked for ${blockMs} ms`);
    });
  }
});
