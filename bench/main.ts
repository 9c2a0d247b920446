/**
 * `npm run bench`: runs one benchmark, which is the `main.ts` of its folder, and then stops the processes that it has started.
 * docs/reference/benchmarks.md has the results.
 */

import { stopAll } from './systems/processes.ts';

const summaries: Readonly<Record<string, string>> = {
  cluster: 'throughput, latency and CPU time, beside other stores or another checkout',
  app: "applications' mixes of commands, through one shared connection and through many",
  broad: 'every family of commands and every API with default settings, beside Valkey, Kvrocks and etcd',
  capacity: 'capacity against the number of nodes',
  failover: 'a fixed load while the leader fails, beside Redis or Valkey with Sentinel',
  queue: 'a BullMQ queue',
  changes: 'the cost of the change feed, and the lag of a reader',
  json: 'one field of a JSON document, beside SET, GET and Kvrocks',
  large: 'one node with millions of keys',
  backup: 'backup, export, restore and import',
  engine: 'the storage engine alone',
  codec: 'the RESP codec alone',
};

const usage = `npm run bench -- [BENCHMARK] [options]     the default is cluster; BENCHMARK --help lists its options
${Object.entries(summaries)
  .map(([name, summary]) => `  ${name.padEnd(10)} ${summary}`)
  .join('\n')}\n`;

const isNamed = /^[^-]/.test(process.argv[2] ?? '');
// The benchmark parses the remaining arguments.
const name = isNamed ? process.argv.splice(2, 1)[0]! : 'cluster';
if (!Object.hasOwn(summaries, name)) {
  console.error(`there is no benchmark "${name}"\n\n${usage}`);
  process.exit(2);
}
if (!isNamed && process.argv.includes('--help')) console.log(usage);

for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void stopAll().finally(() => process.exit(130)));

try {
  await import(`./${name}/main.ts`);
} catch (error) {
  console.error((error as Error).message);
  process.exitCode = 1;
}
await stopAll();
// This also ends the load generators and closes the clients.
process.exit();
