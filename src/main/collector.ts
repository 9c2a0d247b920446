/** When V8 looks through the whole heap of a node that keeps its rows on disk (docs/design/runtime.md). */

import { setFlagsFromString } from 'node:v8';

/** Of V8 in Node.js 24. Flags come and go with versions, and one that V8 does not know is an error message. */
const versionKnown = '13.6.';

/**
 * Has it done when heap and buffers together have grown by 70 %. Left alone, V8 goes by the buffers that were made, and under writes
 * does it about once a second. Only for a process that is nothing but a node.
 */
export function collectByGrowth(): void {
  if (!process.versions.v8.startsWith(versionKnown)) return;
  setFlagsFromString('--external-memory-accounted-in-global-limit');
  setFlagsFromString('--heap-growing-percent=70');
}
