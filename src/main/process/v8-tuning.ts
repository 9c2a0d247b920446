/** V8 flags for a process that runs only a node or a transfer (docs/internals/runtime.md). */

import { setFlagsFromString } from 'node:v8';

/** The V8 of Node.js 24. Flags vary between versions, and V8 prints an error for an unknown one. */
const versionKnown = '13.6.';

/**
 * Triggers a major collection when the heap and buffers together have grown by 70 %. By default V8 goes by
 * buffer allocations, and under writes collects about once a second. Not for the memory engine.
 */
export function collectByGrowth(): void {
  if (!process.versions.v8.startsWith(versionKnown)) return;
  setFlagsFromString('--external-memory-accounted-in-global-limit');
  setFlagsFromString('--heap-growing-percent=70');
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
 * Keeps optimized code through idle periods. By default V8's idle collection frees the hidden classes that have no
 * instance, as those of requests then do, and discards all code that depends on them.
 */
export function retainOptimizedCode(): void {
  if (process.versions.v8.startsWith(versionKnown)) setFlagsFromString('--no-memory-reducer-favors-memory');
}
