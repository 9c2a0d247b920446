/** Commands that name many elements must not block their node. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { STEP_ITEMS } from '../../../src/base/steps.ts';
import { Collection } from '../../../src/rows/collection.ts';
import { CommandCluster, shown } from '../../support/pumped-commands.ts';
import { directionsOf } from '../../support/pumped-faults.ts';

const count = 1000;
const repeated = (words: (n: number) => string): string =>
  Array.from({ length: count }, (_, n) => words(n)).join(' ');
const names = repeated((n) => `m${n}`);
const pairs = repeated((n) => `m${n} v${n}`);
const scored = repeated((n) => `${n} m${n}`);

/** The command, one that prepares the key, and one that returns its size. */
const cases: [string, string, string][] = [
  [`SADD k ${names}`, 'DEL k', 'SCARD k'],
  [`SREM k ${names}`, `SADD k ${names}`, 'SCARD k'],
  [`HSET k ${pairs}`, 'DEL k', 'HLEN k'],
  [`HDEL k ${names}`, `HSET k ${pairs}`, 'HLEN k'],
  [`ZADD k ${scored}`, 'DEL k', 'ZCARD k'],
  [`ZREM k ${names}`, `ZADD k ${scored}`, 'ZCARD k'],
  [`GEOADD k ${repeated((n) => `1 1 m${n}`)}`, 'DEL k', 'ZCARD k'],
  [`LPUSH k ${names}`, 'DEL k', 'LLEN k'],
  [`RPUSH k ${names}`, 'DEL k', 'LLEN k'],
];

describe('a command that names many elements', () => {
  for (const [command, prepare, size] of cases) {
    it(`${command.split(' ')[0]} runs in steps, and is atomic`, ({ mock }) => {
      const cluster = new CommandCluster({ limits: { stepsPerSlice: 1 } });
      const [writer, reader] = ['n1', 'n2'].map((id) => cluster.client(id));
      writer!.askAndWait(prepare);
      const sizeBefore = reader!.askAndWait(size);
      const spies = [mock.method(Collection.prototype, 'set'), mock.method(Collection.prototype, 'delete')];
      const changes = (): number => spies.reduce((sum, spy) => sum + spy.mock.callCount(), 0);
      const answer = writer!.send(command);
      const reads = [];
      for (let round = 0, before = 0; round < 1000 && answer.pending; round++, before = changes()) {
        if (before > 0 && before < count) reads.push(reader!.send(size));
        cluster.endIterations();
        for (const [from, to] of directionsOf(cluster))
          if (cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
        assert.ok(changes() - before <= 2 * STEP_ITEMS, `${changes() - before} changes at once`);
      }
      cluster.pump();
      // The leader discards the first step, and then runs the command in a batch of its own.
      assert.ok(changes() >= count && changes() <= count + STEP_ITEMS, `${changes()} changes`);
      assert.equal(shown(answer), `:${count}|`);
      const sizeAfter = reader!.askAndWait(size);
      assert.deepEqual([sizeBefore, sizeAfter].sort(), [':0|', `:${count}|`]);
      assert.ok(reads.length > 0);
      for (const read of reads) assert.ok([sizeBefore, sizeAfter].includes(shown(read)), shown(read));
      cluster.finish();
    });
  }
});
