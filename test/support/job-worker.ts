/**
 * A worker process for the queue of `examples/jobs.ts`, which prints each job's start and end. Arguments: `NAME
 * host:port…`
 */

import { setTimeout as delay } from 'node:timers/promises';
import { connect } from '../../client/index.ts';
import { JobQueue } from '../../examples/jobs.ts';

const [name = '', ...nodes] = process.argv.slice(2);
const client = await connect({ nodes });
const report = (what: string, id: string): void =>
  console.log(JSON.stringify({ what, id, worker: name, at: Date.now() }));
await new JobQueue(client, 'jobs').work(
  name,
  async ({ id }, signal) => {
    report('begins', id);
    await delay(20, undefined, { signal });
    report('ends', id);
  },
  { signal: new AbortController().signal, takeOverMs: 1000 },
);
