/** What V8's garbage collector is told in a process that is nothing but a node (docs/internals/runtime.md). */

import { setFlagsFromString } from 'node:v8';

/** Of V8 in Node.js 24. Flags come and go with versions, and one that V8 does not know is an error message. */
const versionKnown = '13.6.';

/**
 * Has the whole heap collected when heap and buffers together have grown by 70 %. Left alone, V8 goes by the buffers that were made, and
 * under writes does it about once a second. For a node that keeps its rows on disk.
 */
export function collectByGrowth(): void {
  if (!process.versions.v8.startsWith(versionKnown)) return;
  setFlagsFromString('--external-memory-accounted-in-global-limit');
  setFlagsFromString('--heap-growing-percent=70');
}

/**
 * Has all objects made in the young generation. Left alone, V8 makes them in the old one where those of the same line of code outlived a
 * collection, as all requests do in a burst; and from then on each request keeps its garbage until the whole heap is collected.
 */
export function allocateYoung(): void {
  if (process.versions.v8.startsWith(versionKnown)) setFlagsFromString('--no-allocation-site-pretenuring');
}
