/**
 * The entry point of the storage engine's worker thread, started by `thread-worker.ts`. Receives tasks and
 * posts reports.
 */

import { getHeapStatistics } from 'node:v8';
import { parentPort, workerData } from 'node:worker_threads';
import { LocalWorker } from '../../engine/worker.ts';
import type { TaskInput } from '../../engine/worker-port.ts';
import { installNativeCrc32 } from '../native-crc32.ts';
import { engineDependencies } from './engine-dependencies.ts';

/** A task on large values leaves many buffers and few objects, so V8 would keep hundreds of MiB of them. */
const bufferBytesMax = 64 * 1024 * 1024;

installNativeCrc32();
const port = parentPort!;
// The thread is dedicated, so only the time slice ends an iteration, to send a progress report.
const worker = new LocalWorker({
  ...engineDependencies(workerData as string),
  iterationCost: Number.POSITIVE_INFINITY,
});
port.on('message', (task: TaskInput) => {
  if (getHeapStatistics().external_memory > bufferBytesMax) globalThis.gc?.();
  worker.run(task, (report) => port.postMessage(report));
});
