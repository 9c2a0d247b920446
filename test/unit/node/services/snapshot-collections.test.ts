/** Large collections in a snapshot. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { MemoryPartStore, type PartStore } from '../../../../src/node/services/snapshots/key-assembler.ts';
import { SortedCollection } from '../../../../src/node/services/snapshots/sorted-collection.ts';
import { Collection } from '../../../../src/rows/collection.ts';
import { mergeRows } from '../../../../src/rows/merge.ts';
import { KIND_HASH } from '../../../../src/rows/names.ts';
import { isAliveInPart } from '../../../../src/rows/parts.ts';
import type { Row } from '../../../../src/rows/row.ts';
import { versionsOfRow } from '../../../../src/rows/siblings.ts';
import { ALL_VISIBLE } from '../../../../src/rows/visibility.ts';
import { FilePartStore } from '../../../../src/transfer/file-part-store.ts';
import { openFrom } from '../../../support/parts.ts';
import { numbered, PumpedLoad, piecesOf, rdbValue } from '../../../support/pumped-loader.ts';
import { seed } from '../../../support/seed.ts';

/** Returns the size of each collection in a snapshot, and `string` for the other keys. */
function sizesIn({ cluster }: PumpedLoad): Record<string, number | 'string'> {
  const sizes: Record<string, number | 'string'> = {};
  let isOver = false;
  cluster.node('n1').readSnapshot((error, reader) => {
    assert.ifError(error);
    const next = (): void =>
      reader!.next((failure, keys) => {
        assert.ifError(failure);
        for (const { key, content } of keys ?? [])
          sizes[key] = content instanceof Collection ? content.size : 'string';
        isOver = keys === undefined;
        if (isOver) reader!.close();
        else next();
      });
    next();
  });
  cluster.pump();
  assert.ok(isOver);
  return sizes;
}

describe('a snapshot', () => {
  it('has no collection that is still being loaded', async () => {
    const world = new PumpedLoad({ nodes: 1, replicas: 1, partitionCount: 16 });
    const [first, last] = piecesOf('list', rdbValue(numbered(2100)));
    const loader = await world.load([first!]);
    assert.equal(world.ask('LLEN', 'list'), 1000);
    // Only a collection can be marked as loading, and a very large expiry time is not that mark.
    world.ask('SET', 'text', 'v', 'PXAT', world.ask('PEXPIRETIME', 'list') as number);
    world.ask('SADD', '{list}set', 'a');
    world.ask('PEXPIREAT', '{list}set', 2 ** 50);
    assert.deepEqual(sizesIn(world), { text: 'string', '{list}set': 1 });
    await world.load([last!], loader);
    assert.deepEqual(sizesIn(world), { text: 'string', '{list}set': 1, list: 2100 });
  });
});

type Rows = ReadonlyMap<string, Row>;

/** Returns the hash `k` as a node reads it. */
function indexed(rows: Rows): Collection {
  const head = versionsOfRow(rows.get('k'));
  return openFrom(new Collection(head, ALL_VISIBLE), head, 'k', rows);
}

function sorted(rows: Rows, store: PartStore): Collection {
  const head = versionsOfRow(rows.get('k'));
  const collection = new SortedCollection(head, ALL_VISIBLE, store, {
    runBytes: 5000,
    blockBytes: 200,
  });
  const isAlive = isAliveInPart(head, ALL_VISIBLE);
  for (const [key, row] of rows) if (key !== 'k') collection.loadPart(key.slice(1), row, isAlive);
  while (!collection.open());
  return collection;
}

/** Returns the rows after a write by a new actor. */
function written(rows: Rows, actor: number, time: number, change: (hash: Collection) => void): Rows {
  const hash = indexed(rows);
  hash.kindNew = KIND_HASH;
  hash.maySplit = true;
  change(hash);
  const head = versionsOfRow(rows.get('k'));
  return new Map([...rows, ...hash.rowsOfChange('k', head, head, { actor, counter: 1, time, logical: 0 })]);
}

function merged(...sides: Rows[]): Rows {
  const rows = new Map<string, Row>();
  for (const [key, row] of sides.flatMap((side) => [...side]))
    rows.set(key, mergeRows(key, rows.get(key) ?? row, row));
  return rows;
}

describe('a sorted collection', () => {
  it('adds up the increments of sites, in one row and in several', () => {
    const added = (rows: Rows, actor: number, names: readonly string[]): Rows =>
      written(rows, actor, 10 * actor, (hash) => {
        hash.site = `site${actor}`;
        hash.mark = () => ({ time: 10 * actor, logical: 0, actor });
        for (const name of names)
          hash.setSum(name, bytesOf(`${Number(byteString(hash.get(name)?.value ?? bytesOf('0'))) + actor}`));
      });
    const names = numbered(400);
    const base = added(new Map(), 1, names.slice(0, 300));
    const rows = merged(added(base, 2, names), added(base, 3, names), added(base, 4, names));
    for (const collection of [indexed(rows), sorted(rows, new MemoryPartStore(1e6))]) {
      assert.ok(collection.hasParts);
      const sums = names.map((name) => byteString(collection.get(name)!.value));
      assert.deepEqual(sums, [...Array(300).fill('10'), ...Array(100).fill('9')]);
    }
  });

  it('equals the index of a node after deletions and concurrent writes', () => {
    const random = new Prng(seed);
    const names = ['', ...numbered(299)];
    const write = (rows: Rows, actor: number, time: number, count: number): Rows =>
      written(rows, actor, time, (hash) => {
        for (let at = 0; at < count; at++) {
          const value = bytesOf(`${actor} ${at}`.padEnd(random.chance(0.02) ? 5000 : 30));
          hash.set(random.pick(names), value, random.pick([0, 9000]));
          if (at % 8 === 7) hash.delete(random.pick(names));
        }
      });
    const cleared = written(write(new Map(), 1, 1, 200), 2, 2, (hash) => hash.clear());
    const base = write(cleared, 3, 10, 200);
    // Two writers change the parts, and two that never saw them write to the head row, earlier and later.
    const rows = merged(
      write(base, 4, 30, 200),
      write(base, 5, 20, 200),
      write(cleared, 6, 5, 20),
      write(cleared, 7, 40, 20),
    );
    const contentsOf = (hash: Collection): unknown[] => [
      hash.size,
      hash.mayHaveExpiringValues,
      hash.pairs(),
      hash.namesBetween(-5, 50),
      [-1000, -1, 7, hash.size].map((rank) => hash.nameAt(rank)),
      [...names, '\xff'].map((name) => [hash.rankOf(name), hash.get(name)?.expireAt]),
    ];
    assert.deepEqual(contentsOf(sorted(rows, new MemoryPartStore(1e6))), contentsOf(indexed(rows)));
  });

  it('counts once against the limit of a node, although it is copied when its runs are merged', () => {
    const rows = written(new Map(), 1, 1, (hash) => {
      for (const name of numbered(100)) hash.set(name, new Uint8Array(1000));
    });
    assert.equal(sorted(rows, new MemoryPartStore(110_000)).size, 100);
    assert.throws(() => sorted(rows, new MemoryPartStore(100_000)), /use "dure export"/);
  });
});

describe('the part store of the commands', () => {
  it('returns what it keeps in memory and in its file, also after it was cleared', (t) => {
    const store = new FilePartStore();
    t.after(() => store.clear());
    for (const lengths of [
      [5, 5_000_000, 4_000_000, 7, 0, 9],
      [9_000_000, 3],
    ]) {
      store.clear();
      const blocks = lengths.map((length, at) => Buffer.alloc(length, at + 1));
      const handles = blocks.map((block) => store.put(block));
      for (const [at, block] of blocks.entries()) assert.ok(block.equals(store.get(handles[at]!)));
    }
  });
});
