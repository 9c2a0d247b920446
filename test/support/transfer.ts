/** Helpers for the process tests of `dure backup`, `restore`, `import` and `export`. */

import assert from 'node:assert/strict';
import { openSelectedCluster } from '../../src/main/cli/open-cluster.ts';
import { ErrorReply, type RespValue, SimpleString } from '../../src/resp/value.ts';
import type { Cluster } from '../../src/transfer/cluster.ts';
import { type Argument, RespConnection } from '../../src/transfer/resp-connection.ts';
import type { TestCluster } from './cluster.ts';
import { DURE, type ProcessResult, type RunOptions, TestProcess } from './process.ts';
import { show } from './redis-client.ts';
import { RedisServer } from './redis-server.ts';
import { until } from './wait.ts';

/** Starts `dure ARGS` against a test cluster. */
export function startDure(cluster: TestCluster, args: readonly string[], options?: RunOptions): TestProcess {
  return new TestProcess([...DURE, ...args, '--data-dir', cluster.directory], options);
}

/** Runs `dure ARGS` against a test cluster, and waits for it to exit. */
export function runDure(
  cluster: TestCluster,
  args: readonly string[],
  options?: RunOptions,
): Promise<ProcessResult> {
  return startDure(cluster, args, options).finished(options?.timeoutMs);
}

/** Like `runDure`, and asserts that the exit code is 0. */
export async function runDureOk(
  cluster: TestCluster,
  args: readonly string[],
  options?: RunOptions,
): Promise<ProcessResult> {
  const finished = await runDure(cluster, args, options);
  assert.equal(finished.code, 0, `dure ${args.join(' ')}:\n${finished.stdout}\n${finished.stderr}`);
  return finished;
}

/** Returns a time for `dure restore --at` that follows all earlier writes, and precedes all later ones. */
export async function instant(): Promise<string> {
  const time = Date.now() + 1;
  await until(() => Date.now() > time, 'the clock has advanced');
  return new Date(time).toISOString();
}

/** Opens a test cluster in this process, as the commands do. */
export function openTestCluster(cluster: TestCluster, user = '', password = ''): Promise<Cluster> {
  const environment = password === '' ? {} : { DURE_PASSWORD: password };
  return openSelectedCluster({ node: '', config: '', dataDir: cluster.directory, user, environment }, 'test');
}

/** Starts a real `redis-server` that allows DEBUG, and sends a replica its RDB without delay. */
export function startRedis(flags: readonly string[] = []): Promise<RedisServer> {
  return RedisServer.start(['--enable-debug-command', 'yes', '--repl-diskless-sync-delay', '0', ...flags]);
}

/** Connects to Redis or to a node on loopback. */
export function connectTo(port: number, password?: string): Promise<RespConnection> {
  return RespConnection.open({ host: '127.0.0.1', port, password }, 60_000);
}

/** A reply with its strings as latin1 text. */
export type PlainReply = null | number | bigint | string | PlainReply[];

/** Runs a command. @throws Error on an error reply */
export async function ask(connection: RespConnection, ...args: Argument[]): Promise<PlainReply> {
  return (await askAll(connection, [args]))[0]!;
}

export type Commands = readonly (readonly Argument[])[];

/** Runs commands in one pipeline. @throws Error on an error reply */
export async function askAll(connection: RespConnection, commands: Commands): Promise<PlainReply[]> {
  return (await repliesOf(connection, commands)).map(plainReply);
}

/** Like `askAll`, on a new connection, and returns the replies unconverted. */
export async function send(port: number, commands: Commands): Promise<RespValue[]> {
  const connection = await connectTo(port);
  return repliesOf(connection, commands).finally(() => connection.close());
}

/** Like `send`, and returns the last reply as `show` formats it. */
export async function askAt(port: number, ...commands: Commands): Promise<string> {
  return show((await send(port, commands)).at(-1)!);
}

async function repliesOf(connection: RespConnection, commands: Commands): Promise<RespValue[]> {
  const replies = await connection.pipeline(commands, 600_000);
  const failure = replies.find((reply) => reply instanceof ErrorReply);
  if (failure !== undefined)
    throw new Error(failure.text, { cause: `the reply to ${commands[replies.indexOf(failure)]![0]}` });
  return replies;
}

function plainReply(reply: RespValue): PlainReply {
  if (reply instanceof ErrorReply) throw new Error(reply.text);
  if (reply instanceof SimpleString) return reply.text;
  if (reply instanceof Uint8Array) return Buffer.from(reply).toString('latin1');
  if (Array.isArray(reply)) return reply.map(plainReply);
  return typeof reply === 'number' || typeof reply === 'bigint' ? reply : null;
}
