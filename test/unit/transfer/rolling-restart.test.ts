/** A backup of a pumped cluster whose nodes restart one by one, at chosen points of its progress. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type Snapshot, withSnapshot } from '../../../src/transfer/snapshot.ts';
import { backUp, MemoryStore, readBack } from '../../support/backups.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';
import { numbered, PumpedLoad } from '../../support/pumped-loader.ts';

const unchanged = numbered(60, 'unchanged:');
/** They are in all partitions, and are always written together. */
const twins = numbered(30, 'twin:');

class RollingWorld extends PumpedLoad {
  readonly warnings: string[] = [];
  snapshots = 0;
  version = 0;
  /** Called when the command rereads the members, which it does before each further attempt to open a snapshot. */
  onRefresh = (): void => {};

  constructor(nodes: number) {
    super({ nodes, partitionCount: 16 });
    assert.equal(this.ask('MSET', ...unchanged.flatMap((key) => [key, key])), 'OK');
    this.writeTwins();
  }

  writeTwins(): void {
    this.version++;
    assert.equal(this.ask('MSET', ...twins.flatMap((key) => [key, this.version])), 'OK');
  }

  start(id: string): void {
    this.cluster.restart(id);
    advanceUntil(this.cluster, () => this.cluster.machine(id).started!.isDone);
  }

  /** @param onPage called after each page, with the number of its snapshot and its own within that */
  async backUp(store: MemoryStore, onPage: (snapshot: number, page: number) => void) {
    const source = { ...this.target, refresh: async () => this.onRefresh() };
    const options = { openingDelayMs: 0, warn: (message: string) => this.warnings.push(message) };
    async function* pages(snapshot: Snapshot, number: number) {
      let page = 0;
      for await (const keys of snapshot.pages()) {
        yield keys;
        onPage(number, ++page);
      }
    }
    const work = backUp(store, new Map(), {
      withSnapshot: (use) =>
        withSnapshot(source, options, (snapshot) => {
          const number = ++this.snapshots;
          return use({ time: snapshot.time, progress: 0, pages: () => pages(snapshot, number) });
        }),
    });
    return this.run(work);
  }

  /** Returns the version of the twins in the backup. */
  async verify(store: MemoryStore): Promise<number> {
    const contents = await readBack(store);
    const version = contents.get(`0/${twins[0]}`)!;
    const expected = [...unchanged.map((key) => [key, key]), ...twins.map((key) => [key, version])];
    assert.deepEqual(contents, new Map(expected.map(([key, value]) => [`0/${key}`, value])));
    return Number(version);
  }
}

describe('a backup', () => {
  for (const nodes of [3, 5]) {
    it(`survives if each of ${nodes} nodes restarts and costs it a snapshot, and reuses their files`, async () => {
      const world = new RollingWorld(nodes);
      const { cluster } = world;
      const store = new MemoryStore();
      const waiting = [...cluster.ids];
      let down = waiting.shift();
      cluster.kill(down!);
      // Each snapshot opens with one node down. That node returns, and the next one stops.
      const { files } = await world.backUp(store, (_, page) => {
        if (page !== 3 || down === undefined) return;
        world.start(down);
        world.writeTwins();
        down = waiting.shift();
        if (down !== undefined) cluster.kill(down);
      });
      assert.equal(world.snapshots, nodes);
      assert.equal(await world.verify(store), nodes);
      assert.equal(
        world.warnings.filter((text) => /snapshot \d was lost at \d+%/.test(text)).length,
        nodes - 1,
      );
      const records = files.reduce((sum, file) => sum + file.records, 0);
      assert.ok(records > unchanged.length + twins.length, 'files of lost snapshots are in use');
      assert.equal(store.names('data').length, 2 * files.length);
    });
  }

  it('waits for a node that takes a while to return, once it is under way', async () => {
    const world = new RollingWorld(3);
    const store = new MemoryStore();
    let refreshes = 0;
    world.onRefresh = () => {
      if (++refreshes === 20) world.start('n1');
    };
    await world.backUp(store, (snapshot, page) => {
      if (snapshot === 1 && page === 1) for (const id of ['n1', 'n2']) world.cluster.kill(id);
    });
    assert.equal(await world.verify(store), 1);
    assert.equal(world.warnings.filter((text) => text.startsWith('waiting for nodes')).length, 1);
  });

  it('fails, and leaves no file, if two nodes stay down or keep restarting', async () => {
    for (const returns of [false, true]) {
      const world = new RollingWorld(3);
      const store = new MemoryStore();
      const work = world.backUp(store, (_, page) => {
        for (const id of page === 1 ? ['n1', 'n2'] : []) {
          world.cluster.kill(id);
          if (returns) world.start(id);
        }
      });
      await assert.rejects(work, /a snapshot needs 2 of the 3 replicas.*try again/);
      assert.deepEqual([world.snapshots, store.names()], [returns ? 6 : 1, []]);
    }
  });
});
