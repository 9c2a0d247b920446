/** A power loss keeps all or nothing of a transaction across groups, whichever of their disks has synced it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Node } from '../../../../src/node/node.ts';
import { WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import type { ManualStorage } from '../../../support/manual-storage.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { textOf } from '../../../support/pumped-cluster.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

/** The processes of one machine. Each is the only member of its group. */
const ids = ['a', 'a~2'];
/** The loan, the transaction and its delivery each wait for one fsync. */
const syncsMax = 3;

function losingOnlyTails(base: typeof Node): typeof Node {
  return class extends base {
    constructor(...[options, ports]: ConstructorParameters<typeof Node>) {
      super(options, { ...ports, storage: Object.assign(ports.storage, { isLossCertain: false }) });
    }
  };
}

/** Restarts all nodes with the entries that their disks have synced. */
function losePower(cluster: CommandCluster, synced: ReadonlyMap<string, ManualStorage['entries']>): void {
  for (const [id, kept] of synced) {
    cluster.kill(id);
    const { entries } = cluster.machine(id).storage;
    entries.clear();
    for (const entry of kept) entries.set(...entry);
  }
  for (const id of synced.keys()) cluster.restart(id, 'power loss');
  cluster.syncIntervalMs = 100;
}

/**
 * Appends to a key of each process in one transaction. The disks sync in the given order, and then lose power.
 * @returns both values, after a further append to each
 */
function afterPowerLoss(syncs: readonly string[], base: typeof Node = Node): string[] {
  const cluster = new CommandCluster({
    ids,
    partitionCount: 8,
    durability: 'interval',
    nodeClass: losingOnlyTails(base),
  });
  const keys = ids.map((id) => cluster.keyOf(id));
  const client = cluster.client('a');
  for (const key of keys) client.askAndWait(`SET ${key} old`);
  cluster.syncIntervalMs = Number.POSITIVE_INFINITY;
  const synced = new Map(ids.map((id) => [id, new Map(cluster.machine(id).storage.entries)]));
  for (const command of ['MULTI', ...keys.map((key) => `APPEND ${key} +new`), 'EXEC']) client.send(command);
  cluster.advance(30);
  for (const id of syncs) {
    const { storage } = cluster.machine(id);
    synced.set(id, new Map(storage.entries));
    storage.sync();
    cluster.advance(30);
  }
  losePower(cluster, synced);
  const reader = cluster.client('a~2');
  for (const key of keys.toReversed()) assert.match(reader.askAndWait(`APPEND ${key} +later`), /^:/);
  cluster.advance(500, 20);
  return keys.map((key) => reader.askAndWait(`GET ${key}`).split('|')[1]!);
}

function* ordersOfSyncs(length: number): Generator<string[]> {
  yield [];
  if (length > 0) for (const id of ids) for (const rest of ordersOfSyncs(length - 1)) yield [id, ...rest];
}

describe('a power loss of one machine with two processes', () => {
  it('keeps all or nothing of a transaction, for every order of their fsyncs', () => {
    const outcomes: Set<string> = new Set();
    for (const syncs of ordersOfSyncs(syncsMax)) {
      const [one, other] = afterPowerLoss(syncs);
      assert.equal(one, other, `after fsyncs of ${syncs.join(', ')}`);
      outcomes.add(one!);
    }
    assert.deepEqual([...outcomes].sort(), ['old+later', 'old+new+later']);
  });

  for (const mutant of ['loan-not-synced', 'delivery-before-sync', 'delivery-not-synced']) {
    it(`keeps half of one with the mutant ${mutant}`, async () => {
      const { nodeClass } = await nodesWithMutant(mutant);
      const isTorn = (syncs: readonly string[]): boolean =>
        new Set(afterPowerLoss(syncs, nodeClass)).size > 1;
      assert.ok([...ordersOfSyncs(syncsMax)].some(isTorn));
    });
  }
});

it('keeps all of a transaction in continued entries, whose first fsync began before the last was stored', () => {
  const cluster = new CommandCluster({
    nodes: 5,
    partitionCount: 8,
    durability: 'interval',
    nodeClass: losingOnlyTails(Node),
  });
  const wide = cluster.table.preferenceList(WIDE_SLOT);
  const own = cluster.keyOf(...wide);
  // The fsync of its leader does not cover the wide group's log.
  const borrowed = cluster.keyOf(cluster.ids.find((id) => !wide.includes(id))!);
  const client = cluster.client(wide[0]!);
  client.askAndWait(`MSET ${own} old ${borrowed} old`);
  client.askAndWait(`SETRANGE {${own}}large 250000 v`);
  cluster.advance(1000, 20);
  cluster.syncIntervalMs = Number.POSITIVE_INFINITY;
  const synced = new Map(cluster.ids.map((id) => [id, new Map(cluster.machine(id).storage.entries)]));
  for (const { id, storage } of cluster.machines.values())
    storage.afterSync = (done) => {
      const covered = new Map(storage.entries);
      storage.syncWaiters.push(() => {
        synced.set(id, covered);
        done();
      });
    };
  const leaderDisk = cluster.machine(wide[0]!).storage;
  leaderDisk.automatic = false;
  client.send('MULTI');
  // The receipt of these replies fills several write batches.
  for (let count = 0; count < 12; count++) client.send(`GET {${own}}large`);
  client.send(`MSET ${own} new ${borrowed} new`);
  client.send('EXEC');
  const isDelivered = (): boolean =>
    [...synced.values()].some((entries) => textOf(entries.get(rowKeyOf(borrowed))) === 'new');
  advanceUntil(cluster, () => {
    if (leaderDisk.pending.length > 0) leaderDisk.complete();
    for (const { storage } of cluster.machines.values()) storage.sync();
    return isDelivered();
  });
  losePower(cluster, synced);
  cluster.advance(500, 20);
  const reader = cluster.client(wide[0]!);
  assert.equal(reader.askAndWait(`MGET ${own} ${borrowed}`), '*2|$3|new|$3|new|');
});
