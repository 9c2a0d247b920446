/** Properties of placement tables with random sizes, weights, zones and membership changes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { copiesOf } from '../../src/http/api/topology-plan.ts';
import { oldPlacement } from '../../src/migrate/old-placement.ts';
import { machineCountOf, machineOf, memberIdOf, onePerMachine } from '../../src/ring/machines.ts';
import { isCompact, place } from '../../src/ring/placement.ts';
import type { RingMember, Table } from '../../src/ring/table.ts';
import { fairSharesOf, movementOf, partitionsOf } from '../support/ring-balance.ts';

const machineArbitrary = fc.record({
  id: fc.string({ minLength: 1, maxLength: 12 }).map(machineOf).filter(Boolean),
  processes: fc.constantFrom(1, 1, 1, 2, 4),
  weight: fc.constantFrom(1, 2, 4),
  zone: fc.constantFrom('a', 'b', 'c', 'd', 'e'),
});

const membersArbitrary = fc
  .uniqueArray(machineArbitrary, { selector: ({ id }) => id, minLength: 1, maxLength: 20, size: 'max' })
  .map((machines) =>
    machines.flatMap(({ id, processes, ...rest }) =>
      Array.from({ length: processes }, (_, at): RingMember => ({ id: memberIdOf(id, at + 1), ...rest })),
    ),
  );

const optionsArbitrary = fc.record({
  partitionCount: fc.constantFrom(1, 4, 32, 256, 256),
  replicaCount: fc.oneof(fc.integer({ min: 1, max: 5 }), fc.integer({ min: 1, max: 15 })),
});

/** The members before and after a change in which some leave and some join. */
const changeArbitrary = fc
  .tuple(membersArbitrary, membersArbitrary, fc.integer({ min: 0, max: 24 }))
  .map(([now, others, gone]) => {
    const staying = now.slice(Math.min(gone, now.length - 1));
    const known = new Set(now.map(({ id }) => machineOf(id)));
    return {
      now,
      next: [...staying, ...others.filter((member) => !known.has(machineOf(member.id))).slice(0, 3)],
    };
  });

function assertLists(table: Table): void {
  const zoneOf = new Map(table.members.map((member) => [member.id, member.zone]));
  const zoneCount = new Set(zoneOf.values()).size;
  for (let partition = 0; partition < table.partitionCount; partition++) {
    const list = table.preferenceListOfPartition(partition);
    assert.equal(list.length, Math.min(table.replicaCount, machineCountOf(table.members)));
    assert.equal(new Set(list.map(machineOf)).size, list.length);
    const zones = new Set(list.map((id) => zoneOf.get(id)));
    assert.equal(zones.size, Math.min(zoneCount, list.length));
  }
}

/** The bound holds for any mix of weights, zones and machines. test/unit/ring/placement.test.ts has those of regular clusters. */
function assertEven(table: Table): void {
  const counts = table.replicaCounts();
  for (const [at, share] of fairSharesOf(table).replicas.entries())
    assert.ok(counts[at]! <= 1.5 * share + 3, `${counts[at]} replicas for a share of ${share}`);
}

function assertProportional(table: Table): void {
  const shares = fairSharesOf(table);
  const counts = { replicas: table.replicaCounts(), primaries: table.primaryCounts() };
  for (const kind of ['replicas', 'primaries'] as const) {
    for (const [at, share] of shares[kind].entries()) {
      const count = counts[kind][at]!;
      assert.ok(Math.abs(count - share) <= 0.05 * share + 1, `${count} ${kind} for a share of ${share}`);
    }
  }
}

test('a new table is compact and balanced, and its lists span distinct machines and as many zones as possible', async () => {
  await fc.assert(
    fc.property(membersArbitrary, optionsArbitrary, (members, options) => {
      const table = place(undefined, members, options);
      assert.ok(isCompact(table));
      assertLists(table);
      assertEven(table);
    }),
    { numRuns: 100 },
  );
});

test('a table stays compact, balanced and spread after any change, and does not depend on the order of members', async () => {
  await fc.assert(
    fc.property(changeArbitrary, optionsArbitrary, ({ now, next }, options) => {
      const before = place(undefined, now, options);
      assert.ok(before.equals(place(undefined, now.toReversed(), options)));
      const after = place(before, next);
      assert.ok(isCompact(after));
      assertLists(after);
      assertEven(after);
      assert.ok(after.equals(place(before, next.toReversed())));
    }),
    { numRuns: 100 },
  );
});

test('replicas and primaries follow the weights through joins, removals and weight changes, and little data moves', async () => {
  const member = fc.record({
    weight: fc.constantFrom(0.25, 0.5, 1, 1, 2, 4),
    zone: fc.constantFrom(...'abcd'),
  });
  const step = fc.record({ kind: fc.constantFrom('join', 'remove', 'weight'), at: fc.nat(), member });
  const moves = { made: 0, least: 0 };
  await fc.assert(
    fc.property(
      fc.array(member, { minLength: 3, maxLength: 12 }),
      fc.array(step, { minLength: 4, maxLength: 4 }),
      fc.boolean(),
      (first, steps, hasZones) => {
        const named = ({ weight, zone }: Omit<RingMember, 'id'>, id: string): RingMember => ({
          id,
          weight,
          zone: hasZones ? zone : 'a',
        });
        let members = first.map((each, at) => named(each, `first ${at}`));
        // As a new cluster does after its founding.
        let table = place(place(undefined, members), members, { style: 'compact' });
        assertProportional(table);
        for (const [number, { kind, at, member }] of steps.entries()) {
          const index = at % members.length;
          if (kind === 'weight') members = members.with(index, { ...members[index]!, weight: member.weight });
          else if (kind === 'remove' && members.length > 1) members = members.toSpliced(index, 1);
          else members = [...members, named(member, `joined ${number}`)];
          const next = place(table, members);
          assertProportional(next);
          assertLists(next);
          assert.ok(isCompact(next));
          const { replicasMoved, replicasMovedMin } = movementOf(table, next);
          moves.made += replicasMoved;
          moves.least += replicasMovedMin;
          table = next;
        }
      },
    ),
    { numRuns: 40 },
  );
  assert.ok(moves.made < 1.5 * moves.least, JSON.stringify(moves));
});

test('a released table remains valid and even after any change, and can then be converted', async () => {
  await fc.assert(
    fc.property(changeArbitrary, optionsArbitrary, ({ now, next }, options) => {
      const released = place(undefined, onePerMachine(now), { ...options, style: oldPlacement });
      const changed = place(released, next);
      const converted = place(changed, next, { style: 'compact' });
      assert.ok(isCompact(converted));
      for (const table of [changed, converted]) {
        assertLists(table);
        assertEven(table);
      }
    }),
    { numRuns: 40 },
  );
});

test('a plan counts the partitions that each member gains', async () => {
  await fc.assert(
    fc.property(changeArbitrary, ({ now, next }) => {
      const before = place(undefined, now, { partitionCount: 64 });
      const after = place(before, next);
      const copies = copiesOf(before, after);
      for (const { id } of [...now, ...next]) {
        const gained = new Set(partitionsOf(after, id)).difference(new Set(partitionsOf(before, id)));
        assert.equal(copies.get(id) ?? 0, gained.size);
      }
    }),
    { numRuns: 60 },
  );
});
