/** Limits of control groups, read from copies of the kernel's files. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir, totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { availableCores, availableMemory } from '../../../src/adapters/cgroup.ts';

const MiB = 1024 * 1024;

/** Returns the memory and the cores of a process in `groups`. The paths of `files` are below `/sys/fs/cgroup`. */
function limitsOf(
  context: TestContext,
  groups: string,
  files: Readonly<Record<string, string | number>>,
): number[] {
  const root = mkdtempSync(join(tmpdir(), 'dure-cgroup-'));
  context.after(() => rmSync(root, { recursive: true }));
  context.mock.method(process, 'constrainedMemory', () => 0);
  for (const [name, text] of Object.entries({ ...files, '../../../proc/self/cgroup': groups })) {
    const path = join(root, 'sys/fs/cgroup', name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, `${text}\n`);
  }
  return [availableMemory(root), availableCores(root)];
}

test('cgroup v2: the lowest limit of the group and its ancestors applies', (context) => {
  const files = {
    'a.slice/memory.max': 700 * MiB,
    'a.slice/cpu.max': '50000 100000',
    'a.slice/b.slice/memory.max': 900 * MiB,
    'a.slice/b.slice/dure.service/memory.max': 'max',
    'a.slice/b.slice/dure.service/cpu.max': 'max 100000',
    'other.slice/memory.max': MiB,
  };
  const group = '0::/a.slice/b.slice/dure.service';
  assert.deepEqual(limitsOf(context, group, files), [700 * MiB, 1]);
  assert.equal(
    limitsOf(context, group, { ...files, 'a.slice/b.slice/memory.high': 600 * MiB })[0],
    600 * MiB,
  );
});

test('cgroup v1 takes precedence for its controllers', (context) => {
  const files = {
    'memory/a/memory.limit_in_bytes': 700 * MiB,
    'memory/a/b/memory.limit_in_bytes': '9223372036854771712',
    'cpu/c/cpu.cfs_quota_us': 150_000,
    'cpu/c/cpu.cfs_period_us': 100_000,
    'cpu/c/d/cpu.cfs_quota_us': -1,
    'cpu/c/d/cpu.cfs_period_us': 100_000,
  };
  const groups = '5:cpuset:/\n4:memory:/a/b\n1:cpu,cpuacct:/c/d\n0::/';
  assert.deepEqual(limitsOf(context, groups, files), [700 * MiB, 1]);
});

test('without a visible limit, the machine is available', (context) => {
  const machine = [totalmem(), availableParallelism()];
  assert.deepEqual(limitsOf(context, '', {}), machine);
  assert.deepEqual(limitsOf(context, '0::/', { 'memory.max': 'max', 'cpu.max': 'max 100000' }), machine);
  // The process is outside its cgroup namespace, so the mounted group is not an ancestor.
  assert.deepEqual(limitsOf(context, '0::/../other', { 'memory.max': MiB }), machine);
});
