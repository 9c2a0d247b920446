/**
 * Topologies under random histories of changes. Every epoch satisfies the invariants, survives encoding, and damaged
 * bytes decode to a valid topology or throw a coded error.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { CodedError } from '../../src/base/errors.ts';
import type { Table } from '../../src/ring/table.ts';
import {
  advanceEpoch,
  applyRequest,
  cancelChange,
  removeDepartedReplicas,
} from '../../src/topology/changes.ts';
import { checkTopology } from '../../src/topology/checks.ts';
import { decodeTopology, encodeTopology } from '../../src/topology/codec.ts';
import type { TopologyRequest } from '../../src/topology/request.ts';
import type { Topology } from '../../src/topology/topology.ts';
import { balanceOf, movementOf } from '../support/ring-balance.ts';
import { beginCopy, bootstrapTopology, memberOf } from '../support/topologies.ts';

/** A random membership request, or one step of the change in progress. */
interface Event {
  readonly kind: 'join' | 'leave' | 'remove' | 'replace' | 'weight' | 'cancel' | 'force' | 'step';
  readonly pick: number;
  readonly weight: number;
}

const zones = ['a', 'b', 'c', 'd'];

const eventArbitrary: fc.Arbitrary<Event> = fc.record({
  kind: fc.constantFrom(
    'join' as const,
    'leave' as const,
    'remove' as const,
    'replace' as const,
    'weight' as const,
    'cancel' as const,
    'force' as const,
    'step' as const,
    'step' as const,
    'step' as const,
    'step' as const,
  ),
  pick: fc.nat(),
  weight: fc.constantFrom(1, 1, 2, 0.5),
});

const historyArbitrary = fc.record({
  size: fc.integer({ min: 1, max: 9 }),
  zoneCount: fc.integer({ min: 1, max: 4 }),
  replicaCount: fc.integer({ min: 1, max: 4 }),
  events: fc.array(eventArbitrary, { maxLength: 25 }),
});

function requestOf({ kind, pick, weight }: Event, topology: Topology, next: number): TopologyRequest {
  const { members } = topology;
  const { id } = members[pick % members.length]!;
  const member = memberOf(next, zones[pick % zones.length]!, weight);
  switch (kind) {
    case 'join':
      return { kind: 'join', member };
    case 'replace':
      return { kind: 'replace', id, member };
    case 'weight':
      return { kind: 'weight', id, weight };
    case 'remove':
      return { kind: 'remove', ids: [id] };
    case 'force':
      return { kind: 'force', gone: members.slice(0, pick % (members.length + 1)).map((one) => one.id) };
    case 'leave':
      return { kind: 'leave', id };
    default:
      return { kind: 'cancel' };
  }
}

/** Returns all epochs of a history, each with its predecessor. */
function epochsOf(
  history: typeof historyArbitrary extends fc.Arbitrary<infer T> ? T : never,
): [Topology, Topology][] {
  const { size, zoneCount, replicaCount, events } = history;
  const bootstrapMembers = Array.from({ length: size }, (_, at) => memberOf(at + 1, zones[at % zoneCount]!));
  let topology = bootstrapTopology(bootstrapMembers, 64, replicaCount);
  const epochs: [Topology, Topology][] = [[topology, topology]];
  let next = size + 1;
  for (const event of events) {
    let after: Topology | undefined;
    if (event.kind === 'step') {
      after =
        topology.phase === 'steady'
          ? removeDepartedReplicas(topology, event.pick, 0)
          : advanceEpoch(topology);
    } else {
      try {
        after = applyRequest(topology, requestOf(event, topology, next++), event.pick, 5).topology;
      } catch (error) {
        // An impossible request is rejected with a coded error, and changes nothing.
        assert.ok(error instanceof CodedError && error.outcome === 'fail');
        assert.ok(error.code === 'invalid' || error.code === 'unavailable');
      }
    }
    if (after === undefined || after === topology) continue;
    epochs.push([topology, after]);
    topology = after;
  }
  return epochs;
}

/** Asserts that each partition has N distinct replicas, in as many zones as possible. */
function assertLists(table: Table): void {
  const zoneOf = new Map(table.members.map((member) => [member.id, member.zone]));
  const zoneCount = new Set(zoneOf.values()).size;
  for (let partition = 0; partition < table.partitionCount; partition++) {
    const list = table.preferenceListOfPartition(partition);
    assert.equal(new Set(list).size, Math.min(table.replicaCount, table.members.length));
    assert.equal(new Set(list.map((id) => zoneOf.get(id))).size, Math.min(zoneCount, list.length));
  }
}

function assertHeld(before: Topology, now: Topology): void {
  for (let partition = 0; partition < now.partitionCount; partition++) {
    const isHeld = (table: Table, members: Topology): boolean =>
      table.preferenceListOfPartition(partition).some((id) => members.has(id));
    // A new replica holds a partition only once the copying is done.
    const isCopied = before.phase === 'switch' && isHeld(before.next, before);
    if (isCopied || isHeld(before.old ?? before.read, before)) {
      assert.ok(isHeld(now.read, now), `partition ${partition}`);
    }
  }
}

test('every epoch of any history is valid, and is a valid successor of the previous one', async () => {
  let longest = 0;
  await fc.assert(
    fc.property(historyArbitrary, (history) => {
      const epochs = epochsOf(history);
      longest = Math.max(longest, epochs.length);
      for (const [before, now] of epochs) {
        checkTopology(now);
        assertLists(now.next);
        const steps = now.epoch - before.epoch;
        assert.ok(now === before || steps === 1 || steps === 1000);
        // The table for reads changes only between the phases of a change.
        const isPhaseChange =
          before.other !== undefined && now.other !== undefined && before.phase !== now.phase;
        if (!isPhaseChange) assert.equal(now.read, before.read);
        // A partition that a previous member still holds is never assigned only to departed members.
        if (now.phase === 'steady' && now !== before) assertHeld(before, now);
        // The old replicas remain responsible for the data until the new ones have it.
        if (now.phase === 'copy') assert.equal(now.old, before.old ?? before.read);
        // A node is assigned partitions only if it was already a member in the previous epoch.
        for (const { id } of now.other?.members ?? []) {
          if (now.has(id)) assert.ok(before.has(id), `${id} is assigned partitions before it is enrolled`);
        }
        for (const { id } of before.members) {
          const isDone = now.phase === 'steady';
          assert.ok(now.has(id) || now.change!.gone.includes(id) || isDone, `${id} vanished`);
        }
      }
    }),
    { numRuns: 150 },
  );
  assert.ok(longest > 6, `the longest history has ${longest} epochs`);
});

test('cancelling a change restores the table and the members', async () => {
  let cancellations = 0;
  await fc.assert(
    fc.property(historyArbitrary, (history) => {
      for (const [before, now] of epochsOf(history)) {
        if (before.phase !== 'steady' || now.phase === 'steady' || now.epoch !== before.epoch + 1) continue;
        cancellations++;
        if (now.phase === 'enrol') {
          assert.deepEqual(cancelChange(advanceEpoch(now)).topology.members, before.members);
        }
        const back = cancelChange(now).topology;
        assert.equal(back.read, before.read);
        assert.deepEqual(back.members, before.members);
        assert.deepEqual(back.departedReplicas, before.departedReplicas);
      }
    }),
    { numRuns: 100 },
  );
  assert.ok(cancellations > 40, `${cancellations} cancellations`);
});

test('with equal weights and one zone a change stays balanced, and moves a bounded multiple of the minimum', async () => {
  const kinds = fc.array(fc.tuple(fc.constantFrom('join', 'leave', 'remove', 'replace'), fc.nat()), {
    minLength: 1,
    maxLength: 6,
  });
  await fc.assert(
    fc.property(fc.integer({ min: 4, max: 20 }), kinds, (size, steps) => {
      let topology = bootstrapTopology(
        Array.from({ length: size }, (_, at) => memberOf(at + 1)),
        1024,
      );
      let next = size + 1;
      for (const [drawn, pick] of steps) {
        const kind = topology.members.length < 5 && drawn !== 'replace' ? 'join' : drawn;
        const event = { kind, pick, weight: 1 } as Event;
        const request = requestOf(event, topology, next++);
        const even = 'member' in request ? { ...request, member: { ...request.member, zone: 'z' } } : request;
        const copy = beginCopy(topology, even);
        const { replicasMoved, replicasMovedMin } = movementOf(copy.read, copy.next);
        assert.ok(replicasMoved <= 2.5 * replicasMovedMin, `${kind}: ${replicasMoved}, ${replicasMovedMin}`);
        const { primaries, replicas } = balanceOf(copy.next);
        assert.ok(primaries.ratioMax <= 1.15 && replicas.ratioMax <= 1.1);
        topology = advanceEpoch(advanceEpoch(copy));
      }
    }),
    { numRuns: 25 },
  );
});

test('a topology survives encoding and decoding', async () => {
  await fc.assert(
    fc.property(historyArbitrary, (history) => {
      for (const [, topology] of epochsOf(history)) {
        const bytes = encodeTopology(topology);
        const back = decodeTopology(bytes);
        assert.deepEqual(encodeTopology(back), bytes);
        assert.ok(back.read.equals(topology.read));
        assert.equal(back.other === undefined, topology.other === undefined);
        if (back.other !== undefined) assert.ok(back.other.equals(topology.other!));
        const { epoch, phase, members, change, lost } = back;
        assert.deepEqual(
          { epoch, phase, members, change, lost },
          {
            epoch: topology.epoch,
            phase: topology.phase,
            members: topology.members,
            change: topology.change,
            lost: topology.lost,
          },
        );
      }
    }),
    { numRuns: 60 },
  );
});

test('damaged or random bytes decode to a valid topology, or throw a coded error', async () => {
  const decode = (bytes: Uint8Array): boolean => {
    try {
      checkTopology(decodeTopology(bytes));
      return true;
    } catch (error) {
      assert.ok(error instanceof CodedError && (error.code === 'protocol' || error.code === 'invalid'));
      return false;
    }
  };
  const damage = fc.record({
    at: fc.nat(),
    flip: fc.integer({ min: 1, max: 255 }),
    isTruncated: fc.boolean(),
  });
  let refused = 0;
  await fc.assert(
    fc.property(historyArbitrary, fc.array(damage, { minLength: 20, maxLength: 20 }), (history, damages) => {
      const bytes = encodeTopology(epochsOf(history).at(-1)![1]);
      for (const { at, flip, isTruncated } of damages) {
        const damaged = isTruncated ? bytes.slice(0, at % bytes.length) : bytes.slice();
        // Most bytes are preference lists, so half of the flips target the header.
        if (!isTruncated) damaged[(at % 2 === 0 ? at : at % 200) % damaged.length]! ^= flip;
        if (!decode(damaged)) refused++;
      }
      decode(Uint8Array.of(...bytes, 0));
    }),
    { numRuns: 60 },
  );
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => void decode(Uint8Array.of(1, ...bytes))),
  );
  assert.ok(refused > 200, `${refused} refused`);
});
