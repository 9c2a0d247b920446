/**
 * Server commands: the time, the role, waiting for replicas, and emptying the cluster.
 */

import { OK, type RespValue } from '../../resp/value.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../core/arguments.ts';
import type { Call, HandlerTable } from '../core/command.ts';
import { errorReply } from '../core/error-replies.ts';

const errorTimeout = errorReply('ERR timeout is not an integer or out of range');
const errorLocal = errorReply('ERR value is out of range, value must between 0 and 1');
const errorNotPositive = errorReply('ERR value is out of range, must be positive');
const errorDurability = errorReply(
  'ERR WAITAOF needs storage.durability: always; without it a write is acknowledged before it is on the disk, and WAIT tells how many replicas have it',
);
const errorTimeoutNegative = errorReply('ERR timeout is negative');

/** Seconds and microseconds; the clock of a node counts milliseconds. */
function time(call: Call): void {
  const wall = call.data.wall();
  call.reply([String(Math.floor(wall / 1000)), String((wall % 1000) * 1000)]);
}

/** Every node takes every write, and there are no replication offsets: the role of all is master. */
function role(call: Call): void {
  call.reply(['master', 0, []]);
}

/**
 * Makes every key written so far dead in the whole cluster, of a database or of all. ASYNC and SYNC are the same: the flush is a
 * stamp, below which rows are dead at once; their bytes go later.
 */
function flush(call: Call, database: number | undefined): void {
  const { args } = call;
  if (args.length > 2) syntaxError();
  if (args.length === 2 && !isWord(args[1]!, 'ASYNC') && !isWord(args[1]!, 'SYNC')) syntaxError();
  call.node.flush(
    call.requestOptions,
    (error) => {
      call.context.statistics.keyCount.flushed();
      call.context.statistics.lastLook.flushed(database);
      if (error !== undefined) call.fail(error);
      else call.reply(OK);
    },
    database,
  );
}

/** Replicas beside the coordinator that hold the writes of this connection since its last WAIT. */
function replicasReached(call: Call): number {
  const acknowledgements = call.session.writeAcknowledgements();
  if (acknowledgements !== undefined) return Math.max(0, acknowledgements - 1);
  const live = call.node.members().filter((member) => member.live).length;
  return Math.max(0, Math.min(call.node.replicas, live) - 1);
}

/** The timeout argument of WAIT, in milliseconds. @throws CommandError */
export function waitTimeoutOf(timeout: Uint8Array): number {
  const timeoutMs = clampedIntegerOf(timeout, errorTimeout);
  if (timeoutMs < 0) refuse(errorTimeoutNegative);
  return timeoutMs;
}

/**
 * Waits until so many replicas, beside the coordinator, made the writes of this connection durable: the least over its writes. It ends too
 * with the timeout (0: none), and when no more acknowledgements can come.
 * @param render makes the reply of how many did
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
  call.context.facts.poll(answer);
}

/** `WAIT numreplicas timeout`. */
function wait(call: Call): void {
  waitFor(call, clampedIntegerOf(call.args[1]!), call.args[2]!, (reached) => reached);
}

/** `WAITAOF numlocal numreplicas timeout`: an answered write is on the disk of its coordinator. */
function waitaof(call: Call): void {
  const [, local, replicas, timeout] = call.args;
  const localCount = clampedIntegerOf(local!);
  if (localCount < 0 || localCount > 1) refuse(errorLocal);
  const wanted = clampedIntegerOf(replicas!, errorNotPositive);
  if (wanted < 0) refuse(errorNotPositive);
  const { storageDurable, storageDurability } = call.context.facts.figures();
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
