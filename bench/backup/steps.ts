/** The steps of which the measurements of backups, restores and imports consist. */

import { spawn } from 'node:child_process';
import { randomFillSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { keyName } from '../load/commands.ts';
import { type Nodes, type NodesOptions, programOf, startNodes } from '../systems/dure-nodes.ts';
import { ask, freePort, kill, logTail, loopback, type Started, start, until } from '../systems/processes.ts';
import { memoryOf } from '../systems/usage.ts';

export const valueBytes = 1024;

/** The checkout to run, and the directory in which clusters get their folders. */
export type Installation = Pick<NodesOptions, 'directory' | 'isBuilt' | 'source' | 'isProfiled'>;

/** Yields SETs of every `step`th key, with new values, of which half is random. */
function* sets(keys: number, step: number): Generator<Buffer> {
  const value = Buffer.alloc(valueBytes, 'the quick brown fox jumps over the lazy dog ');
  for (let first = 0; first < keys; first += 256 * step) {
    const commands: Buffer[] = [];
    for (let index = first; index < Math.min(keys, first + 256 * step); index += step) {
      const key = keyName('get', index);
      commands.push(Buffer.from(`*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${valueBytes}\r\n`));
      commands.push(Buffer.from(randomFillSync(value, 0, valueBytes / 2)), Buffer.from('\r\n'));
    }
    yield Buffer.concat(commands);
  }
}

export async function pipeSets(port: number, keys: number, step = 1): Promise<void> {
  const child = spawn('redis-cli', ['-p', String(port), '--pipe'], { stdio: ['pipe', 'ignore', 'inherit'] });
  const [, [code]] = await Promise.all([
    pipeline(Readable.from(sets(keys, step)), child.stdin),
    once(child, 'exit'),
  ]);
  if (code !== 0) throw new Error('redis-cli --pipe got errors');
}

/** Starts `dure` with these arguments, as a client of the nodes. */
export function startCommand(
  { isBuilt = false, source, directory }: Installation,
  nodes: Nodes,
  ...args: readonly string[]
): Started {
  const words = [...programOf(isBuilt, source), ...args, '--node', `${loopback}:${nodes.httpPorts[0]}`];
  return start(`dure ${args[0]}`, process.execPath, words, join(directory, 'output.txt'));
}

/** Waits until a command has exited. Returns its peak memory in bytes. */
export async function finish(command: Started): Promise<number> {
  let bytes = 0;
  const sampling = setInterval(() => {
    bytes = memoryOf(command).bytesMax || bytes;
  }, 50);
  const [code] = await once(command.child, 'exit');
  clearInterval(sampling);
  if (code !== 0) throw new Error(`${command.name} failed:\n${logTail(command)}`);
  return bytes;
}

/** Runs `use` on a new, empty cluster. */
export async function withCluster<T>(
  installation: Installation,
  use: (nodes: Nodes) => Promise<T>,
): Promise<T> {
  const directory = mkdtempSync(join(installation.directory, 'cluster-'));
  const nodes = await startNodes({ ...installation, count: 3, directory });
  try {
    await ask(nodes.respPorts[0]!, 'FLUSHALL');
    return await use(nodes);
  } finally {
    await Promise.all(
      nodes.processes.map((node) => kill(node, installation.isProfiled ? 'SIGTERM' : 'SIGKILL')),
    );
    if (!installation.isProfiled) rmSync(directory, { recursive: true });
  }
}

/** A Redis server from which keys are imported. */
export interface Source {
  readonly server: Started;
  readonly port: number;
  readonly isUp: () => Promise<boolean>;
  /** Writes the keys to `file`. */
  readonly save: () => Promise<unknown>;
}

/** Starts a Redis server, and fills it. @param file a path that ends in `dump.rdb` */
export async function startSource(file: string, keys: number): Promise<Source> {
  const port = await freePort();
  const address = ['--port', String(port), '--bind', loopback];
  const settings = ['--dir', dirname(file), '--save', '', '--repl-diskless-sync-delay', '0'];
  const log = join(dirname(file), 'redis.txt');
  const isUp = async (): Promise<boolean> => (await ask(port, 'PING')) === '+PONG';
  const server = start('redis', 'redis-server', [...address, ...settings], log);
  await until([server], isUp);
  await pipeSets(port, keys);
  return {
    server,
    port,
    isUp,
    save: () => finish(start('SAVE', 'redis-cli', ['-p', String(port), 'SAVE'], log)),
  };
}
