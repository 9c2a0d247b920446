/**
 * Runs read-only commands on this node's rows once their read barrier has passed (`src/node/requests/barrier-snapshot.ts`). The
 * commands of one snapshot are atomic, however many keys they name. They change nothing, so if the snapshot cannot answer all of
 * them, their replies are discarded, and they run again as requests.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { KeysSnapshot, NodeApi, RequestOptions } from '../../node/api/api.ts';
import { EVENTS_MISS } from '../../node/api/events.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import type { ReadBarrier } from '../../node/api/read-barrier.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { replyBytes } from '../monitoring/call-size.ts';
import { Call, type CallRunner, type CommandContext } from '../table/command.ts';

/** The most keys of one snapshot. A longer command may need steps. */
export const SNAPSHOT_KEYS_MAX = 128;

/** Like `NodeApi.joinBarrier`, for keys that are read together. Returns undefined unless one barrier serves them all. */
export function joinBarrierOfAll(
  node: NodeApi,
  keys: readonly ByteString[],
  options: RequestOptions,
): ReadBarrier | undefined {
  if (keys.length === 0 || keys.length > SNAPSHOT_KEYS_MAX || (node.eventClasses & EVENTS_MISS) !== 0)
    return undefined;
  // The leader counts each key that joins as a read of its partition, so no key joins in vain.
  const group = node.groupOf(keys[0]!, options);
  for (let at = 1; at < keys.length; at++) if (node.groupOf(keys[at]!, options) !== group) return undefined;
  const barrier = node.joinBarrier(keys[0]!, options);
  for (let at = 1; at < keys.length && barrier !== undefined; at++)
    if (node.joinBarrier(keys[at]!, options) !== barrier) return undefined;
  return barrier;
}

class SnapshotRunner implements CallRunner {
  readonly context: CommandContext;
  readonly data: KeysSnapshot;
  readonly longReplies = 'unchanged';
  readonly replies: RespValue[] = [];

  constructor(context: CommandContext, data: KeysSnapshot) {
    this.context = context;
    this.data = data;
  }

  run(): void {}

  finish(call: Call, reply: RespValue | undefined): void {
    call.replied = true;
    this.replies.push(reply ?? null);
  }
}

function ignoreReply(): void {}

/**
 * Returns the replies of commands that are `Command.readsRows`, or undefined if they must run as requests.
 * @param options those of the connection, with the barrier that all their keys have joined
 */
export function repliesBehindBarrier(
  { context, session }: Call,
  reads: readonly Pick<Call, 'command' | 'args' | 'keys'>[],
  options: RequestOptions,
): readonly RespValue[] | undefined {
  const { node, statistics } = context;
  const snapshot = node.snapshotBehindBarrier(options);
  if (snapshot === undefined) return undefined;
  const { keyspaceHits, keyspaceMisses } = statistics;
  const runner = new SnapshotRunner(context, snapshot);
  let bytes = 0;
  const areAnswered = reads.every(({ command, args, keys }, at) => {
    const call = new Call(runner, session, command, args, keys, undefined, ignoreReply);
    call.runHandler(command.handler!);
    const reply = runner.replies[at];
    bytes += replyBytes(reply);
    return reply !== undefined && bytes <= LARGE_BYTES && (call.isAborted || !mayBeLocalFailure(reply));
  });
  if (areAnswered && snapshot.end()) return runner.replies;
  statistics.keyspaceHits = keyspaceHits;
  statistics.keyspaceMisses = keyspaceMisses;
  return undefined;
}

/** The leader may succeed where this node has failed, as on a damaged part of a collection. */
function mayBeLocalFailure(reply: RespValue): boolean {
  return reply instanceof ErrorReply && reply.code !== 'WRONGTYPE';
}
