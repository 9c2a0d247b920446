/**
 * The memory and CPU limits of this process's Linux control group and its ancestors, in cgroup v2 and v1. Node.js reads
 * only the group itself, so it misses a limit on a systemd slice. Ancestors outside a container's cgroup namespace are
 * not visible.
 */

import { readFileSync } from 'node:fs';
import { availableParallelism, totalmem } from 'node:os';
import { join } from 'node:path';

const unlimited = Number.POSITIVE_INFINITY;

/** Returns the memory that this process may use, in bytes. @param root the root directory, for tests */
export function availableMemory(root = '/'): number {
  const limits = groupsOf('memory', root).flatMap((group) =>
    ['memory.max', 'memory.high', 'memory.limit_in_bytes'].map((file) => limitOf(read(group, file))),
  );
  return Math.min(...limits, process.constrainedMemory() || unlimited, totalmem());
}

/** Returns the number of cores that this process can keep busy, at least 1. */
export function availableCores(root = '/'): number {
  const limits = groupsOf('cpu', root).map((group) => {
    const [quota, period] = read(group, 'cpu.max')?.split(' ') ?? [
      read(group, 'cpu.cfs_quota_us'),
      read(group, 'cpu.cfs_period_us'),
    ];
    return Math.max(1, Math.floor(limitOf(quota) / (Number(period) || 1)));
  });
  return Math.min(...limits, availableParallelism());
}

/** Returns the directories of the group and its ancestors. Each line of `/proc/self/cgroup` is `ID:CONTROLLERS:PATH`. */
function groupsOf(controller: string, root: string): string[] {
  const lines = [...(read(root, 'proc/self/cgroup') ?? '').matchAll(/^\d+:([^:\n]*):(.*)$/gm)];
  const v1 = lines.find(([, controllers]) => controllers!.split(',').includes(controller));
  const path = (v1 ?? lines.find(([, controllers]) => controllers === ''))?.[2];
  if (path === undefined) return [];
  const names = path.split('/').filter((name) => name !== '');
  if (names.includes('..')) return [];
  const mount = join(root, 'sys/fs/cgroup', v1 === undefined ? '' : controller);
  return [mount, ...names.map((_, depth) => join(mount, ...names.slice(0, depth + 1)))];
}

/** No limit is written as `max` or -1. */
function limitOf(text: string | undefined): number {
  return Number(text) > 0 ? Number(text) : unlimited;
}

function read(directory: string, file: string): string | undefined {
  try {
    return readFileSync(join(directory, file), 'utf8').trim();
  } catch {
    // Another operating system, a controller that is not enabled, or a process that may not read the file.
    return undefined;
  }
}
