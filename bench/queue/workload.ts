/**
 * A BullMQ queue under load. Each producer adds one empty job at a time. The scripts of one connection run one after the
 * other.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import { promptAcknowledgements } from '../load/acknowledgements.ts';
import { openRedis } from '../load/clients.ts';
import type { System } from '../systems/system.ts';
import { cpuMsOf } from '../systems/usage.ts';

export interface QueueLoad {
  readonly producers: number;
  /** Jobs that are processed concurrently. */
  readonly workers: number;
  /** Of the producers, and as many of the workers. */
  readonly connections: number;
  /** The length of the queue's event stream. */
  readonly eventsKept: number;
  readonly db: number;
}

export interface QueueRun {
  readonly perSecond: number;
  /** The servers' CPU time for each job. */
  readonly cpuUs: number;
}

const lateMsMax = 30_000;

/** Adds jobs for `ms`, and ends when the last one is done. */
export async function runQueue(system: System, load: QueueLoad, ms: number): Promise<QueueRun> {
  const { connections, db } = load;
  using _ = promptAcknowledgements(system);
  const clients = Array.from({ length: 2 * connections }, (_, at) => openRedis(system, at, db));
  const streams = { events: { maxLen: load.eventsKept } };
  const queues = clients.slice(connections).map((connection) => new Queue('bench', { connection, streams }));
  let [added, done] = [0, 0];
  let failure: Error | undefined;
  const workers = clients.slice(0, connections).map((connection) => {
    const concurrency = Math.ceil(load.workers / connections);
    const options = { connection, concurrency, removeOnComplete: { count: 0 } };
    return new Worker('bench', async () => void done++, options).on('error', (error) => {
      failure ??= error;
    });
  });
  try {
    await Promise.all([...queues, ...workers].map((each) => each.waitUntilReady()));
    const cpuMsBefore = cpuMsOf(system.processes);
    const beganAt = performance.now();
    const produce = async (_: unknown, at: number): Promise<void> => {
      const queue = queues[at % connections]!;
      for (; performance.now() < beganAt + ms; added++) await queue.add('job', { text: 'x'.repeat(100) });
    };
    await Promise.all(Array.from({ length: load.producers }, produce));
    while (done < added && failure === undefined) {
      if (performance.now() > beganAt + 2 * ms + lateMsMax)
        throw new Error(`only ${done} of ${added} jobs were processed`);
      await sleep(5);
    }
    if (failure !== undefined) throw failure;
    const seconds = (performance.now() - beganAt) / 1000;
    const serverMs = cpuMsOf(system.processes) - cpuMsBefore;
    await Promise.all(workers.map((worker) => worker.close()));
    await queues[0]!.obliterate({ force: true });
    return { perSecond: done / seconds, cpuUs: (serverMs * 1000) / done };
  } finally {
    await Promise.all([
      ...workers.map((worker) => worker.close(true)),
      ...queues.map((queue) => queue.close()),
    ]);
    for (const client of clients) client.disconnect();
  }
}
