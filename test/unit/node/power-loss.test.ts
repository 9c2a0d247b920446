/** A power loss keeps all or nothing of a transaction across groups, whichever of their disks has synced it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Node } from '../../../src/node/node.ts';
import { nodesWithMutant } from '../../support/mutant-nodes.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';
import { PumpedClient } from '../../support/pumped-commands.ts';
import { OPERATIONS } from '../../support/scripts.ts';

/** The processes of one machine. Each is the only member of its group. */
const ids = ['a', 'a~2'];
/** The loan, the transaction and its delivery each wait for one fsync. */
const syncsMax = 3;

/**
 * Appends to a key of each process in one transaction. The disks sync in the given order, and then lose power.
 * @returns both values, after a further append to each
 */
function afterPowerLoss(syncs: readonly string[], base: typeof Node = Node): string[] {
  class NodeAfterPowerLoss extends base {
    constructor(...[options, ports]: ConstructorParameters<typeof Node>) {
      super(options, { ...ports, storage: Object.assign(ports.storage, { isLossCertain: false }) });
    }
  }
  const cluster = new PumpedCluster({
    ids,
    partitionCount: 8,
    updates: OPERATIONS,
    crossSlot: 'atomic',
    durability: 'interval',
    nodeClass: NodeAfterPowerLoss,
  });
  const keys = ids.map((id) => cluster.keyOf(id));
  const client = new PumpedClient(cluster, 'a');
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
  for (const id of ids) {
    cluster.kill(id);
    const { entries } = cluster.machine(id).storage;
    entries.clear();
    for (const entry of synced.get(id)!) entries.set(...entry);
  }
  for (const id of ids) cluster.restart(id, 'power loss');
  cluster.syncIntervalMs = 100;
  const reader = new PumpedClient(cluster, 'a~2');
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
