/**
 * A real disk that fills up and then regains space: a file system of 48 MiB in its own mount namespace. The tests are
 * skipped where it cannot be mounted, which needs Linux and the permission to create a namespace.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';

const unshareFlags = [['--user', '--map-root-user', '--mount'], ['--mount']];

/** Runs `command` with a small file system mounted on `directory`, which is $0. Returns undefined if the mount fails. */
function onSmallDisk(directory: string, command: string, rest: string[]): string | undefined {
  for (const flags of unshareFlags) {
    const mount = 'mount -t tmpfs -o size=48m tmpfs "$0"';
    if (spawnSync('unshare', [...flags, 'sh', '-c', mount, directory]).status !== 0) continue;
    const run = spawnSync(
      'unshare',
      [...flags, 'sh', '-c', `${mount} && exec ${command}`, directory, ...rest],
      {
        encoding: 'utf8',
        timeout: 60_000,
      },
    );
    assert.equal(run.status, 0, run.stderr);
    return run.stdout;
  }
  return undefined;
}

it('a full disk rejects writes with a clear error, still serves reads, and recovers automatically', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'dure-full-'));
  context.after(() => rm(directory, { recursive: true, force: true }));
  const script = join(import.meta.dirname, '../support/disk-full.ts');
  const output = onSmallDisk(directory, '"$1" "$2" "$0"', [process.execPath, script]);
  if (output === undefined) {
    context.skip('no small file system can be mounted here');
    return;
  }
  const report = JSON.parse(output);
  assert.ok(report.acknowledged > 1000, output);
  assert.deepEqual(report.errors, { 'storage-full fail': 50 });
  assert.equal(report.refusedWhileFull, 'storage-full');
  assert.ok(report.readableWhileFull > 1000);
  assert.equal(report.readableAfter, report.acknowledged);
  assert.equal(report.readableAgain, report.acknowledged);
  assert.ok(report.recoveredMs < 10_000);
  assert.equal(report.phantom, false, 'a rejected write never becomes visible');
  assert.equal(report.loss, undefined);
  assert.deepEqual(report.events, ['storage-full', 'storage-space-recovered']);
});

it('a full disk leaves the data of an earlier release unchanged, and it is converted once there is space', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'dure-full-'));
  context.after(() => rm(directory, { recursive: true, force: true }));
  const script = join(import.meta.dirname, '../support/convert-on-full-disk.ts');
  const output = onSmallDisk(directory, '"$1" "$2" "$0"', [process.execPath, script]);
  if (output === undefined) {
    context.skip('no small file system can be mounted here');
    return;
  }
  const { code, message, before, after, later, missing, events } = JSON.parse(output);
  assert.equal(code, 'storage-full');
  assert.match(
    message,
    /no space for a copy .*about \d MB.*nothing was changed.*this node rebuilds from them/,
  );
  assert.deepEqual(after, before);
  assert.deepEqual([later, missing], [undefined, 0]);
  assert.deepEqual(events, ['storage-conversion-began', 'storage-converted']);
});
