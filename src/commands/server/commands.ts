/** Server commands: TIME, ROLE, WAIT, WAITAOF, FLUSHDB and FLUSHALL. */

import { OK, type RespValue } from '../../resp/value.ts';
import { clampedIntegerOf, integerFrom, isWord, refuse, syntaxError } from '../arguments.ts';
import {
  ERROR_NOT_POSITIVE,
  ERROR_TIMEOUT_NEGATIVE,
  ERROR_TIMEOUT_NOT_INTEGER,
  errorReply,
} from '../error-replies.ts';
import { masterRoleOf } from '../replication/replicas.ts';
import type { Call, HandlerTable } from '../table/command.ts';

const errorLocal = errorReply('ERR value is out of range, value must between 0 and 1');
const errorDurability = errorReply(
  'ERR WAITAOF needs storage.durability: always; otherwise writes are acknowledged before they reach the disk; use WAIT to count the replicas that have them',
);

/** Replies with seconds and microseconds. The node's clock has millisecond resolution. */
function time(call: Call): void {
  const wall = call.time();
  call.reply([String(Math.floor(wall / 1000)), String((wall % 1000) * 1000)]);
}

/**
 * Every node accepts writes and reports the role master, except to a client that a Sentinel has sent here for a replica.
 */
function role(call: Call): void {
  const master = call.context.masters.masterOfReplica(call.session);
  call.reply(
    master === undefined
      ? masterRoleOf(call.context)
      : ['slave', master.host, master.respPort, 'connected', 0],
  );
}

/** @throws CommandError */
export function checkFlushArguments(args: readonly Uint8Array[]): void {
  if (args.length > 2) syntaxError();
  if (args.length === 2 && !isWord(args[1]!, 'ASYNC') && !isWord(args[1]!, 'SYNC')) syntaxError();
}

/**
 * Deletes all keys of one database, or of all, across the cluster. ASYNC and SYNC are equivalent: the flush
 * mark is a timestamp that immediately hides older rows, and their space is reclaimed later.
 */
function flush(call: Call, database: number | undefined): void {
  checkFlushArguments(call.args);
  call.node.flush(
    call.requestOptions,
    (error) => {
      call.context.statistics.keyCount.flushed();
      call.context.statistics.keyspaceCache.flushed(database);
      if (error !== undefined) call.fail(error);
      else call.reply(OK);
    },
    database,
  );
}

/**
 * Returns how many replicas, excluding the leader, have acknowledged this connection's writes since its
 * last WAIT.
 */
function replicasReached(call: Call): number {
  const acknowledgements = call.session.writeAcknowledgements();
  if (acknowledgements !== undefined) return Math.max(0, acknowledgements - 1);
  const live = call.node.members().filter((member) => member.live).length;
  return Math.max(0, Math.min(call.node.replicas, live) - 1);
}

/** Parses the timeout argument of WAIT, in milliseconds. @throws CommandError */
export function waitTimeoutOf(timeout: Uint8Array): number {
  const timeoutMs = clampedIntegerOf(timeout, ERROR_TIMEOUT_NOT_INTEGER);
  if (timeoutMs < 0) refuse(ERROR_TIMEOUT_NEGATIVE);
  return timeoutMs;
}

/**
 * Waits until `wanted` replicas, excluding the leader, have acknowledged every write of this connection.
 * Also returns on timeout (0 means none), or when no more acknowledgements can arrive.
 * @param render builds the reply from the number of replicas reached
 */
function waitFor(
  call: Call,
  wanted: number,
  timeout: Uint8Array,
  render: (reached: number) => RespValue,
): void {
  const timeoutMs = waitTimeoutOf(timeout);
  const { session, node } = call;
  const deadline = timeoutMs === 0 ? Infinity : node.monotonic() + timeoutMs;
  const answer = (): boolean => {
    const reached = replicasReached(call);
    const isOver = session.writesSettled() || node.monotonic() >= deadline || session.closed;
    if (reached < wanted && !isOver) return false;
    session.blocked = false;
    session.writesAnswered();
    call.reply(render(reached));
    return true;
  };
  if (answer()) return;
  session.blocked = true;
  session.expediteWrites();
  call.context.server.poll(answer);
}

/** `WAIT numreplicas timeout`. */
function wait(call: Call): void {
  waitFor(call, clampedIntegerOf(call.args[1]!), call.args[2]!, (reached) => reached);
}

/** `WAITAOF numlocal numreplicas timeout`. An acknowledged write is already on its leader's disk. */
function waitaof(call: Call): void {
  const [, local, replicas, timeout] = call.args;
  const localCount = clampedIntegerOf(local!);
  if (localCount < 0 || localCount > 1) refuse(errorLocal);
  const wanted = integerFrom(0, replicas!, ERROR_NOT_POSITIVE);
  const { storageDurable, storageDurability } = call.context.server.stats();
  if (!storageDurable || storageDurability !== 'always') refuse(errorDurability);
  waitFor(call, wanted, timeout!, (reached) => [1, reached]);
}

export const SERVER_HANDLERS: HandlerTable = {
  time,
  role,
  flushall: (call) => flush(call, undefined),
  flushdb: (call) => flush(call, call.session.database),
  wait,
  waitaof,
};
