/** A snapshot that is taken while a large collection is being replaced holds the old value or the new one. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import type { CodedError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { SnapshotOutdated, type SnapshotReader } from '../../../../src/node/api/snapshot.ts';
import { LOAD_IDLE_MS } from '../../../../src/node/execution/active-loads.ts';
import { ClusterSnapshot } from '../../../../src/node/services/snapshots/cluster-snapshot.ts';
import { MemoryPartStore } from '../../../../src/node/services/snapshots/key-assembler.ts';
import { openSnapshot } from '../../../../src/node/services/snapshots/opening.ts';
import type { SnapshotSend } from '../../../../src/node/services/snapshots/participants.ts';
import { isRowKey } from '../../../../src/rows/key.ts';
import { PART_LIMITS } from '../../../../src/rows/parts.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedCluster, PumpedOptions } from '../../../support/pumped-cluster.ts';
import { deliverOne, holdAll } from '../../../support/pumped-faults.ts';
import {
  dumpOfValue,
  numbered,
  PumpedLoad,
  piecesOf,
  RDB_SET,
  rdbValue,
} from '../../../support/pumped-loader.ts';

const random = new Prng(1);
const newWorld = (options: PumpedOptions = {}) => new PumpedLoad({ partitionCount: 16, ...options });

/** Opens a snapshot at this instant. Its requests bypass the network, which the test may be holding. */
function open(cluster: PumpedCluster): SnapshotReader {
  let reader: SnapshotReader | undefined;
  const send: SnapshotSend = (id, request, done) => cluster.node(id).snapshotRequest(id, request, done);
  openSnapshot({ nodes: cluster.ids, send, random }, (error, opened) => {
    assert.ifError(error);
    reader = new ClusterSnapshot(opened!, new MemoryPartStore(Infinity));
  });
  cluster.pump();
  return reader!;
}

/** Returns the string at `key`, or the number of its members by their first three letters. */
function valueIn(cluster: PumpedCluster): string | CodedError {
  const reader = open(cluster);
  let result: string | CodedError = 'absent';
  for (let isOver = false; !isOver; cluster.pump()) {
    reader.next((error, keys) => {
      isOver = keys === undefined;
      const content = keys?.find(({ key }) => key === 'key')?.content;
      if (error !== undefined) result = error;
      else if (content instanceof Uint8Array) result = byteString(content);
      else if (content !== undefined) {
        const groups = Map.groupBy(content.names(), (name) => name.slice(0, 3));
        result = [...groups].map(([prefix, { length }]) => `${length} ${prefix}`).join();
      }
    });
  }
  reader.close();
  return result;
}

const [first, ...rest] = piecesOf('key', rdbValue(numbered(2100, 'new'), RDB_SET));

/** Sets the key to a large set, and begins to replace it. */
async function halfReplaced(world: PumpedLoad, command = ['SADD', 'key', ...numbered(1500, 'old')]) {
  world.ask(...command);
  const loader = await world.load([first!], world.loader(true));
  assert.equal(world.ask('SCARD', 'key'), 1000);
  return loader;
}

describe('a snapshot during an import that replaces a key', () => {
  for (const [old, command] of [
    ['1500 old', undefined],
    ['2 old', ['SADD', 'key', 'old1', 'old2']],
    ['text', ['SET', 'key', 'text']],
  ] as const) {
    for (const nodes of [1, 3]) {
      it(`has the old value (${old}) on ${nodes} nodes until the last step`, async () => {
        const world = newWorld({ nodes });
        const loader = await halfReplaced(world, command && [...command]);
        world.cluster.advance(3000, 50);
        assert.equal(valueIn(world.cluster), old);
        await world.load(rest, loader);
        assert.equal(valueIn(world.cluster), '2100 new');
      });
    }
  }

  it('has neither value under mutant replaced-value-left-out', async () => {
    const world = newWorld({ nodes: 1, ...(await nodesWithMutant('replaced-value-left-out')) });
    await halfReplaced(world);
    assert.equal(valueIn(world.cluster), 'absent');
  });

  it('lets the old parts be emptied after the last step', async () => {
    const world = newWorld({ nodes: 1 });
    const hasOldMembers = () =>
      [...world.cluster.machine('n1').storage.entries].some(
        ([key, row]) => isRowKey(key) && byteString(row).includes('old'),
      );
    const loader = await halfReplaced(world);
    world.cluster.advance(3000, 50);
    assert.equal(hasOldMembers(), true);
    await world.load(rest, loader);
    world.cluster.advance(1000, 50);
    assert.equal(hasOldMembers(), false);
  });

  it('fails if a restarted replica has lost the old value, until the load ends', async () => {
    const world = newWorld();
    const loader = await halfReplaced(world);
    // Until n3 has stored the rows, it would find the old value when it applies the entry again.
    world.cluster.advance(50, 5);
    world.cluster.kill('n3');
    world.cluster.restart('n3');
    world.cluster.advance(3000, 50);
    assert.ok(valueIn(world.cluster) instanceof SnapshotOutdated);
    await world.load(rest, loader);
    assert.equal(valueIn(world.cluster), '2100 new');
  });

  it('leaves out the key of an abandoned load, also while the next load runs', async () => {
    const world = newWorld({ nodes: 1 });
    await halfReplaced(world);
    world.cluster.advance(LOAD_IDLE_MS + 1000, 500);
    assert.equal(valueIn(world.cluster), 'absent');
    await world.load([first!], world.loader(true));
    assert.equal(valueIn(world.cluster), 'absent');
  });
});

describe('a snapshot during a command that replaces a large collection', () => {
  const limits = { parts: { ...PART_LIMITS, unstagedPartsMax: 2 } };
  const payload = byteString(dumpOfValue(rdbValue(numbered(10_001, 'new'), RDB_SET)));
  for (const [command, size, stride] of [
    [['RENAME', 'source', 'key'], 600, 2],
    [['SUNIONSTORE', 'key', 'source'], 600, 2],
    [['RESTORE', 'key', '0', payload, 'REPLACE'], 10_001, 9],
  ] as const) {
    it(`has the old or the new value at every point of ${command[0]}`, () => {
      const world = newWorld({ limits });
      const { cluster } = world;
      world.ask('SADD', 'key', ...numbered(500, 'old'));
      world.ask('SADD', 'source', ...numbered(600, 'new'));
      holdAll(cluster);
      const answer = world.server().client.send(command.map(bytesOf));
      const seen = new Set([valueIn(cluster)]);
      for (let step = 0; answer.pending; step++) {
        assert.ok(step < 2000, 'the command ends');
        if (!deliverOne(cluster)) {
          cluster.advance(1, 1);
          world.server().serverContext.tick();
        } else if (step % stride === 0) seen.add(valueIn(cluster));
      }
      seen.add(valueIn(cluster));
      assert.deepEqual([...seen], ['500 old', `${size} new`]);
    });
  }
});
