/**
 * Prints the figures of placement (`npm run ring:table`) as mean (worst). Each cluster grows one join at a time from 3 to 30
 * members and from 97 to 100, and shrinks again in a scattered order. Tables of fewer than six members are not counted.
 */

import { machineOf, memberIdOf } from '../src/ring/machines.ts';
import { place, setCountOf } from '../src/ring/placement.ts';
import type { RingMember, Table } from '../src/ring/table.ts';
import { balanceOf, movementOf } from '../test/support/ring-balance.ts';

const clusters: Readonly<Record<string, (at: number) => RingMember>> = {
  'no zones': (at) => ({ id: `n${at}`, weight: 1, zone: 'z' }),
  '3 zones': (at) => ({ id: `n${at}`, weight: 1, zone: `z${at % 3}` }),
  '5 zones, weights 1, 2, 4': (at) => ({ id: `n${at}`, weight: [1, 2, 1, 4][at % 4]!, zone: `z${at % 5}` }),
  '4 processes per machine': (at) => {
    const [machine, process] = at < 12 ? [at % 3, Math.floor(at / 3)] : [at >> 2, at % 4];
    return { id: memberIdOf(`m${machine}`, process + 1), weight: 1, zone: 'z' };
  },
};

/** Operators shrink the largest zone or machine, so that enough failure domains remain. */
function leaverOf(members: readonly RingMember[]): RingMember {
  const domains = [...Map.groupBy(members, ({ id, zone }) => (zone === 'z' ? machineOf(id) : zone)).values()];
  const largest = Math.max(...domains.map(({ length }) => length));
  const candidates = domains.filter(({ length }) => length === largest).flat();
  return candidates[((members.length * 7919 + 13) % 101) % candidates.length]!;
}

function* changesOf(
  memberOf: (at: number) => RingMember,
  least: number,
  most: number,
): Generator<[Table, Table]> {
  let table = place(
    undefined,
    Array.from({ length: least }, (_, at) => memberOf(at)),
  );
  for (let step = 0; step < 2 * (most - least); step++) {
    const { members } = table;
    const leaver = step < most - least ? undefined : leaverOf(members);
    const next = place(
      table,
      leaver ? members.filter((each) => each !== leaver) : [...members, memberOf(least + step)],
    );
    if (next.members.length >= 6) yield [table, next];
    table = next;
  }
}

function meanAndWorst(values: readonly number[]): string {
  const mean = values.reduce((sum, value) => sum + value) / values.length;
  return `${mean.toFixed(2)} (${Math.max(...values).toFixed(2)})`;
}

console.log(
  '| Cluster | Sets per member | Replicas held | Primaries held | Moved by a join | By a decommission |',
);
console.log('|---|--:|--:|--:|--:|--:|');
for (const [name, memberOf] of Object.entries(clusters)) {
  const changes = [...changesOf(memberOf, 3, 30), ...changesOf(memberOf, 97, 100)].map(([before, after]) => {
    const { replicasMoved, replicasMovedMin } = movementOf(before, after);
    return {
      ...balanceOf(after),
      sets: setCountOf(after) / after.members.length,
      moved: replicasMoved / replicasMovedMin,
      isJoin: after.members.length > before.members.length,
    };
  });
  const columns = [
    changes.map(({ sets }) => sets),
    changes.map(({ replicas }) => replicas.ratioMax),
    changes.map(({ primaries }) => primaries.ratioMax),
    changes.filter(({ isJoin }) => isJoin).map(({ moved }) => moved),
    changes.filter(({ isJoin }) => !isJoin).map(({ moved }) => moved),
  ];
  console.log(`| ${[name, ...columns.map(meanAndWorst)].join(' | ')} |`);
}

const conversions = [5, 12, 30, 100].map((size) => {
  const members = Array.from({ length: size }, (_, at) => clusters['no zones']!(at));
  const released = place(undefined, members, { style: 'released' });
  const { replicasMoved } = movementOf(released, place(released, members, { style: 'compact' }));
  const percent = Math.round((100 * replicasMoved) / (released.partitionCount * released.listLength));
  return `${size} members, ${setCountOf(released)} sets: ${percent} %`;
});
console.log(`\nReplicas that converting a released table moves. ${conversions.join('; ')}.`);
