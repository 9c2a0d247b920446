/** Divides a node's memory budget among its caches, buffers and indexes. See "Memory" in docs/operating/sizing.md. */

import { getHeapStatistics } from 'node:v8';
import { availableMemory } from '../../adapters/cgroup.ts';
import { LONG_REPLY_BYTES_MAX } from '../../resp/long-reply.ts';
import type { LimitsConfig, StorageConfig } from './schema.ts';

const MiB = 1024 * 1024;

/** Below this budget, the default sizes shrink in proportion. */
const fullBudgetBytes = 1792 * MiB;
/** Node.js, compiled code and the engine's worker thread. */
const runtimeBytes = 128 * MiB;
/** The heap that an idle node uses. */
const baseHeapBytes = 32 * MiB;
/** The write-ahead log files that may be in memory. */
const writeBuffers = 5;

export interface BudgetedConfig {
  readonly memoryBudgetBytes: number;
  readonly storage: StorageConfig;
  readonly limits: LimitsConfig;
}

export function machineBudgetOf({ memoryBudgetBytes }: LimitsConfig): number {
  return memoryBudgetBytes ?? availableMemory();
}

/** Scales a size that suits `fullBudgetBytes` to a smaller budget, in whole MiB. */
export function scaledToBudget(bytes: number, budgetBytes: number): number {
  return Math.min(bytes, MiB * Math.ceil(((bytes / MiB) * budgetBytes) / fullBudgetBytes));
}

/**
 * Returns the budget and sizes of one process. It gets its share of those that were set, and the defaults follow its budget.
 * @param isGiven returns true if the user has set a setting
 */
export function withinBudget(
  storage: StorageConfig,
  limits: LimitsConfig,
  isGiven: (section: 'storage' | 'limits', name: string) => boolean,
  processes = 1,
): BudgetedConfig {
  const shareOf = (bytes: number): number =>
    bytes <= MiB ? bytes : Math.max(MiB, Math.floor(bytes / processes));
  const memoryBudgetBytes = shareOf(machineBudgetOf(limits));
  const sizeOf = (name: 'cacheBytes' | 'hotBytesMax' | 'writeBufferBytes'): number =>
    isGiven('storage', name) ? shareOf(storage[name]) : scaledToBudget(storage[name], memoryBudgetBytes);
  // The longest reply must fit, or its connection would be closed.
  const bufferedBytesMax = isGiven('limits', 'bufferedBytesMax')
    ? shareOf(limits.bufferedBytesMax)
    : Math.max(LONG_REPLY_BYTES_MAX, scaledToBudget(limits.bufferedBytesMax, memoryBudgetBytes));
  return {
    memoryBudgetBytes,
    storage: {
      ...storage,
      cacheBytes: sizeOf('cacheBytes'),
      hotBytesMax: sizeOf('hotBytesMax'),
      writeBufferBytes: sizeOf('writeBufferBytes'),
    },
    limits: { ...limits, bufferedBytesMax },
  };
}

/** Returns a warning if the engine alone may take more than the budget. */
export function budgetWarning(
  { memoryBudgetBytes, storage }: BudgetedConfig,
  processes = 1,
): string | undefined {
  const { engine, memoryBytesMax, cacheBytes, hotBytesMax, writeBufferBytes } = storage;
  const [bytes, settings] =
    engine === 'memory'
      ? [memoryBytesMax / processes, 'storage.memoryBytesMax']
      : [
          cacheBytes + hotBytesMax + writeBuffers * writeBufferBytes,
          'storage.cacheBytes, storage.hotBytesMax or storage.writeBufferBytes',
        ];
  if (runtimeBytes + bytes <= memoryBudgetBytes) return undefined;
  const [needed, budget] = [runtimeBytes + bytes, memoryBudgetBytes].map((each) => Math.round(each / MiB));
  return `the process and its storage engine may take ${needed} MiB, and the memory budget is ${budget} MiB, so the system may kill the node: lower ${settings}, or give the node more memory`;
}

/** Returns `NodeLimits.requestBytesMax`: half of the heap. */
export function requestHeapBytes(budgetBytes: number): number {
  return Math.floor(Math.min(getHeapStatistics().heap_size_limit, budgetBytes / 2) / 2);
}

/**
 * Returns the heap bytes for the indexes of large collections, and for the commands that use them.
 * @param heapLimit V8's limit, which only a flag at startup can change
 */
export function collectionHeapBytes(budgetBytes: number, heapLimit: number): number {
  const limit = Math.min(heapLimit, budgetBytes / 2);
  return Math.max(limit / 4, limit - baseHeapBytes);
}
