/** A manifest overwrites an older one in place. The remains of the older one are never used, even after corruption. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Manifest, ManifestFiles } from '../../../src/engine/manifest.ts';
import { PrefixCounts } from '../../../src/engine/prefix.ts';
import { TaskRunner } from '../../../src/engine/task.ts';
import { EngineWorld } from './engine-world.ts';

function manifestOf(version: number, slots: number): Manifest {
  const counts = new PrefixCounts();
  for (let slot = 0; slot < slots; slot++) counts.add(slot, version);
  // Add a prefix whose rows are all deleted, and the highest prefix.
  counts.add(slots + 100, 1);
  counts.add(slots + 100, -1);
  counts.add(0xffff, version);
  return {
    store: 7,
    version,
    lastFlushedWal: 0,
    lastFlushedCommit: version,
    runs: [],
    valueLogFiles: [],
    liveBytes: 0,
    liveTableBytes: 0,
    counts,
    damaged: [],
    lostCommits: [0, 0],
    isAccountingUnreliable: version === 2,
    loss: undefined,
  };
}

/** Returns the stored content of a manifest, which excludes the set of prefixes that may have rows. */
function contentOf(manifest: Manifest | undefined): unknown {
  return { ...manifest, counts: manifest?.counts.numbers };
}

function write(world: EngineWorld, files: ManifestFiles, manifest: Manifest): void {
  const jobs = [files.write(manifest)];
  const runner = new TaskRunner(
    () => jobs.pop(),
    (error) => assert.fail(String(error)),
    () => runner.step(1000),
  );
  runner.step(1000);
  world.advance(1000);
}

test('the newest manifest is read, although a longer one was in its file before', () => {
  const world = new EngineWorld(1);
  const disk = world.volume.open();
  const files = new ManifestFiles(disk);
  // Every second version goes to the same file.
  for (const [version, slots] of [
    [1, 3000],
    [2, 3000],
    [3, 2],
    [4, 500],
  ] as const) {
    write(world, files, manifestOf(version, slots));
    assert.deepEqual(contentOf(new ManifestFiles(disk).found), contentOf(manifestOf(version, slots)));
  }
  // Corrupt the first copy of the newest version. Its second copy is used, not the remains of an older version.
  const file = disk.open('manifest-0');
  file.write(10, new Uint8Array([1, 2, 3]), () => {});
  world.advance(1000);
  assert.deepEqual(contentOf(new ManifestFiles(disk).found), contentOf(manifestOf(4, 500)));
});

test('a file with unreadable sectors is replaced, so that later versions can be read', () => {
  const world = new EngineWorld(1);
  const first = new ManifestFiles(world.volume.open());
  for (const version of [1, 2]) write(world, first, manifestOf(version, 2));
  for (const copyAt of [0, 4096]) world.volume.break('manifest-1', copyAt);
  world.volume.crash();
  write(world, new ManifestFiles(world.volume.open()), manifestOf(3, 2));
  const versionFound = (): number | undefined => new ManifestFiles(world.volume.open()).found?.version;
  world.volume.crash();
  assert.equal(versionFound(), 3);
  world.volume.losePower(0);
  assert.equal(versionFound(), 3, 'the name of the new file is durable');
});
