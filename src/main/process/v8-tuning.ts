/** V8 flags for a process that runs only a node or a transfer (docs/internals/runtime.md). */

import { getHeapStatistics, setFlagsFromString } from 'node:v8';

/** The V8 of Node.js 26. Flags vary between versions, and V8 prints an error for an unknown one. */
const versionKnown = '14.6.';

const growthPercent = 70;

/**
 * Triggers a major collection when the heap and buffers together have grown by 70 %. By default V8 goes by
 * buffer allocations, and under writes collects about once a second. Not for the memory engine.
 */
export function collectByGrowth(): void {
  if (!process.versions.v8.startsWith(versionKnown)) return;
  setFlagsFromString('--external-memory-accounted-in-global-limit');
  setFlagsFromString(`--heap-growing-percent=${growthPercent}`);
  // For the storage engine's thread, whose heap hardly grows. It starts later.
  setFlagsFromString('--expose-gc');
}

/** The shares of the memory budget at which eager collection begins and ends. */
const eagerShare = { begin: 0.8, end: 0.7 } as const;
const pressureCheckMs = 100;

/** Returns true if the usual growth of the heap and buffers would take the resident memory above `bytes`. */
function wouldExceed(bytes: number): boolean {
  const heap = getHeapStatistics();
  const growth = ((heap.used_heap_size + heap.external_memory) * growthPercent) / 100;
  // The peak so far is much cheaper to get than the current size, for which Linux needs a file.
  if (process.resourceUsage().maxRSS * 1024 + growth <= bytes) return false;
  try {
    return process.memoryUsage.rss() + growth > bytes;
  } catch {
    // The process has no descriptor left.
    return true;
  }
}

/**
 * While the usual growth would take the process near its memory budget, V8 collects sooner, compacts, and returns free
 * pages to the system. That can double the CPU time of a request. Call it after `collectByGrowth`.
 */
export function collectEagerlyNear(budgetBytes: number): void {
  if (!process.versions.v8.startsWith(versionKnown)) return;
  let isEager = false;
  setInterval(() => {
    const isNear = wouldExceed(budgetBytes * (isEager ? eagerShare.end : eagerShare.begin));
    if (isNear === isEager) return;
    isEager = isNear;
    setFlagsFromString(isEager ? '--optimize-for-size' : '--no-optimize-for-size');
    // V8 has a separate limit for the growth of buffers, and 1.3 is its default.
    setFlagsFromString(`--external-memory-max-growing-factor=${isEager ? 1.1 : 1.3}`);
    if (isEager) setFlagsFromString('--heap-growing-percent=25');
    else collectByGrowth();
  }, pressureCheckMs).unref();
}

/**
 * Disables pretenuring. By default V8 allocates in the old generation at sites whose objects survived a
 * collection, as all requests do in a burst. From then on, every request's garbage stays until a major
 * collection.
 */
export function disablePretenuring(): void {
  if (process.versions.v8.startsWith(versionKnown)) setFlagsFromString('--no-allocation-site-pretenuring');
}

/**
 * Keeps the optimized code of commands that pause for a while, because compiling it again takes seconds under load.
 *
 * A major collection frees the hidden classes that have had no instance lately, as those of requests then do, and discards all code that
 * depends on them. It also discards the bytecode of functions that have not run during the last few collections, and large writes cause
 * one about every second. V8's idle collection does both at once, and is postponed. Lowering `--memory-reducer-gc-count` instead would
 * abort the process if an idle collection had begun.
 */
export function retainOptimizedCode(): void {
  if (!process.versions.v8.startsWith(versionKnown)) return;
  const forever = 2 ** 30 - 1;
  setFlagsFromString('--no-flush-bytecode');
  setFlagsFromString(`--retain-maps-for-n-gc=${forever}`);
  const delayMsMax = 2 ** 31 - 1;
  setFlagsFromString(`--gc-memory-reducer-start-delay-ms=${delayMsMax}`);
  setFlagsFromString(`--memory-reducer-delay-ms=${delayMsMax}`);
}
