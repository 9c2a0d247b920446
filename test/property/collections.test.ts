/**
 * Collections against a model of an observed-remove set. Replicas change their own copy, and exchange rows in any
 * order, late or twice. They must converge, and always match the model, in which each write records the writes that it
 * had seen. A faulty merge shows that the test can fail.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import type { WriteEvent } from '../../src/causality/version-set.ts';
import { Collection } from '../../src/rows/collection.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import { KIND_HASH } from '../../src/rows/names.ts';
import type { Row } from '../../src/rows/row.ts';
import { versionsOfRow } from '../../src/rows/siblings.ts';
import { ALL_VISIBLE, Visibility } from '../../src/rows/visibility.ts';

const rowKey = rowKeyOf('h');
const replicaCount = 3;
const names = ['', 'a', 'b', 'c', 't'];

type Merge = (a: Row, b: Row) => Row;

interface Step {
  readonly kind: 'set' | 'delete' | 'clear' | 'several' | 'sync' | 'late';
  readonly at: number;
  readonly other: number;
  readonly name: number;
}

const steps = fc.array(
  fc.record<Step>({
    kind: fc.constantFrom('set', 'set', 'several', 'delete', 'clear', 'sync', 'sync', 'late'),
    at: fc.nat(replicaCount - 1),
    other: fc.nat(replicaCount - 1),
    name: fc.nat(names.length - 1),
  }),
  { minLength: 5, maxLength: 40 },
);

/** A write in the model: the value that it gave a name, and the writes of that name that it had seen. */
interface Written {
  readonly name: string;
  readonly value: string | undefined;
  readonly time: number;
  readonly over: ReadonlySet<Written>;
}

interface Replica {
  row: Row | undefined;
  /** Every write that the replica has received. */
  known: Set<Written>;
}

function expectedFields(known: ReadonlySet<Written>): Record<string, string> {
  const live = [...known].filter(
    (one) => one.value !== undefined && ![...known].some(({ over }) => over.has(one)),
  );
  const newest = new Map<string, Written>();
  for (const one of live) if ((newest.get(one.name)?.time ?? 0) < one.time) newest.set(one.name, one);
  return Object.fromEntries([...newest].sort().map(([name, { value }]) => [name, value!]));
}

function fieldsOf(row: Row | undefined): Record<string, string> {
  const hash = new Collection(versionsOfRow(row), ALL_VISIBLE);
  return Object.fromEntries(hash.names().map((name) => [name, byteString(hash.get(name)!.value)]));
}

function checkHistory(history: readonly Step[], merge: Merge): void {
  let time = 0;
  const replicas: Replica[] = Array.from({ length: replicaCount }, () => ({
    row: undefined,
    known: new Set(),
  }));
  const sent: Replica[] = [];
  const change = (
    replica: Replica,
    actor: number,
    changes: ReadonlyMap<string, string | undefined>,
  ): void => {
    time++;
    const event: WriteEvent = { time, logical: 0, actor: actor + 1, counter: time };
    const versions = versionsOfRow(replica.row);
    const hash = new Collection(versions, ALL_VISIBLE);
    hash.kindNew = KIND_HASH;
    const before = [...replica.known];
    for (const [name, value] of changes) {
      if (value === undefined && !hash.delete(name)) continue;
      if (value !== undefined) hash.set(name, bytesOf(value));
      replica.known.add({ name, value, time, over: new Set(before.filter((one) => one.name === name)) });
    }
    if (hash.changes > 0) replica.row = hash.rowsOfChange(rowKey, versions, versions, event).get(rowKey);
    sent.push({ row: replica.row, known: new Set(replica.known) });
  };
  const receive = (replica: Replica, from: Replica): void => {
    if (from.row !== undefined)
      replica.row = replica.row === undefined ? from.row : merge(replica.row, from.row);
    for (const one of from.known) replica.known.add(one);
  };
  for (const { kind, at, other, name } of history) {
    const replica = replicas[at]!;
    const one = names[name]!;
    if (kind === 'set') change(replica, at, new Map([[one, `${time}`]]));
    else if (kind === 'several') change(replica, at, new Map(names.map((each) => [each, `${time}${each}`])));
    else if (kind === 'delete') change(replica, at, new Map([[one, undefined]]));
    else if (kind === 'clear') change(replica, at, new Map(names.map((each) => [each, undefined])));
    else if (kind === 'sync') receive(replica, replicas[other]!);
    else if (sent.length > 0) receive(replica, sent[(name * 7 + other) % sent.length]!);
    assert.deepEqual(fieldsOf(replica.row), expectedFields(replica.known));
  }
  for (const from of replicas) for (const to of replicas) receive(to, from);
  for (const from of replicas) for (const to of replicas) receive(to, from);
  for (const { row } of replicas) assert.deepEqual(row, replicas[0]!.row);
}

describe('collections', () => {
  test('merge as observed-remove sets do', async () => {
    await fc.assert(
      fc.property(steps, (history) => checkHistory(history, (a, b) => mergeRows(rowKey, a, b))),
      { numRuns: 400 },
    );
  });

  test('do not resurrect elements that another replica added before the collection expired', () => {
    let counter = 0;
    const change = (
      row: Row | undefined,
      time: number,
      actor: number,
      act: (hash: Collection) => void,
    ): Row => {
      const versions = versionsOfRow(row);
      const hash = new Collection(versions, new Visibility(time));
      hash.kindNew = KIND_HASH;
      act(hash);
      const event = { time, logical: 0, actor, counter: ++counter };
      return hash.rowsOfChange(rowKey, versions, versions, event).get(rowKey)!;
    };
    const set = (name: string) => (hash: Collection) => hash.set(name, bytesOf('1'));
    const created = change(undefined, 10, 1, (hash) => {
      set('a')(hash);
      hash.expireAt = 50;
    });
    const other = change(created, 20, 2, set('b'));
    const recreated = change(created, 60, 1, set('c'));
    const names = (row: Row, time: number) =>
      new Collection(versionsOfRow(row), new Visibility(time)).names().join('');
    assert.equal(names(mergeRows(rowKey, created, other), 40), 'ab');
    assert.equal(names(mergeRows(rowKey, recreated, other), 60), 'c');
    const extended = change(recreated, 70, 1, (hash) => {
      hash.expireAt = 100;
    });
    assert.equal(names(mergeRows(rowKey, extended, other), 70), 'c');
    const deleted = change(recreated, 70, 1, (hash) => hash.clear());
    assert.equal(names(mergeRows(rowKey, deleted, other), 70), '');
  });

  test('fail the model check with a merge that keeps only the later row', async () => {
    const wrong: Merge = (a, b) => (a[7]! >= b[7]! ? a : b);
    await assert.rejects(
      fc.assert(
        fc.property(steps, (history) => checkHistory(history, wrong)),
        { numRuns: 400 },
      ),
      /Property failed/,
    );
  });
});
