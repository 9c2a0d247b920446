/**
 * Collections that span several rows, against a model. Replicas change their own copy, and exchange rows singly or
 * together, in any order, late or twice. They must converge on all values that no later write saw and replaced or
 * removed. Two faulty merges show that the test can fail.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import type { WriteEvent } from '../../src/causality/version-set.ts';
import { Collection } from '../../src/rows/collection.ts';
import { type RowKey, rowKeyOf } from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import { DELETED_NAME, KIND_HASH, KIND_SET, letterOf } from '../../src/rows/names.ts';
import { seriesOf } from '../../src/rows/part.ts';
import { isAliveInPart, seriesIn } from '../../src/rows/parts.ts';
import type { Row } from '../../src/rows/row.ts';
import { rowOfVersions, versionsOfRow } from '../../src/rows/siblings.ts';
import { ALL_VISIBLE } from '../../src/rows/visibility.ts';
import { openFrom } from '../support/parts.ts';

const rowKey = rowKeyOf('h');
const replicaCount = 3;
const nameCount = 60;
const limits = { headBytes: 150, partBytes: 200, standbyBytes: 1000 };

type Rows = Map<RowKey, Row>;
type Merge = (key: RowKey, a: Row, b: Row) => Row;

const merge: Merge = (key, a, b) => mergeRows(key, a, b);

/** The version of each row that a replica held before its last change. */
const earlier: WeakMap<Rows, Rows> = new WeakMap();

function receive(rows: Rows, key: RowKey, row: Row, mergeRow: Merge): void {
  const held = rows.get(key);
  if (held !== undefined) earlier.set(rows, (earlier.get(rows) ?? new Map()).set(key, held));
  rows.set(key, held === undefined ? row : mergeRow(key, held, row));
}

function open(rows: Rows): Collection {
  const head = versionsOfRow(rows.get(rowKey));
  const collection = new Collection(head, ALL_VISIBLE, limits);
  collection.maySplit = true;
  return openFrom(collection, head, rowKey, rows, 0, earlier.get(rows));
}

/** Returns the live values of each name, identified by name and write: `a 17`. */
function valuesIn(rows: Rows): Map<string, string[]> {
  const head = versionsOfRow(rows.get(rowKey));
  const values: Map<string, string[]> = new Map();
  const collection = new Collection(head, ALL_VISIBLE);
  if (collection.kind === 0) return values;
  const isAlive = isAliveInPart(head, ALL_VISIBLE);
  const series = seriesIn(head.siblings, collection.kind);
  for (const [key, row] of rows) {
    if (key !== rowKey && !series.has(seriesOf(key.slice(rowKey.length)))) continue;
    for (const sibling of versionsOfRow(row).siblings) {
      const { name = '', event } = sibling;
      if (name[0] !== letterOf(collection.kind) || (key !== rowKey && !isAlive(sibling))) continue;
      const known = values.get(name.slice(1)) ?? [];
      values.set(name.slice(1), [...known, `${name} ${event.counter}`]);
    }
  }
  return values;
}

function shownIn(collection: Collection): Record<string, string> {
  return Object.fromEntries(
    collection.names().map((name) => [name, byteString(collection.get(name)!.value)]),
  );
}

interface Coverage {
  parts: number;
  clears: number;
  conflicts: number;
  cached: number;
}

function checkRun(random: Prng, mergeRow: Merge, coverage: Coverage): void {
  let time = 0;
  const replicas: Rows[] = Array.from({ length: replicaCount }, () => new Map());
  /** Cached collections that are updated from incoming rows, as at a key's coordinator. */
  const cached: (Collection | undefined)[] = replicas.map(() => undefined);
  const groups: [RowKey, Row][][] = [];
  const written: Set<string> = new Set();
  const replaced: Set<string> = new Set();
  const kind = random.chance(0.5) ? KIND_HASH : KIND_SET;
  const exchange = (to: Rows, from: Rows): void => {
    for (const [key, row] of from) receive(to, key, row, mergeRow);
  };
  const change = (at: number): void => {
    const rows = replicas[at]!;
    let collection = open(rows);
    if (!collection.hasAll(versionsOfRow(rows.get(rowKey)), ALL_VISIBLE)) {
      for (const other of replicas) exchange(rows, other);
      collection = open(rows);
    }
    const before = cached[at];
    const head = versionsOfRow(rows.get(rowKey));
    if (before?.refresh(head, ALL_VISIBLE) === true) {
      const isAlive = isAliveInPart(head, ALL_VISIBLE);
      for (const [key, row] of rows)
        if (key !== rowKey) before.loadPart(key.slice(rowKey.length), row, isAlive);
      assert.deepEqual(
        shownIn(before),
        shownIn(collection),
        'the cached collection equals a freshly read one',
      );
      collection = before;
      coverage.cached++;
    }
    const existing = valuesIn(rows);
    time++;
    const event: WriteEvent = { time, logical: 0, actor: at + 1, counter: time };
    collection.kindNew = kind;
    collection.mayReaffirm = true;
    const set = (name: string): void => {
      if (kind === KIND_SET && collection.get(name) !== undefined) collection.reaffirm(name);
      else collection.set(name, kind === KIND_SET ? new Uint8Array(0) : bytesOf(`${time}`));
      written.add(`${letterOf(kind)}${name} ${time}`);
      for (const id of existing.get(name) ?? []) replaced.add(id);
    };
    const choice = random.below(20);
    const count = random.chance(0.2) ? 20 : 1 + random.below(3);
    if (choice === 0 && collection.kind !== 0) {
      coverage.clears++;
      collection.clear();
      for (const ids of existing.values()) for (const id of ids) replaced.add(id);
      if (random.chance(0.5)) set(`n${random.below(nameCount)}`);
    } else if (choice < 9) {
      for (let i = 0; i < count; i++) {
        const name = `n${random.below(nameCount)}`;
        if (!collection.delete(name)) continue;
        for (const id of existing.get(name) ?? []) replaced.add(id);
      }
    } else for (let i = 0; i < count; i++) set(`n${random.below(nameCount)}`);
    if (collection.changes === 0) return;
    if (random.chance(0.1)) {
      // A failed transaction is rolled back completely.
      const shown = shownIn(collection);
      const { changes } = collection;
      for (let i = 0; i < 5; i++) collection.delete(`n${random.below(nameCount)}`);
      if (random.chance(0.3) && collection.kind !== 0) collection.clear();
      collection.rollBack(changes);
      assert.deepEqual(shownIn(collection), shown);
    }
    const shown = shownIn(collection);
    const made = collection.rowsOfChange(rowKey, head, head, event);
    for (const [key, row] of made) receive(rows, key, row, mergeRow);
    groups.push([...made]);
    cached[at] = made.size > 1 || collection.bytes > 200 ? collection : undefined;
    cached[at]?.readParts((element) => rows.get(rowKey + element));
    assert.deepEqual(shownIn(open(rows)), shown, 'the written rows read back as the collection');
    assert.ok(
      open(rows).hasAll(versionsOfRow(rows.get(rowKey)), ALL_VISIBLE),
      'the written rows include every part',
    );
  };
  for (let step = 0; step < 60; step++) {
    const at = random.below(replicaCount);
    const other = replicas[random.below(replicaCount)]!;
    const choice = random.below(10);
    if (choice < 6) change(at);
    else if (choice < 7) exchange(replicas[at]!, other);
    else if (choice < 8 && groups.length > 0) {
      for (const [key, row] of groups[random.below(groups.length)]!)
        receive(replicas[at]!, key, row, mergeRow);
    } else if (other.size > 0) {
      const [key, row] = [...other][random.below(other.size)]!;
      receive(replicas[at]!, key, row, mergeRow);
    }
  }
  for (let round = 0; round < 2; round++)
    for (const from of replicas) for (const to of replicas) exchange(to, from);
  const sorted = (rows: Rows): [RowKey, Row][] => [...rows].sort(([a], [b]) => (a < b ? -1 : 1));
  for (const rows of replicas) assert.deepEqual(sorted(rows), sorted(replicas[0]!), 'the replicas converge');
  coverage.parts = Math.max(coverage.parts, replicas[0]!.size - 1);
  const values = valuesIn(replicas[0]!);
  const ids = [...values.values()].flat().sort();
  assert.deepEqual(ids, [...written].filter((id) => !replaced.has(id)).sort());
  for (const each of values.values()) if (each.length > 1) coverage.conflicts++;
  assert.deepEqual(open(replicas[0]!).names(), [...values.keys()].sort());
}

function checkRuns(seed: number, rounds: number, mergeRow: Merge): Coverage {
  const coverage = { parts: 0, clears: 0, conflicts: 0, cached: 0 };
  for (let round = 0; round < rounds; round++) {
    try {
      checkRun(new Prng(seed + round), mergeRow, coverage);
    } catch (error) {
      throw new Error(`seed ${seed + round}`, { cause: error });
    }
  }
  return coverage;
}

const rounds = Number(process.env.DURE_TEST_RUNS ?? 300);

describe('collections that span several rows', () => {
  test('lose no added element, and resurrect no removed one', () => {
    const coverage = checkRuns(1, rounds, merge);
    assert.ok(
      coverage.parts > 10 && coverage.clears > 10 && coverage.conflicts > 10 && coverage.cached > 10,
      JSON.stringify(coverage),
    );
  });

  test('fail the model check with a merge that keeps only the later row', () => {
    const later: Merge = (_, a, b) => (a[7]! >= b[7]! ? a : b);
    assert.throws(() => checkRuns(1, rounds, later));
  });

  test('fail the model check with a merge that drops the record of deletions', () => {
    const withoutDeletions: Merge = (key, a, b) => {
      const set = versionsOfRow(mergeRows(key, a, b));
      const siblings = set.siblings.filter(({ name }) => name !== DELETED_NAME);
      return rowOfVersions(key, { ...set, siblings })!;
    };
    assert.throws(() => checkRuns(1, rounds, withoutDeletions));
  });

  test('return no value from a part row that is older than the index', () => {
    const rows: Rows = new Map();
    const write = (value: string, time: number) => {
      const [collection, head] = [open(rows), versionsOfRow(rows.get(rowKey))];
      collection.kindNew = KIND_HASH;
      for (let at = 0; at < nameCount; at++) collection.set(`n${at}`, bytesOf(value));
      const event = { time, logical: 0, actor: 1, counter: time };
      return { collection, changed: collection.rowsOfChange(rowKey, head, head, event) };
    };
    for (const [key, row] of write('old', 1).changed) rows.set(key, row);
    const { collection, changed } = write('new', 2);
    assert.throws(() => collection.get('n7'), /no longer on this node/);
    for (const [key, row] of changed) rows.set(key, row);
    assert.equal(byteString(collection.get('n7')!.value), 'new');
  });

  test('detect that the written row contains values of other writers that they have not seen', () => {
    const write = (
      collection: Collection,
      name: string,
      actor: number,
      held: Row | undefined,
      seen = held,
    ): Row => {
      collection.kindNew = KIND_SET;
      collection.set(name, new Uint8Array(0));
      const event = { time: actor, logical: 0, actor, counter: actor };
      const rows = collection.rowsOfChange(rowKey, versionsOfRow(seen), versionsOfRow(held), event);
      return rows.get(rowKey)!;
    };
    const read = (row?: Row): Collection => new Collection(versionsOfRow(row), ALL_VISIBLE);
    const own = write(read(), 'own', 1, undefined);
    const held = mergeRows(rowKey, own, write(read(), 'unseen', 2, undefined));
    const collection = read(own);
    const written = write(collection, 'next', 3, held, own);
    assert.deepEqual(read(written).names(), ['next', 'own', 'unseen']);
    assert.deepEqual([collection.names(), collection.isBehind], [['next', 'own'], true]);
    const after = read(written);
    write(after, 'last', 4, written);
    assert.equal(after.isBehind, false);
  });
});

describe('a queue that spans several rows', () => {
  test('does not gain rows when it is repeatedly filled and emptied', () => {
    const rows: Rows = new Map();
    const collection = new Collection(versionsOfRow(undefined), ALL_VISIBLE);
    collection.maySplit = true;
    collection.kindNew = KIND_HASH;
    let time = 0;
    const write = (): void => {
      time++;
      const head = versionsOfRow(rows.get(rowKey));
      const event: WriteEvent = { time, logical: 0, actor: 1, counter: time };
      for (const [key, row] of collection.rowsOfChange(rowKey, head, head, event)) rows.set(key, row);
      collection.readParts((element) => rows.get(rowKey + element));
    };
    const nameOf = (position: number): string => String(position).padStart(8, '0');
    let [first, end] = [0, 0];
    const counts: number[] = [];
    for (let round = 0; round < 24; round++) {
      while (end - first < 600) {
        collection.set(nameOf(end++), new Uint8Array(60));
        write();
      }
      while (end - first > 100) {
        collection.delete(nameOf(first++));
        write();
      }
      counts.push(rows.size);
    }
    // In the first round, the head row holds some of the values. Later, the two ends of the queue fall on varying places in their parts.
    assert.ok(counts.at(-1)! <= Math.max(...counts.slice(1, 4)), `rows: ${counts.join(' ')}`);
  });
});
