/** BullMQ at its default settings: the worker with the argument `worker`, otherwise the producer (../workers.test.ts). */

import { appendFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

const url = new URL(process.env.REDIS_URL!);
const connection = { host: url.hostname, port: Number(url.port) };
const logError = (what: unknown): void => console.error('ERROR', what);

if (process.argv[2] === 'worker') {
  new Worker('jobs', async (job) => appendFileSync(process.env.RUNS_FILE!, `${job.data}\n`), { connection })
    .on('error', logError)
    .on('failed', (_job, error) => logError(error))
    .on('stalled', (id) => logError(`job ${id} stalled`));
} else {
  const queue = new Queue('jobs', { connection }).on('error', logError);
  let count = 0;
  for (process.stdin.resume(); !process.stdin.readableEnded; await delay(50))
    await queue.add('record', ++count);
  await queue.close();
  console.log('added', count);
}
