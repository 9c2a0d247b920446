/** A listing reads the rows of its own database, however large another one is. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ScanPage } from '../../../../src/node/api/api.ts';
import { databasePrefix, databaseSlot } from '../../../../src/ring/databases.ts';
import { hashTagOf } from '../../../../src/ring/internal-keys.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

const tag = hashTagOf(databaseSlot(1));
const largeSize = 12_000;

const keysOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`).sort();

const large = keysOf(databasePrefix(1), largeSize);
/** In the slot of database 1, some of these sort before its rows, and some behind them. */
const small = [...keysOf('k', 30), ...keysOf(tag, 15), ...keysOf(`\xff~${tag}`, 15)].sort();

class World {
  readonly cluster: CommandCluster;
  readonly ids: readonly string[];
  /** The storage entries that each node has read. */
  readonly #read: Map<string, number> = new Map();

  constructor(nodes: number, keys: readonly string[]) {
    const cluster = new CommandCluster({ nodes });
    this.cluster = cluster;
    this.ids = Array.from({ length: nodes }, (_, at) => `n${at + 1}`);
    cluster.mustWrite('n1', keys[0]!, 'v');
    for (const chunk of Map.groupBy(keys, (_, at) => Math.floor(at / 1000)).values()) {
      for (const key of chunk) cluster.write('n1', key, 'v');
      cluster.advance(20);
    }
    cluster.advance(1000, 50);
    for (const id of this.ids) {
      const { storage } = cluster.machine(id);
      const range = storage.range.bind(storage);
      storage.range = (query, done) =>
        range(query, (error, entries) => {
          this.#read.set(id, (this.#read.get(id) ?? 0) + entries.length);
          done(error, entries);
        });
    }
  }

  /** Returns the most storage entries that any node reads for `work`. */
  cost(work: () => void): number {
    this.#read.clear();
    work();
    return Math.max(0, ...this.#read.values());
  }

  pages(id: string, database: number | undefined, count: number): string[][] {
    const pages: string[][] = [];
    let cursor = 0;
    do {
      const call = this.cluster.scan(id, cursor, count, {}, database);
      this.cluster.pump();
      if (!call.isDone) this.cluster.advance(10);
      assert.deepEqual([call.isDone, call.error], [true, undefined]);
      const page = call.value as ScanPage;
      pages.push(page.entries.map(({ key }) => key));
      cursor = page.cursor;
    } while (cursor !== 0);
    return pages;
  }

  /** Asserts that a scan returns exactly these keys, and returns its cost. */
  expect(id: string, database: number | undefined, count: number, keys: readonly string[]): number {
    return this.cost(() => assert.deepEqual(this.pages(id, database, count).flat().sort(), keys));
  }
}

function assertBelow(read: number, limit: number): void {
  assert.ok(read < limit, `${read} entries were read, and the limit is ${limit}`);
}

for (const nodes of [1, 5]) {
  describe(`with ${nodes} nodes`, () => {
    test('a small database 0 is listed without the rows of a large database 1', () => {
      const world = new World(nodes, [...small, ...large]);
      for (const id of world.ids) assertBelow(world.expect(id, 0, 10, small), 1000);
      assertBelow(world.pages('n1', 0, 10).length, 9);
      const client = world.cluster.client('n1');
      const listings: [commands: string[], reply: RegExp][] = [
        [['KEYS *'], /^\*60\|/],
        [['DBSIZE'], /^:60\|/],
        [['MULTI', 'KEYS *', 'EXEC'], /^\*1\|\*60\|/],
        [['MULTI', 'DBSIZE', 'EXEC'], /^\*1\|:60\|/],
        [['MULTI', 'RANDOMKEY', 'EXEC'], /^\*1\|\$\d+\|/],
        ...Array.from({ length: 10 }, (): [string[], RegExp] => [['RANDOMKEY'], /^\$\d+\|/]),
      ];
      for (const [commands, reply] of listings)
        assertBelow(
          world.cost(() => assert.match(client.askAndWait(...commands), reply)),
          3000,
        );
      // These scans build an index of the slot, which a scan of database 0 must not walk through.
      world.expect('n1', 1, 500, large);
      world.expect('n1', undefined, 500, [...small, ...large].sort());
      assertBelow(world.pages('n1', 0, 1).filter((page) => page.length === 0).length, 2);
    });

    test('a small database 1 is listed without the rows of a large hash tag in its slot', () => {
      const own = large.slice(0, 20);
      const world = new World(nodes, [...own, ...keysOf(tag, 3000), ...keysOf(`\xff~${tag}`, 3000)]);
      for (const id of world.ids) assertBelow(world.expect(id, 1, 10, own), 100);
    });

    test('a hash tag in the slot of database 1 is listed completely, with an index only if it is large', () => {
      const few = keysOf(tag, 2000);
      const world = new World(nodes, [...few, ...large]);
      assertBelow(world.expect('n1', 0, 1000, few), largeSize / 2);
      assertBelow(
        world.cost(() => world.cluster.scan('n1', 0, 10, {}, 0) && world.cluster.pump()),
        3000,
      );
      const many = keysOf(tag, 3000);
      for (const key of many) world.cluster.write('n1', key, 'v');
      world.cluster.advance(1000, 50);
      assertBelow(world.expect('n1', 0, 10, many), 3 * largeSize);
      world.expect('n1', 0, 10_000, many);
      world.expect('n1', 1, 1000, large);
    });
  });
}

test('the replies of a member of the previous release, which lists all databases, are merged with the others', () => {
  const others = large.slice(0, 700);
  const world = new World(5, [...small, ...others]);
  const { cluster } = world;
  const costs = world.ids.map((previous) => {
    const reconnect = (): void => {
      cluster.kill(previous);
      cluster.restart(previous);
      cluster.advance(3000, 50);
    };
    cluster.previousMembers.add(previous);
    reconnect();
    const each = world.ids.map((id) => {
      world.expect(id, 1, 100, others);
      assert.match(cluster.client(id).askAndWait('MULTI', 'DBSIZE', 'EXEC'), /^\*1\|:60\|/);
      cluster.trace.length = 0;
      world.expect(id, 0, 7, small);
      return cluster.trace.filter((line) => line.endsWith(' scan')).length;
    });
    cluster.previousMembers.delete(previous);
    reconnect();
    return Math.max(...each);
  });
  assert.ok(
    Math.max(...costs) > others.length / 7,
    'a member of the previous release is not sent the database',
  );
});
