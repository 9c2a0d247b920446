/** The ways in which a row puts load on a system. All keep 64 requests in flight, unless they say otherwise. */

import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Redis } from 'ioredis';
import type * as ClientApi from '../../client/index.ts';
import {
  finish,
  type Installation,
  startCommand,
  startSource,
  valueBytes,
  withCluster,
} from '../backup/steps.ts';
import { promptAcknowledgements } from '../load/acknowledgements.ts';
import { openRedis } from '../load/clients.ts';
import { encodeCommand, keyText } from '../load/commands.ts';
import type { LoadJob, Recipe } from '../load/job.ts';
import { runQueue } from '../queue/workload.ts';
import { checkout, type Nodes } from '../systems/dure-nodes.ts';
import { ask, kill, type Started, until } from '../systems/processes.ts';
import { cpuMsOf, untilQuiet, withChildren } from '../systems/usage.ts';
import type { Dataset } from './datasets.ts';
import { type Figures, isDure, type Row, type Trial } from './row.ts';

const connections = 64;
/** The longest wait for the flushes and compactions that a trial has left. */
const quietMsMax = 10_000;

/** Starts counting CPU time. The returned function waits for the background work, and returns the milliseconds. */
function meter(processes: readonly Started[]): () => Promise<number> {
  const beforeMs = cpuMsOf(processes);
  return async () => {
    // Redis rewrites its log in a child process.
    await untilQuiet(withChildren(processes), quietMsMax);
    return cpuMsOf(processes) - beforeMs;
  };
}

async function generate(
  trial: Trial,
  job: Pick<LoadJob, 'operation' | 'keys' | 'valueBytes'> & Partial<LoadJob>,
) {
  const { system, load, leadMs, measureMs, seed } = trial;
  const { protocol, targets, waitReplicas, waitsForFsync, processes } = system;
  let cpuMs = meter(processes);
  const { operations, elapsedMs, latency, errors, firstError } = await load.perform(
    {
      ...{ protocol, targets, waitReplicas, waitsForFsync, connections, pipeline: 1, seed },
      ...{ isRouted: false, isOnce: false, isDrained: true, warmUpMs: leadMs, measureMs },
      ...job,
    },
    () => {
      cpuMs = meter(processes);
    },
  );
  if (errors > 0) throw new Error(`${errors} errors, the first: ${firstError}`);
  const cpuUs = ((await cpuMs()) * 1000) / operations;
  return { operations, perSecond: (operations * 1000) / elapsedMs, cpuUs, p99Ms: latency.p99Us / 1000 };
}

export type Shape = Partial<Pick<LoadJob, 'pipeline' | 'connections'>>;

/** Sends a recipe with the load generator. Dure gets its HTTP request if it has one, and the others its commands. */
export function requests(operation: Recipe, { keys, valueBytes }: Dataset, shape: Shape = {}): Row['run'] {
  return (trial) => {
    const { httpTargets: targets } = trial.system;
    const route =
      operation.http !== undefined && targets !== undefined && ({ protocol: 'http', targets } as const);
    return generate(trial, { operation, keys, valueBytes, ...shape, ...route });
  };
}

/** Publishes to one channel, whose subscribers are spread over the nodes, and checks that each received every message. */
export function messages(subscribers: number, valueBytes: number): Row['run'] {
  const operation = { commands: [['PUBLISH', 'news', '<value>']], replyTypes: ':', isWrite: false };
  const messageBytes = encodeCommand(['message', 'news', 'x'.repeat(valueBytes)]).length;
  const subscribedBytes = '*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n'.length;
  return async (trial) => {
    const { targets, processes } = trial.system;
    const sockets = Array.from({ length: subscribers }, (_, at) => connect(targets[at % targets.length]!));
    try {
      for (const socket of sockets) socket.write(encodeCommand(['SUBSCRIBE', 'news']));
      await Promise.all(sockets.map((socket) => once(socket, 'data')));
      for (const socket of sockets) socket.on('error', () => {}).resume();
      const figures = await generate({ ...trial, leadMs: 0 }, { operation, keys: 1, valueBytes });
      const bytes = subscribedBytes + figures.operations * messageBytes;
      await until(processes, async () => sockets.every(({ bytesRead }) => bytesRead === bytes), 5000).catch(
        () => {
          throw new Error(
            `subscribers received ${sockets.map(({ bytesRead }) => bytesRead)} of ${bytes} bytes`,
          );
        },
      );
      return figures;
    } finally {
      for (const socket of sockets) socket.destroy();
    }
  };
}

/**
 * Runs callers in this process.
 * @param call is given the caller's number, and returns how many requests it counts as
 * @param countsCaller adds the CPU time of this process
 */
async function callInLoops(
  { system, leadMs, measureMs }: Trial,
  callers: number,
  countsCaller: boolean,
  call: (caller: number) => Promise<number>,
): Promise<Figures> {
  const loop = async (ms: number): Promise<number> => {
    const endAt = performance.now() + ms;
    let done = 0;
    const repeat = async (_: unknown, caller: number): Promise<void> => {
      do {
        const count = await call(caller);
        done += count;
      } while (performance.now() < endAt);
    };
    await Promise.all(Array.from({ length: callers }, repeat));
    return done;
  };
  await loop(leadMs);
  const [cpuMs, ownBefore, beganAt] = [meter(system.processes), process.cpuUsage(), performance.now()];
  const done = await loop(measureMs);
  const perSecond = (done * 1000) / (performance.now() - beganAt);
  const serversUs = (await cpuMs()) * 1000;
  const { user, system: kernel } = process.cpuUsage(ownBefore);
  return { perSecond, cpuUs: (serversUs + (countsCaller ? user + kernel : 0)) / done };
}

async function withClients<T>(
  { system }: Trial,
  count: number,
  use: (clients: Redis[]) => Promise<T>,
): Promise<T> {
  const clients = Array.from({ length: count }, (_, at) => openRedis(system, at));
  try {
    return await use(clients);
  } finally {
    for (const client of clients) client.disconnect();
  }
}

/** Iterates over the key space on eight connections. A hundred keys count as one request. */
export const scanKeys: Row['run'] = (trial) =>
  withClients(trial, 8, (clients) => {
    const cursors = clients.map(() => '0');
    return callInLoops(trial, clients.length, false, async (at) => {
      const [cursor, keys] = await clients[at]!.scanBuffer(cursors[at]!, 'COUNT', 100);
      cursors[at] = cursor.toString();
      return keys.length / 100;
    });
  });

/** Imports `dure/client` or `dure` of a checkout. */
export function importApi<Api>(
  { source = checkout, isBuilt }: Installation,
  folder: 'client' | 'embed',
): Promise<Api> {
  return import(pathToFileURL(join(source, isBuilt ? `dist/${folder}/index.js` : `${folder}/index.ts`)).href);
}

/** The same call in Dure's API and in ioredis. A read resolves to something other than null, undefined or false. */
export interface Call {
  readonly dure: (space: ClientApi.Space<string>, key: string, api: typeof ClientApi) => Promise<unknown>;
  readonly redis: (client: Redis, key: string) => Promise<unknown>;
  readonly isRead: boolean;
}

/**
 * Calls Dure through its embedded node or `dure/client`, and the others through 64 connections of ioredis. The CPU time
 * includes the caller's, since that of an embedded node cannot be told apart from it.
 */
export function calls({ dure, redis, isRead }: Call, { prefix, keys }: Dataset): Row['run'] {
  const repeat = (trial: Trial, call: (caller: number, key: string) => Promise<unknown>): Promise<Figures> =>
    callInLoops(trial, connections, true, async (caller) => {
      const key = prefix + keyText(Math.floor(Math.random() * keys));
      if (!(await call(caller, key)) && isRead) throw new Error(`${key} has no value`);
      return 1;
    });
  return async (trial) => {
    const { system, embedded, installation } = trial;
    using _ = isRead ? undefined : promptAcknowledgements(system);
    if (!isDure(system))
      return await withClients(trial, connections, (clients) =>
        repeat(trial, (at, key) => redis(clients[at]!, key)),
      );
    const api = await importApi<typeof ClientApi>(installation, 'client');
    if (embedded !== undefined) return repeat(trial, (_, key) => dure(embedded, key, api));
    const nodes = system.targets.map(({ host, port }) => `${host}:${port}`);
    await using client = await api.connect({ nodes, codec: api.textCodec });
    return await repeat(trial, (_, key) => dure(client, key, api));
  };
}

/** Adds and processes 32 jobs of BullMQ at a time. A job counts as one request. */
export const jobs: Row['run'] = ({ system, measureMs }) =>
  runQueue(system, { producers: 32, workers: 32, connections: 16, eventsKept: 10_000, db: 0 }, measureMs);

/**
 * Loads keys of 1 KiB into a new cluster, twenty for each millisecond of the trial. A key counts as one request. The
 * other systems get as many pipelined SETs, which is how they are loaded while they have replicas.
 */
export function transfer(kind: 'import' | 'restore'): Row['run'] {
  return async (trial) => {
    const keys = Math.ceil(20 * trial.measureMs);
    if (!isDure(trial.system)) {
      const operation = { commands: [['SET', `${kind}:<key>`, '<value>']], replyTypes: '+', isWrite: true };
      return generate(trial, { operation, keys, valueBytes, pipeline: 64, connections: 8, isOnce: true });
    }
    const { installation } = trial;
    const directory = mkdtempSync(join(installation.directory, `${kind}-`));
    const [file, repository] = [join(directory, 'dump.rdb'), join(directory, 'backups')];
    const command = (nodes: Nodes, ...args: string[]) => finish(startCommand(installation, nodes, ...args));
    const source = await startSource(file, keys);
    await source.save();
    await kill(source.server);
    if (kind === 'restore') {
      await withCluster(installation, async (nodes) => {
        await command(nodes, 'import', file);
        await command(nodes, 'backup', repository);
      });
    }
    return withCluster(installation, async (nodes) => {
      const [cpuMs, beganAt] = [meter(nodes.processes), performance.now()];
      await command(nodes, kind, kind === 'import' ? file : repository);
      const perSecond = (keys * 1000) / (performance.now() - beganAt);
      const cpuUs = ((await cpuMs()) * 1000) / keys;
      await until(
        nodes.processes,
        async () => (await ask(nodes.respPorts[0]!, 'DBSIZE')) === `:${keys}`,
        10_000,
      );
      rmSync(directory, { recursive: true });
      return { perSecond, cpuUs };
    });
  };
}
