/**
 * Commands without keys that a script may call. A script cannot wait for other nodes, so they are answered from the state of the node that
 * runs it, as in Redis Cluster.
 */

import { byteString } from '../../base/bytes.ts';
import { TOPIC_CHANNEL, TOPIC_SHARD, type TopicKind } from '../../node/api/pubsub.ts';
import type { RespValue } from '../../resp/value.ts';
import { clampedIntegerOf, isWord, refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import { waitTimeoutOf } from '../server/commands.ts';
import type { Call, Command, Handler } from '../table/command.ts';

const errorKeyspace = errorReply(
  'ERR INFO KEYSPACE is not allowed from script: it operates on all keys, which are spread over the cluster',
);

/** Commands whose usual handler replies synchronously and changes nothing. */
const unchanged: ReadonlySet<string> = new Set([
  'ping',
  'echo',
  'time',
  'command',
  ...['count', 'docs', 'getkeys', 'getkeysandflags', 'info', 'list'].map((name) => `command|${name}`),
  ...['info', 'keyslot', 'myid', 'myshardid'].map((name) => `cluster|${name}`),
  ...['channels', 'numpat', 'shardchannels'].map((name) => `pubsub|${name}`),
]);

/** Inside a transaction, the usual handler omits the keyspace section. */
function info(call: Call): void {
  if (call.args.some((arg) => isWord(arg, 'KEYSPACE'))) refuse(errorKeyspace);
  call.command.handler!(call);
}

/** Never blocks, as in Redis. No replica has the writes of a script before the script ends. */
function wait(call: Call): void {
  clampedIntegerOf(call.args[1]!);
  waitTimeoutOf(call.args[2]!);
  call.reply(0);
}

function countingSubscribers(kind: TopicKind): Handler {
  return (call) => {
    const { pubsub } = call.node;
    const names = call.args.slice(2);
    call.reply(names.flatMap((name): RespValue[] => [name, pubsub.countAnnounced(kind, byteString(name))]));
  };
}

const replaced: ReadonlyMap<string, Handler> = new Map([
  ['info', info],
  ['wait', wait],
  ['pubsub|numsub', countingSubscribers(TOPIC_CHANNEL)],
  ['pubsub|shardnumsub', countingSubscribers(TOPIC_SHARD)],
]);

/** Returns the handler that a keyless command uses in scripts, or undefined if scripts may not call it. */
export function keylessHandlerOf({ fullName, handler }: Command): Handler | undefined {
  return unchanged.has(fullName) || fullName.endsWith('|help') ? handler : replaced.get(fullName);
}

/** Returns true if the handler reads the state of the node. */
export function needsServer({ spec, fullName }: Command): boolean {
  return fullName === 'info' || spec.family === 'cluster' || spec.family === 'pubsub';
}
