/**
 * The entry point of the storage engine's worker thread, started by `thread-worker.ts`. Receives tasks and
 * posts reports.
 */

import { parentPort, workerData } from 'node:worker_threads';
import { crc32 } from 'node:zlib';
import { accelerateCrc32 } from '../../base/crc32.ts';
import { LocalWorker } from '../../engine/worker.ts';
import type { Task } from '../../engine/worker-port.ts';
import { engineDependencies } from './engine-dependencies.ts';

accelerateCrc32(crc32);
const port = parentPort!;
// The thread is dedicated, so only the time slice ends an iteration, to send a progress report.
const worker = new LocalWorker({
  ...engineDependencies(workerData as string),
  iterationCost: Number.POSITIVE_INFINITY,
});
port.on('message', (task: Task) => worker.run(task, (report) => port.postMessage(report)));
