/**
 * Preloaded into a node of any release with `--import heap-probe.mjs?port=N`. It answers each HTTP request on that loopback
 * port with the bytes that the main thread has allocated on the V8 heap since the first request.
 *
 * The allocated bytes are the heap's growth plus the bytes that garbage collections have freed. V8 records the heap's size
 * around each collection natively, so no JavaScript of this module runs between two requests. It is plain JavaScript, so that
 * a built checkout does not load Node's TypeScript parser for it.
 */

import { createServer } from 'node:http';
import { GCProfiler, getHeapStatistics } from 'node:v8';

let profiler;
let usedBytesAtStart = 0;
let allocatedBytes = 0;

function sample() {
  if (profiler !== undefined) {
    allocatedBytes += getHeapStatistics().used_heap_size - usedBytesAtStart;
    for (const { beforeGC, afterGC } of profiler.stop().statistics)
      allocatedBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  }
  profiler = new GCProfiler();
  profiler.start();
  usedBytesAtStart = getHeapStatistics().used_heap_size;
  return allocatedBytes;
}

const port = Number(new URL(import.meta.url).searchParams.get('port'));
const server = createServer((_request, response) => {
  response.setHeader('connection', 'close');
  response.end(String(sample()));
});
// The children of a node with several processes inherit the flag, and find the port in use.
server.on('error', () => {});
server.listen(port, '127.0.0.1').unref();
