/** A replaced node keeps its old database for as long as it may be the last copy of a key. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { loadConfig } from '../../../src/main/config/config.ts';
import type { MemberAnswer } from '../../../src/main/process/member-query.ts';
import {
  hasRejoined,
  MustRejoin,
  oldStoresOf,
  rejoinObstacleOf,
  setStoreAside,
  supersededStoresOf,
} from '../../../src/main/process/rejoining.ts';
import type { MemberView } from '../../../src/node/api/api.ts';
import { acceptanceOf } from '../../../src/node/cluster/policies/accepted-losses.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { place } from '../../../src/ring/placement.ts';
import type { Topology } from '../../../src/topology/topology.ts';

const replacedAt = 1000;

/** Returns what the code under test reads of a steady epoch in which n5 has been replaced. */
function epochOf(ids: readonly string[], more: object = {}): Topology {
  const members = ids.map((id) => ({ id, weight: 1, zone: 'default', host: '127.0.0.1', httpPort: 0 }));
  const read = place(undefined, members, { partitionCount: 16, replicaCount: 3 });
  const has = (id: string): boolean => ids.includes(id);
  const steady = { epoch: 9, phase: 'steady', partitionCount: 16, departedReplicas: [] };
  return {
    ...steady,
    members,
    read,
    has,
    replacements: [{ machine: 'n5', at: replacedAt }],
    ...more,
  } as unknown as Topology;
}

const others = ['n1', 'n2', 'n3', 'n4'];

test('it leaves its directory alone until its partitions are copied, and every key has a live majority', () => {
  const obstacle = (live: readonly string[], more?: object): string | undefined =>
    rejoinObstacleOf({ topology: epochOf(others, more), live } as MemberAnswer, 'n5');
  assert.equal(obstacle(others), undefined);
  assert.equal(obstacle(['n1', 'n2', 'n3']), undefined);
  assert.match(obstacle(['n1', 'n2'])!, /^n[34], n[34], without which some keys have no majority/);
  assert.match(obstacle(others, { departedReplicas: ['n5'] })!, /copy its partitions/);
});

test('it then sets the database aside, beside any earlier one', (context) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'dure-rejoining-'));
  context.after(() => rmSync(dataDir, { recursive: true }));
  for (const name of ['store', 'store-replaced-1']) {
    mkdirSync(join(dataDir, name));
    writeFileSync(join(dataDir, name, 'rows'), name);
  }
  const config = loadConfig({ values: { nodeId: 'n5', dataDir } }).config!;
  setStoreAside(config, new MustRejoin(epochOf(others)), LOG_SILENT);
  assert.equal(readdirSync(dataDir).includes('store'), false);
  assert.deepEqual(
    oldStoresOf(config).map((path) => readdirSync(path)),
    [['rows'], ['rows']],
  );
  // The earlier one may be the last copy of keys that the cluster has lost.
  assert.equal(supersededStoresOf(config, 1).length, 2);
  assert.deepEqual(
    supersededStoresOf(config, 2),
    oldStoresOf(config).filter((path) => !path.endsWith('-1')),
  );
});

test('it has rejoined only with its share, all members up and complete, and no loss of data since', () => {
  const all = [...others, 'n5'];
  const rejoined = (topology: Topology, ofFirst: object = {}, metadata = new Map()): boolean => {
    const views = all.map((id, at) => ({
      id,
      live: true,
      epoch: 9,
      rebuildingSince: 0,
      ...(at === 0 && ofFirst),
    }));
    return hasRejoined({ id: 'n5', topology, metadata, members: () => views as MemberView[] });
  };
  assert.equal(rejoined(epochOf(all)), true);
  assert.equal(rejoined(epochOf(others)), false);
  assert.equal(rejoined(epochOf(all, { phase: 'switch' })), false);
  assert.equal(rejoined(epochOf(all, { replacements: [] })), false);
  for (const state of [{ live: false }, { rebuildingSince: 1 }, { epoch: 8 }])
    assert.equal(rejoined(epochOf(all), state), false, JSON.stringify(state));
  const acceptedAt = (wall: number) => new Map(acceptanceOf(new Map(), [{ node: 'n1', id: 1 }], wall));
  assert.equal(rejoined(epochOf(all), {}, acceptedAt(replacedAt - 1)), true);
  assert.equal(rejoined(epochOf(all), {}, acceptedAt(replacedAt)), false);
});
