/**
 * The entry point of the thread for long scripts, started by `thread-scripts.ts`. It runs one script at a time, and
 * blocks while the node executes each of its commands. The node enforces the time limit.
 */

import { workerData } from 'node:worker_threads';
import { CodedError } from '../../base/errors.ts';
import type { Log } from '../../ports/log.ts';
import type { ScriptHost } from '../../ports/scripts.ts';
import type { RespValue } from '../../resp/value.ts';
import { LuaScripts } from './scripts.ts';
import {
  decodeValue,
  encodeValue,
  ThreadChannel,
  type ThreadSetup,
  type ToNode,
  type ToThread,
} from './thread-channel.ts';

/** Thrown through the script when the node abandons it. */
class Aborted {}

const { port, memory, limits, version } = workerData as ThreadSetup;
const channel = new ThreadChannel<ToNode, ToThread>(port, memory, 'thread');

function receive(): ToThread {
  for (;;) {
    const message = channel.receive(Number.POSITIVE_INFINITY);
    if (message !== undefined) return message;
  }
}

function ask(kind: 'call' | 'permits', args: readonly Uint8Array[]): RespValue {
  channel.send({ kind, bytes: encodeValue(args) });
  const answer = receive();
  if (answer.kind !== 'reply') throw new Aborted();
  return decodeValue(answer.bytes);
}

const host: ScriptHost<RespValue> = {
  call: (args) => ask('call', args),
  permits: (args) => (ask('permits', args) as boolean | null) ?? undefined,
};

const log: Log = {
  write: (level, event, fields = {}) => {
    channel.send({ kind: 'log', level, event, fields });
    // Waiting keeps a script that logs in a loop from filling the channel.
    if (receive().kind !== 'reply') throw new Aborted();
  },
};

const scripts = new LuaScripts({ ...limits, timeMs: Number.POSITIVE_INFINITY }, version, log);
scripts.prepare();
channel.send({ kind: 'ready' });

for (;;) {
  const message = receive();
  if (message.kind !== 'run') continue;
  const { sha, name, seed, bytes } = message;
  const [source, keys, args] = decodeValue(bytes) as [Uint8Array, Uint8Array[], Uint8Array[]];
  try {
    const reply = scripts.run({ sha, source }, keys, args, seed, host, name);
    channel.send({ kind: 'result', bytes: encodeValue(reply) });
  } catch (error) {
    if (error instanceof CodedError) channel.send({ kind: 'failure', message: error.message });
    else if (!(error instanceof Aborted)) throw error;
  }
}
