/** A single node in this process, on which an append-only file is replayed. It listens on loopback, with a random password. */

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { LOG_SILENT } from '../../ports/log.ts';
import type { Cluster } from '../../transfer/cluster.ts';
import { TransferError } from '../../transfer/errors.ts';
import { formatProblems, loadConfig } from '../config/config.ts';
import { startNode } from '../process/node-process.ts';
import { StartError } from '../process/start-error.ts';
import { openSelectedCluster } from './open-cluster.ts';

/** Another process may take a port between its probe and its use. */
const attemptsMax = 3;
const loadedMsMax = 30_000;

/** Runs `use` with a new node that stores its data in `dataDir`. @throws TransferError */
export async function withScratchNode<T>(dataDir: string, use: (cluster: Cluster) => Promise<T>): Promise<T> {
  const password = randomUUID();
  const { node, http } = await start(dataDir, password);
  try {
    await node.linked(loadedMsMax);
    const seeds = {
      node: `127.0.0.1:${http}`,
      config: '',
      dataDir,
      environment: { DURE_PASSWORD: password },
    };
    const cluster = await openSelectedCluster(seeds, 'import');
    return await use(cluster).finally(() => cluster.close());
  } finally {
    await node.stop();
  }
}

async function start(dataDir: string, password: string) {
  for (let attempt = 1; ; attempt++) {
    const [resp, http] = await freePorts(2);
    const { config, problems } = loadConfig({
      values: {
        dataDir: `${dataDir}/${attempt}`,
        password,
        ports: { resp, http, peer: 0 },
        replicas: 1,
        // The real limits apply when the result is loaded.
        limits: { pairBytesMax: '16MiB', requestTimeoutMs: '1m', scriptTimeMs: '30s' },
      },
    });
    if (config === undefined) throw new Error(formatProblems(problems));
    try {
      return { node: await startNode(config, { log: LOG_SILENT, acceptStorageLoss: false }), http };
    } catch (error) {
      if (!(error instanceof StartError)) throw error;
      if (attempt === attemptsMax)
        throw new TransferError(`cannot start the temporary node for the append-only file: ${error.message}`);
    }
  }
}

async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}
