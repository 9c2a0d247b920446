/** A pumped cluster is filled up to `maxmemory`, backed up, and restored under the same limit. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { MAXMEMORY_METADATA_KEY } from '../../../src/node/api/eviction.ts';
import { ErrorReply } from '../../../src/resp/value.ts';
import { openBackup } from '../../../src/transfer/backup/repository.ts';
import { allowedExcess, type NodeCapacity, readCapacities } from '../../../src/transfer/capacity.ts';
import { selectedKeys } from '../../../src/transfer/restore/backup-keys.ts';
import { withSnapshot } from '../../../src/transfer/snapshot.ts';
import { backUp, MemoryStore } from '../../support/backups.ts';
import { numbered, PumpedLoad, piecesOf, rdbValue } from '../../support/pumped-loader.ts';

const bytesMax = 64 * 1024;
const value = 'v'.repeat(300);

type Workload = (n: number) => string[];

const many = (n: number, element: (name: string) => string[]): string[] =>
  numbered(40, `${n}-`).flatMap(element);

const workloads: Record<string, Workload> = {
  strings: (n) => ['SET', `key:${n}`, value],
  'small collections': (n) =>
    [
      ['HSET', `hash:${n}`, 'name', value],
      ['SADD', `set:${n}`, 'a', 'b'],
      ['RPUSH', `list:${n}`, 'a', 'b'],
      ['ZADD', `zset:${n}`, '1', 'a'],
      ['XADD', `stream:${n}`, '*', 'a', 'b'],
    ][n % 5]!,
  'a large hash': (n) => ['HSET', 'large', ...many(n, (name) => [name, '1'])],
  'a large set': (n) => ['SADD', 'large', ...many(n, (name) => [name])],
  'a large list': (n) => ['RPUSH', 'large', ...many(n, () => ['1'])],
  'a large sorted set': (n) => ['ZADD', 'large', ...many(n, (name) => ['1', name])],
  'a large stream': () => ['XADD', 'large', '*', 'field', value],
};

function newWorld(nodes: number): PumpedLoad {
  const world = new PumpedLoad({ nodes, partitionCount: 16, sizeLimit: { bytesMax, policy: 'noeviction' } });
  world.cluster.advance(200, 50);
  return world;
}

function fullestOf({ cluster }: PumpedLoad): number {
  return Math.max(...cluster.ids.map((id) => cluster.node(id).stats().dataBytes));
}

/** Writes until a write is refused. The last writes are admitted one by one before any is applied, so they exceed the limit. */
function fill(world: PumpedLoad, workload: Workload): void {
  const { cluster } = world;
  for (let n = 0, isFull = false; !isFull;) {
    assert.ok(n < 20_000, 'a write is refused');
    const answers = numbered(20).map(() => {
      const answer = world.server().client.send(workload(n++));
      cluster.endIterations();
      return answer;
    });
    for (const answer of answers) world.wait(answer);
    isFull = answers.some(({ reply }) => reply instanceof ErrorReply);
  }
  cluster.advance(300, 100);
}

async function backupOf(world: PumpedLoad) {
  const store = new MemoryStore();
  await world.run(
    backUp(store, new Map(), {
      withSnapshot: (use) => withSnapshot(world.target, { warn: assert.fail }, use),
    }),
  );
  return openBackup(store);
}

async function restore(world: PumpedLoad, backup: Awaited<ReturnType<typeof backupOf>>, replace = false) {
  const excessBytesMax = allowedExcess(backup.fill, await world.run(readCapacities(world.target)));
  const pieces = [];
  for await (const page of selectedKeys(backup, { database: undefined, prefixes: [] }))
    pieces.push(...page.pieces.map((piece) => ({ ...piece, payload: new Uint8Array(piece.payload) })));
  const { keys } = await world.load(pieces, world.loader(replace, { excessBytesMax }));
  world.cluster.advance(300, 100);
  assert.deepEqual([keys, world.skipped], [backup.keys, []]);
}

describe('the backup of a store that has filled up', () => {
  for (const [at, [name, workload]] of Object.entries(workloads).entries()) {
    for (const nodes of name === 'strings' ? [3, 5] : [at % 2 === 0 ? 3 : 5]) {
      it(`is restored under the same limit, also over itself: ${name} on ${nodes} nodes`, async () => {
        const world = newWorld(nodes);
        fill(world, workload);
        assert.ok(fullestOf(world) > bytesMax, 'the writes in flight have exceeded the limit');
        const backup = await backupOf(world);
        world.ask('FLUSHALL');
        await restore(world, backup);
        assert.equal(world.ask('DBSIZE'), backup.keys);
        await restore(world, backup, true);
      });
    }
  }

  it('is restored if the store was far above the limit, and leaves the limit in force', async () => {
    const world = newWorld(3);
    fill(world, (n) => ['SET', `key:${n}`, value.repeat(5)]);
    const lowered = new Map([[MAXMEMORY_METADATA_KEY, bytesOf(String(bytesMax / 2))]]);
    world.cluster.node('n1').setMetadata(lowered, assert.ifError);
    world.cluster.advance(300, 100);
    const backup = await backupOf(world);
    world.ask('FLUSHALL');
    await restore(world, backup);
    assert.match(String(world.ask('SET', 'more', value)), /^OOM/);
  });

  it('is refused within seconds if other keys take its room', async () => {
    const world = newWorld(5);
    fill(world, workloads.strings!);
    const backup = await backupOf(world);
    world.ask('FLUSHALL');
    world.cluster.advance(2000, 100);
    fill(world, (n) => ['SET', `other:${n}`, value]);
    const startedAt = world.wall;
    await assert.rejects(restore(world, backup), /do not fit within maxmemory.* Raise maxmemory/);
    assert.ok(world.wall - startedAt < 10_000);
  });
});

describe('a load', () => {
  const pieces = (count: number, bytes: number, prefix = 'key:') =>
    numbered(count, prefix).flatMap((key) => piecesOf(key, rdbValue('v'.repeat(bytes))));

  it('without an allowance stops within seconds at the limit', async () => {
    const world = newWorld(3);
    const startedAt = world.wall;
    await assert.rejects(world.load(pieces(40, 10_000)), /do not fit within maxmemory/);
    assert.ok(world.wall - startedAt < 10_000);
  });

  it('cannot exceed its allowance at a replica other than the node that receives it', async () => {
    const world = newWorld(5);
    const { cluster } = world;
    const key = cluster.keyNotAt('n1');
    await world.load(pieces(10, 10_000, `{${key}}`), world.loader(false, { excessBytesMax: bytesMax }));
    cluster.advance(300, 100);
    const excess = fullestOf(world) - bytesMax;
    assert.ok(excess > 0);
    assert.equal(cluster.node('n1').admitExcess(key, 100, excess + 100), true);
    assert.equal(cluster.node('n1').admitExcess(key, 100, excess + 99), false);
    assert.equal(cluster.node('n1').admitExcess(key, 33 * 1024 * 1024, 2 ** 40), false);
  });

  it('gets an allowance only if its backup may have fitted the limit', () => {
    const nodes = (limit: number) => [{ bytesMax: limit } as NodeCapacity];
    const fill = { bytesMax: 1000, usedBytes: 1500 };
    assert.equal(Math.round(allowedExcess(fill, nodes(1000)) / 10), 65);
    assert.equal(allowedExcess(fill, nodes(999)), 0);
    assert.equal(allowedExcess(fill, nodes(2000)), 0);
    assert.equal(allowedExcess({ bytesMax: 0, usedBytes: 0 }, nodes(1000)), 0);
    assert.equal(allowedExcess(undefined, nodes(1000)), 100);
  });
});
