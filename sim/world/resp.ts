/**
 * The RESP side of a simulated node: the product's dispatcher, sessions and update functions, without sockets.
 *
 * Only the parser and the reply encoder are left out. Commands enter as argument lists, and replies leave as values.
 */

import { createHash } from 'node:crypto';
import { LuaScripts } from '../../src/adapters/lua/scripts.ts';
import { unreachable } from '../../src/base/assert.ts';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { Dispatcher } from '../../src/commands/dispatcher.ts';
import { SCRIPT_TRANSACTION } from '../../src/commands/scripting/codec.ts';
import type { ScriptsContext } from '../../src/commands/scripting/scripts-context.ts';
import type { ServerContext } from '../../src/commands/server/server-context.ts';
import { REDIS_VERSION } from '../../src/commands/server/versions.ts';
import { Session } from '../../src/commands/session/session.ts';
import { scriptsContext, transactionFunctionsOf } from '../../src/commands/transaction-functions.ts';
import type { NodeApi } from '../../src/node/api/api.ts';
import { SCRIPT_LIMITS_DEFAULT } from '../../src/ports/scripts.ts';
import {
  DoubleReply,
  ErrorReply,
  MapReply,
  PackedReply,
  type RespValue,
  SetReply,
  SimpleString,
} from '../../src/resp/value.ts';
import { RERUN_LOG, withRerunCheck } from '../monitors/reruns.ts';

/** A command: its name and arguments. */
export type CommandLine = readonly string[];

/** A reply as a RESP2 client library returns it: maps are flat lists, and doubles are text. */
export type Reply = null | number | string | ErrorReply | readonly Reply[];

const notSimulated = 'simulated clients do not ask about the process' as never;

/**
 * All nodes share one Lua state. Real time must not end a script, and the seed is fixed, so that SPOP draws the same
 * member in every replay.
 */
export const SCRIPTS: ScriptsContext = scriptsContext(
  new LuaScripts({ ...SCRIPT_LIMITS_DEFAULT, timeMs: 3_600_000 }, REDIS_VERSION, RERUN_LOG),
  { u32: () => 1 },
);

export const SERVER_CONTEXT: ServerContext = {
  version: 'simulated',
  runId: '0'.repeat(40),
  random: { u32: () => 1 },
  passwordDigest: undefined,
  isLoading: false,
  isDraining: false,
  settings: [],
  sessions: () => [],
  sha256: (bytes) => createHash('sha256').update(bytes).digest('hex'),
  stats: () => unreachable(notSimulated),
  resetStats: () => unreachable(notSimulated),
  poll: () => unreachable(notSimulated),
};

const operations = transactionFunctionsOf(SCRIPTS);

/** `NodeOptions.updates` of simulated nodes: the product's update and transaction functions. */
export const OPERATIONS: ReturnType<typeof transactionFunctionsOf> = new Map(operations).set(
  SCRIPT_TRANSACTION,
  withRerunCheck(operations.get(SCRIPT_TRANSACTION)!),
);

/** What executes the commands of one process. */
export interface CommandLayer {
  readonly dispatcher: Pick<Dispatcher, 'execute'>;
  readonly Session: typeof Session;
}

/** Created for a process's first client, unless the node's factory set one, as for an earlier release. */
export const COMMAND_LAYERS: WeakMap<NodeApi, CommandLayer> = new WeakMap();

/** The checks of `ServerContext.poll`. The workload of blocked clients runs them. */
export const POLLS: WeakMap<NodeApi, Set<() => boolean>> = new WeakMap();

export function commandLayerOf(node: NodeApi): CommandLayer {
  let layer = COMMAND_LAYERS.get(node);
  if (layer === undefined) {
    const checks: Set<() => boolean> = new Set();
    const server: ServerContext = { ...SERVER_CONTEXT, poll: (check) => void checks.add(check) };
    layer = { dispatcher: new Dispatcher(node, server, SCRIPTS), Session };
    POLLS.set(node, checks);
    COMMAND_LAYERS.set(node, layer);
  }
  return layer;
}

/** What clients have sent and received. */
export class Traffic {
  commands = 0;
  bytesSent = 0;
  bytesReturned = 0;
  /** How often each short argument, and so each key, was sent in a command that may write. */
  readonly uses: Map<string, number> = new Map();

  sent(command: CommandLine): void {
    this.commands++;
    for (const word of command) {
      this.bytesSent += word.length;
      if (word.length < 64 && command[0] !== 'GET') this.uses.set(word, (this.uses.get(word) ?? 0) + 1);
    }
  }

  returned(reply: Reply): void {
    if (typeof reply === 'string') this.bytesReturned += reply.length;
    else if (Array.isArray(reply)) for (const item of reply) this.returned(item);
  }
}

/** Where the traffic of a process is counted, if anywhere. */
export const TRAFFIC: WeakMap<NodeApi, Traffic> = new WeakMap();

export interface ConnectionOptions {
  /**
   * The request deadline in milliseconds, by default the node's `requestTimeoutMs`. No command can set it.
   */
  readonly timeoutMs?: number | undefined;
  /** The client's host and port. */
  readonly address?: string;
  /** Receives published messages, encoded. */
  readonly push?: (message: Uint8Array) => void;
  /** Returns false while the client has not read its earlier replies. */
  readonly hasRoom?: () => boolean;
}

/** Commands that belong together, such as MULTI … EXEC. */
export interface Exchange {
  readonly commands: readonly CommandLine[];
  /** Called with one reply for each command when all have replied, and again if one replies twice. */
  done(replies: readonly Reply[]): void;
}

/** Opens a connection and sends all commands as one pipeline. Must run as an input of the node (`Cluster.input`). */
export function sendPipeline(
  node: NodeApi,
  exchanges: readonly Exchange[],
  options: ConnectionOptions = {},
): void {
  sendOnSession(node, openSession(commandLayerOf(node), options), exchanges);
}

/** Like `sendPipeline`, on a connection that is open. */
export function sendOnSession(node: NodeApi, session: Session, exchanges: readonly Exchange[]): void {
  const layer = commandLayerOf(node);
  const traffic = TRAFFIC.get(node);
  let unsent = exchanges.reduce((sum, { commands }) => sum + commands.length, 0);
  for (const exchange of exchanges) {
    const replies: Reply[] = [];
    let waiting = exchange.commands.length;
    for (const [at, command] of exchange.commands.entries()) {
      session.hasMoreInput = --unsent > 0;
      traffic?.sent(command);
      layer.dispatcher.execute(session, command.map(bytesOf), (value) => {
        replies[at] = replyOf(value ?? null);
        traffic?.returned(replies[at]);
        if (--waiting <= 0) exchange.done(replies);
      });
    }
  }
  session.inputEnded();
}

export function openSession(
  layer: Pick<CommandLayer, 'Session'> = { Session },
  { timeoutMs, address = '', push = () => {}, hasRoom = () => true }: ConnectionOptions = {},
): Session {
  const session = new layer.Session(
    { id: 1, address, localAddress: '', createdAt: 0, authenticated: true },
    {
      ...{ push, close: () => {}, afterReplies: (act) => act(), countRejected: () => {}, overfull: false },
      ...{ inputBytesQueued: 0, outputBytesQueued: 0, inputBytes: 0, outputBytes: 0, hasRoom },
    },
  );
  if (timeoutMs !== undefined) session.requestOptions = { timeoutMs };
  return session;
}

/** Copies a reply: its bytes are valid only until the next command. */
export function replyOf(value: RespValue): Reply {
  if (value === null || typeof value === 'number' || typeof value === 'string') return value;
  if (typeof value !== 'object') return Number(value);
  if (value instanceof ErrorReply) return value;
  if (value instanceof Uint8Array) return byteString(value);
  if (value instanceof SimpleString) return value.text;
  if (value instanceof DoubleReply) return String(value.value);
  if (value instanceof SetReply) return value.items.map(replyOf);
  if (value instanceof PackedReply) return replyOf(value.unpacked());
  if (value instanceof MapReply) return value.pairs.flatMap((pair) => pair.map(replyOf));
  return Array.isArray(value) ? value.map(replyOf) : null;
}
