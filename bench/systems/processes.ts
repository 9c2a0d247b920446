/**
 * Starts, polls and stops the measured processes. Each one is registered, so that `stopAll` can stop it at the end, after an
 * error and on Ctrl-C.
 */

import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Target } from '../load/job.ts';

export const loopback = '127.0.0.1';

const registered = new Set<Started>();
const pollMs = 50;
const stopMsMax = 10_000;
let isExiting = false;

export interface Started {
  readonly name: string;
  readonly child: ChildProcess;
  readonly logFile: string;
}

export function start(name: string, command: string, args: readonly string[], logFile: string): Started {
  if (isExiting) throw new Error('interrupted');
  const log = openSync(logFile, 'a');
  const child = spawn(command, args, { stdio: ['ignore', log, log] });
  closeSync(log);
  const started: Started = { name, child, logFile };
  child.on('error', () => registered.delete(started));
  registered.add(started);
  return started;
}

/** Starts a process that has exited again, with the same name and arguments. */
export function restart({ name, child, logFile }: Started): Started {
  return start(name, child.spawnfile, child.spawnargs.slice(1), logFile);
}

function hasExited(child: ChildProcess): boolean {
  return child.pid === undefined || child.exitCode !== null || child.signalCode !== null;
}

/** Sends a signal, and waits until the process has exited. After `stopMsMax`, sends SIGKILL. */
export async function kill(started: Started, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
  const { child } = started;
  if (!hasExited(child)) {
    const timer = setTimeout(() => child.kill('SIGKILL'), stopMsMax);
    child.kill(signal);
    await once(child, 'exit');
    clearTimeout(timer);
  }
  registered.delete(started);
}

/** Stops every process that was started and still runs. */
export async function stopStarted(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
  await Promise.all([...registered].map((started) => kill(started, signal)));
}

/** Does the same, and makes every later `start` fail. */
export async function stopAll(): Promise<void> {
  isExiting = true;
  await stopStarted();
}

/** Returns the last lines that a process wrote, for a message about its failure. */
export function logTail({ logFile }: Started): string {
  return readFileSync(logFile, 'utf8').trimEnd().split('\n').slice(-8).join('\n');
}

/**
 * Polls until `isReady` resolves to true. A rejection, such as a refused connection, counts as false.
 * @throws with the end of their logs, if one of the processes exits, or after `timeoutMs`
 */
export async function until(
  processes: readonly Started[],
  isReady: () => Promise<boolean>,
  timeoutMs = 120_000,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    for (const started of processes) {
      if (hasExited(started.child)) throw new Error(`${started.name} has exited:\n${logTail(started)}`);
    }
    if (await isReady().catch(() => false)) return;
    if (performance.now() > deadline) {
      const logs = processes.map((started) => `${started.name}:\n${logTail(started)}`).join('\n');
      throw new Error(`not ready after ${timeoutMs} ms\n${logs}`);
    }
    await sleep(pollMs);
  }
}

let portNext = 20_000 + (process.pid % 100) * 100;

/** Returns a free port on loopback, below the ephemeral range. */
export async function freePort(): Promise<number> {
  for (;;) {
    portNext = portNext >= 32_000 ? 20_000 : portNext + 1;
    if (await isFree(portNext)) return portNext;
  }
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen({ port, host: loopback }, () => server.close(() => resolve(true)));
  });
}

/**
 * Sends one command on a new connection. Returns the content of a bulk reply, and the first line of any other.
 * @param server a number is a port on loopback
 */
export function ask(server: number | Target, ...words: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(typeof server === 'number' ? { port: server, host: loopback } : server);
    let reply = '';
    socket.setEncoding('latin1');
    socket.setTimeout(3000, () => socket.destroy(new Error('no reply')));
    socket.on('error', reject);
    socket.on('close', () => reject(new Error('closed')));
    socket.on('connect', () => {
      const parts = words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`);
      socket.write(`*${words.length}\r\n${parts.join('')}`);
    });
    socket.on('data', (text: string) => {
      reply += text;
      const head = reply.indexOf('\r\n');
      if (head < 0) return;
      const length = reply.startsWith('$') ? Number(reply.slice(1, head)) : -1;
      if (length >= 0 && reply.length < head + 2 + length) return;
      resolve(length >= 0 ? reply.slice(head + 2, head + 2 + length) : reply.slice(0, head));
      socket.destroy();
    });
  });
}

/** Returns the first line that a command prints, or undefined if it is not installed. */
export function versionOf(command: string, ...args: readonly string[]): string | undefined {
  try {
    return execFileSync(command, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).split(
      '\n',
    )[0];
  } catch {
    return undefined;
  }
}
