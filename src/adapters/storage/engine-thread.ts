/** What the worker thread of the storage engine runs (`thread-worker.ts` starts it): tasks come as messages, and reports go as such. */

import { parentPort, workerData } from 'node:worker_threads';
import { crc32 } from 'node:zlib';
import { accelerateCrc32 } from '../../base/crc32.ts';
import { LocalWorker } from '../../engine/worker.ts';
import type { Task } from '../../engine/worker-port.ts';
import { engineParts } from './engine-dependencies.ts';

accelerateCrc32(crc32);
const port = parentPort!;
// Nobody else needs this thread: the clock alone ends a turn, for a report.
const worker = new LocalWorker({ ...engineParts(workerData as string), turnCost: Number.POSITIVE_INFINITY });
port.on('message', (task: Task) => worker.run(task, (report) => port.postMessage(report)));
