/**
 * What TLS costs: a replicated SET with TLS between three nodes beside one without, and a GET of clients that use TLS beside
 * redis-server with TLS.
 *
 * `node bench/tls/main.ts [--rounds 9] [--requests 20000] [--connections 50] [--bytes 100]`
 *
 * redis-benchmark sends the same number of requests to each, in turns. What counts is the processor time of the servers, an
 * operation: the lower quartile of the rounds, since whatever else the machine does only adds to it.
 */

import { execFile } from 'node:child_process';
import { createPublicKey } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { makeAuthority, makeKey, signNode } from '../../src/adapters/net/certificate-authority.ts';
import { startNodes } from '../cluster/dure-nodes.ts';
import { cpuTime, endAll, endStarted, freePort, start, type TestProcess } from '../cluster/processes.ts';

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '9' },
    requests: { type: 'string', default: '20000' },
    connections: { type: 'string', default: '50' },
    bytes: { type: 'string', default: '100' },
  },
});

const run = promisify(execFile);
const directory = mkdtempSync(join(tmpdir(), 'dure-bench-tls-'));
const fileOf = (name: string, text: string): string => {
  const path = join(directory, name);
  writeFileSync(path, text);
  return path;
};
const authority = makeAuthority('bench');
const key = makeKey();
const publicKey = createPublicKey(key).export({ type: 'spki', format: 'pem' }).toString();
const peers = {
  authorityFile: fileOf('authority.crt', authority.cert),
  authorityKeyFile: fileOf('authority.key', authority.key),
};
const certificateFile = fileOf('server.crt', signNode(authority, 'localhost', publicKey));
const keyFile = fileOf('server.key', key);

interface Server {
  readonly name: string;
  readonly port: number;
  readonly processes: readonly TestProcess[];
  readonly words: readonly string[];
}

const tlsWords = ['--tls', '--cacert', peers.authorityFile];

async function nodes(
  name: string,
  count: number,
  settings: object,
  words: readonly string[],
): Promise<Server> {
  const own = join(directory, name.replaceAll(' ', '-'));
  const { respPorts, processes } = await startNodes({ count, directory: own, settings: { ...settings } });
  return { name, port: respPorts[0]!, processes, words };
}

async function redis(name: string, words: readonly string[]): Promise<Server> {
  const port = await freePort();
  const hasTls = words.length > 0;
  const own = join(directory, name.replaceAll(' ', '-'));
  mkdirSync(own);
  const tls = [
    '--tls-cert-file',
    certificateFile,
    '--tls-key-file',
    keyFile,
    '--tls-ca-cert-file',
    peers.authorityFile,
  ];
  const ports = hasTls
    ? ['--port', '0', '--tls-port', String(port), '--tls-auth-clients', 'no', ...tls]
    : ['--port', String(port)];
  const args = [...ports, '--bind', '127.0.0.1', '--save', '', '--dir', own];
  return { name, port, processes: [start(name, 'redis-server', args, join(own, 'output.txt'))], words };
}

/** @returns microseconds of the servers an operation */
async function measure({ port, words, processes }: Server, operation: string): Promise<number> {
  const before = cpuTime(processes)!;
  const load = ['-c', flags.connections, '-n', flags.requests, '-d', flags.bytes, '-r', '10000', '-q'];
  await run('redis-benchmark', ['-h', '127.0.0.1', '-p', String(port), ...words, ...load, '-t', operation]);
  const after = cpuTime(processes)!;
  return ((after.userMs + after.systemMs - before.userMs - before.systemMs) * 1000) / Number(flags.requests);
}

/** Measures servers in turns, and compares each pair. */
async function compare(operation: string, servers: readonly Server[]): Promise<void> {
  const times = servers.map((): number[] => []);
  // The first round warms up.
  for (let round = 0; round <= Number(flags.rounds); round++) {
    const order = servers.map((_, at) => (round % 2 === 0 ? at : servers.length - 1 - at));
    for (const at of order) {
      const time = await measure(servers[at]!, operation);
      if (round > 0) times[at]!.push(time);
    }
  }
  const typical = times.map((each) => each.toSorted((a, b) => a - b)[each.length >> 2]!);
  servers.forEach(({ name }, at) => {
    const [least, most] = [Math.min(...times[at]!), Math.max(...times[at]!)];
    const ratio = at % 2 === 1 ? `  ${(typical[at]! / typical[at - 1]!).toFixed(2)} x` : '';
    const range = `(${least.toFixed(1)} to ${most.toFixed(1)})`;
    process.stdout.write(
      `${operation.toUpperCase()}  ${name.padEnd(28)} ${typical[at]!.toFixed(1).padStart(6)} us ${range}${ratio}\n`,
    );
  });
}

try {
  await compare('set', [
    await nodes('3 nodes', 3, {}, []),
    await nodes('3 nodes, TLS between them', 3, { peers }, []),
  ]);
  await endStarted();
  const tls = { certificateFile, keyFile };
  await compare('get', [
    await nodes('1 node', 1, {}, []),
    await nodes('1 node, clients by TLS', 1, { tls }, tlsWords),
    await redis('redis', []),
    await redis('redis, clients by TLS', tlsWords),
  ]);
} finally {
  await endAll();
  rmSync(directory, { recursive: true, force: true });
}
