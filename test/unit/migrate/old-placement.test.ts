/**
 * Clusters of earlier releases derive their first table from the configuration at each start. The code of release 0.3.0
 * computed these hashes. If one differs, such a cluster looks for its keys on the wrong nodes, so change the code.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { oldPlacement } from '../../../src/migrate/old-placement.ts';
import { place } from '../../../src/ring/placement.ts';
import type { RingMember } from '../../../src/ring/table.ts';

const pinned: readonly (readonly [
  size: number,
  weights: number[],
  zones: number,
  n: number,
  partitions: number,
  hash: number,
])[] = [
  [1, [1], 1, 3, 1024, 1101390125],
  [3, [1], 1, 3, 1024, 1796552201],
  [3, [1, 2, 4], 3, 3, 1024, 827077841],
  [3, [1], 1, 2, 1024, 1521964377],
  [4, [1], 1, 3, 1024, 772105912],
  [5, [1], 2, 3, 1024, 2377428251],
  [6, [1], 3, 3, 1024, 2270146834],
  [7, [1, 2, 4], 1, 3, 1024, 3374382611],
  [8, [1, 1, 1, 7], 3, 3, 256, 3084718535],
  [10, [0.3, 1.5, 10, 100], 5, 5, 64, 3064660206],
  [13, [1, 2, 4], 2, 4, 32, 3127969992],
  [20, [1, 2], 4, 15, 128, 1584243255],
  [30, [1], 1, 3, 1024, 1525634728],
  [40, [1, 2, 4], 3, 3, 16, 3282836201],
];

function membersOf(size: number, weights: readonly number[] = [1], zones = 1): RingMember[] {
  return Array.from({ length: size }, (_, at) => ({
    id: `n${at + 1}`,
    weight: weights[at % weights.length]!,
    zone: `z${at % zones}`,
  }));
}

test('the released table never changes, and is also that of a new cluster with one replica set', () => {
  for (const [size, weights, zones, replicaCount, partitionCount, hash] of pinned) {
    const members = membersOf(size, weights, zones);
    const options = { replicaCount, partitionCount };
    assert.equal(
      place(undefined, members, { ...options, style: oldPlacement }).hash,
      hash,
      `${size} members`,
    );
    assert.equal(place(undefined, members, options).hash === hash, size <= replicaCount, `${size} members`);
  }
});

test('the released table of a cluster with sites never changes', () => {
  const members = membersOf(11).map((member, at) => ({
    ...member,
    zone: 'z',
    site: ['eu', 'us', 'w'][at < 9 ? at % 2 : 2]!,
  }));
  const sites = [
    { name: 'us', role: 'full' },
    { name: 'eu', role: 'full' },
    { name: 'w', role: 'witness' },
  ] as const;
  assert.equal(place(undefined, members, { sites, style: oldPlacement }).hash, 3757001635);
});

test('the released table of irregular clusters, which need chains of moves, never changes', () => {
  const cases = [
    ['1 1 1 1 1 1 1 1 1 1 7 1 7 1 1 1 1 1 7 1 1 1 1 7 1', '0010100111000011001000011', 8, 3719392714],
    [
      '.3 1.5 .3 10 1.5 10 1 100 1.5 10 .3 100 10 .3 1.5 1.5 1.5 1.5 1 1 .3 1 .3',
      '02011022101220201200102',
      7,
      2480947070,
    ],
  ] as const;
  for (const [weights, zones, replicaCount, hash] of cases) {
    const members = weights
      .split(' ')
      .map((weight, at) => ({ id: `n${at + 1}`, weight: Number(weight), zone: `z${zones[at]}` }));
    assert.equal(
      place(undefined, members, { partitionCount: 128, replicaCount, style: oldPlacement }).hash,
      hash,
    );
  }
});

test('a new cluster with one replica set has the table that every release derives', async () => {
  const member = fc.record({
    id: fc.stringMatching(/^[a-z][a-z0-9-]{0,8}$/),
    weight: fc.oneof(
      fc.constant(1),
      fc.constantFrom(0.1, 0.3, 0.5, 1.5, 2, 3, 7, 100),
      fc.double({ min: 0.1, max: 100, noNaN: true }),
    ),
    zone: fc.constantFrom('a', 'b', 'c'),
  });
  const members = fc.uniqueArray(member, { minLength: 1, maxLength: 15, selector: ({ id }) => id });
  const property = fc.property(members, fc.constantFrom(1, 2, 16, 64, 1024), (drawn, partitionCount) => {
    const options = { partitionCount, replicaCount: 15 };
    assert.equal(
      place(undefined, drawn, options).hash,
      place(undefined, drawn, { ...options, style: oldPlacement }).hash,
    );
  });
  await fc.assert(property, {
    seed: Number(process.env.DURE_TEST_SEED ?? 1),
    numRuns: Number(process.env.DURE_TEST_RUNS ?? 100),
  });
});
