/** The ring table: lookups, fallback nodes, equality, validation and movement. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { place } from '../../../src/ring/placement.ts';
import { SLOT_COUNT } from '../../../src/ring/slots.ts';
import { type RingMember, Table, type TableContent } from '../../../src/ring/table.ts';
import { movementOf, partitionsOf } from '../../support/ring-balance.ts';

function members(count: number): RingMember[] {
  return Array.from({ length: count }, (_, n) => ({ id: `n${n}`, weight: 1, zone: 'z' }));
}

test('the first table of three nodes with N=3 has every node in every list, and balanced primaries', () => {
  const table = place(undefined, members(3));
  assert.equal(table.epoch, 1);
  assert.equal(table.partitionCount, 1024);
  assert.equal(table.slotsPerPartition, 16);
  for (let slot = 0; slot < SLOT_COUNT; slot++) {
    assert.deepEqual([...table.preferenceList(slot)].sort(), ['n0', 'n1', 'n2']);
  }
  assert.deepEqual(table.primaryCounts().sort(), [341, 341, 342]);
});

test('all slots of a partition share one frozen list, and the owner comes first', () => {
  const table = place(undefined, members(5));
  for (let partition = 0; partition < table.partitionCount; partition++) {
    const first = table.firstSlotOf(partition);
    const list = table.preferenceList(first);
    assert.ok(Object.isFrozen(list));
    for (let slot = first; slot < first + table.slotsPerPartition; slot++) {
      assert.equal(table.partitionOfSlot(slot), partition);
      assert.equal(table.preferenceList(slot), list);
    }
    assert.equal(list[0], table.members[table.owners[partition]!]!.id);
    assert.equal(table.isReplica(first, list[1]!), true);
  }
});

test('the fallback nodes of a slot are all non-replicas, in ring order', () => {
  const table = place(undefined, members(6));
  for (let partition = 0; partition < table.partitionCount; partition++) {
    const slot = table.firstSlotOf(partition);
    const fallbacks = table.fallbacks(slot);
    assert.equal(table.fallbacks(slot), fallbacks);
    assert.equal(new Set([...table.preferenceList(slot), ...fallbacks]).size, 6);
    const walk: string[] = [];
    for (let step = 1; walk.length < fallbacks.length; step++) {
      const id = table.members[table.owners[(partition + step) % table.partitionCount]!]!.id;
      if (!walk.includes(id) && !table.isReplica(slot, id)) walk.push(id);
    }
    assert.deepEqual(fallbacks, walk);
  }
});

test('with fewer members than N, every member is in every list', () => {
  const table = place(undefined, members(2), { replicaCount: 3 });
  assert.equal(table.replicaCount, 3);
  assert.equal(table.listLength, 2);
  assert.deepEqual(table.replicaCounts(), [1024, 1024]);
  assert.equal(place(table, members(3)).listLength, 3);
});

test('sharesOf agrees with the preference lists, and caches its result', () => {
  const table = place(undefined, members(5), { partitionCount: 64 });
  for (const { id } of table.members) {
    const lists = partitionsOf(table, id).map((partition) => table.preferenceListOfPartition(partition));
    const primaries = lists.filter(([first]) => first === id).length;
    assert.deepEqual(table.sharesOf(id), { primaries, replicas: lists.length });
    assert.equal(table.sharesOf(id), table.sharesOf(id));
  }
  assert.deepEqual(table.sharesOf('stranger'), { primaries: 0, replicas: 0 });
});

/** Returns the content of `table` with `changes` applied. */
function content(table: Table, changes: Partial<TableContent> = {}): TableContent {
  const { epoch, partitionCount, replicaCount } = table;
  const lists = Uint16Array.from(
    Array.from({ length: partitionCount }, (_, partition) => [...table.replicaIndices(partition)]).flat(),
  );
  return { epoch, partitionCount, replicaCount, members: table.members, lists, ...changes };
}

test('equality and hash depend on the epoch, the weights and the lists', () => {
  const table = place(undefined, members(4), { partitionCount: 16 });
  const same = content(table);
  assert.ok(new Table(same).equals(table));
  const swapped = same.lists.slice();
  [swapped[9], swapped[10]] = [swapped[10]!, swapped[9]!];
  const others: TableContent[] = [
    { ...same, epoch: 2 },
    { ...same, members: same.members.map((member, n) => (n === 0 ? { ...member, weight: 2 } : member)) },
    { ...same, lists: swapped },
  ];
  for (const other of others) {
    assert.equal(new Table(other).equals(table), false);
    assert.notEqual(new Table(other).hash, table.hash);
  }
});

test('invalid table content is rejected with the reason', () => {
  const table = place(undefined, members(4), { partitionCount: 4 });
  const { members: four, lists } = content(table);
  const first = (...list: number[]): Uint16Array => Uint16Array.from([...list, ...lists.subarray(3)]);
  const cases: readonly (readonly [Partial<TableContent>, RegExp])[] = [
    [{ epoch: 0 }, /epoch/],
    [{ partitionCount: 3 }, /power of two/],
    [{ partitionCount: 2 ** 40 }, /power of two/],
    [{ partitionCount: Number.NaN }, /power of two/],
    [{ replicaCount: 1e9 }, /replicaCount/],
    [{ members: [] }, /members/],
    [{ members: four.toReversed() }, /sorted/],
    [{ members: four.map(() => four[0]!) }, /duplicate/],
    [{ members: four.map((member) => ({ ...member, weight: 0 })) }, /weight/],
    [{ lists: lists.slice(3) }, /wrong length/],
    [{ lists: first(0, 1, 4) }, /names no member/],
    [{ lists: first(0, 0, 1) }, /twice/],
  ];
  for (const [changes, message] of cases) {
    assert.throws(() => new Table(content(table, changes)), { name: 'CodedError', code: 'invalid', message });
  }
});

test('placement rejects invalid members, partition counts and replica counts', () => {
  const invalid = { name: 'CodedError', code: 'invalid' };
  assert.throws(() => place(undefined, []), invalid);
  assert.throws(() => place(undefined, [...members(2), ...members(1)]), invalid);
  assert.throws(() => place(undefined, [{ id: 'a', weight: Number.POSITIVE_INFINITY, zone: '' }]), invalid);
  assert.throws(() => place(undefined, members(3), { partitionCount: 1000 }), invalid);
  assert.throws(() => place(undefined, members(3), { replicaCount: 0 }), invalid);
  const table = place(undefined, members(3));
  assert.throws(() => place(table, members(3), { partitionCount: 512 }), invalid);
});

test('a join moves only the share of the new member', () => {
  const before = place(undefined, members(3), { partitionCount: 8, replicaCount: 2 });
  const after = place(before, members(4));
  const { replicasMoved, primariesMoved } = movementOf(before, after);
  assert.deepEqual([replicasMoved, primariesMoved, partitionsOf(after, 'n3').length], [4, 2, 4]);
});

test('placing the same members again moves nothing', () => {
  const table = place(undefined, members(10));
  const again = place(table, members(10));
  assert.equal(again.epoch, 2);
  for (let partition = 0; partition < table.partitionCount; partition++)
    assert.deepEqual(again.preferenceListOfPartition(partition), table.preferenceListOfPartition(partition));
});
