/**
 * Helpers for commands whose work or reply grows with a collection. See "Long commands" in
 * docs/internals/requests.md.
 */

import { CodedError } from '../../base/errors.ts';
import {
  forEachInSteps,
  isSteps,
  runWithin,
  STEP_ITEMS,
  type Steps,
  type Stepwise,
} from '../../base/steps.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import {
  ChunkWriter,
  encodedBulk,
  flattened,
  LONG_REPLY_BYTES_MAX,
  replyTooLongError,
} from '../../resp/long-reply.ts';
import { MapReply, type RespValue, SetReply } from '../../resp/value.ts';
import { CommandError } from '../error-replies.ts';
import { replyBytes } from '../monitoring/call-size.ts';
import type { Call } from '../table/command.ts';

/** Passes the result of `work` to `then`. Replies itself if the work or `then` throws. */
export function afterSteps<T>(call: Call, work: Stepwise<T>, then: (result: T) => void): void {
  if (isSteps(work)) call.data.runSteps(finished(call, work, then));
  else then(work);
}

function* finished<T>(call: Call, steps: Steps<T>, then: (result: T) => void): Steps<void> {
  try {
    then(yield* steps);
  } catch (error) {
    if (error instanceof CommandError && !call.replied) call.reply(error.reply);
    else call.recover(error);
  }
}

/** Replies with the result of `work`. */
export function replyAfterSteps(call: Call, work: Stepwise<RespValue>): void {
  afterSteps(call, work, (reply) => call.reply(flattened(reply)));
}

/**
 * Runs a read on a collection that may change as soon as the read pauses. Returns undefined if the leader must run it instead: it
 * takes long, a part is unreadable on this node, or the reply is so large that it needs the leader's budget.
 */
export function replyWithoutPause(run: () => Stepwise<RespValue>): RespValue | undefined {
  try {
    const work = run();
    const reply = isSteps(work) ? resultWithin(work) : work;
    return reply === undefined || replyBytes(reply) > LARGE_BYTES ? undefined : flattened(reply);
  } catch (error) {
    if (error instanceof CommandError) return error.reply;
    if (error instanceof CodedError) return undefined;
    throw error;
  }
}

function resultWithin(steps: Steps<RespValue>): RespValue | undefined {
  const step = runWithin(steps);
  return step.done === true ? step.value : undefined;
}

/** With `map` and `flat`, each item is rendered as a pair. `flat` is an array of both halves of each. */
export type ListShape = 'array' | 'set' | 'map' | 'flat';

/**
 * Returns the reply that lists `items`. A large one is encoded as it is built, and must pass through `flattened`
 * if it is part of another reply.
 * @throws CodedError if it exceeds `LONG_REPLY_BYTES_MAX`
 */
export function* listReply<T>(
  items: readonly T[],
  render: (item: T, at: number) => RespValue,
  shape: ListShape = 'array',
): Steps<RespValue> {
  const values: RespValue[] = [];
  let at = 0;
  for (let bytes = 0; at < items.length && bytes <= LARGE_BYTES;) {
    const value = render(items[at]!, at);
    values.push(value);
    bytes += replyBytes(value);
    if (++at % STEP_ITEMS === 0 || at === items.length) yield;
  }
  if (at === items.length) return shaped(values, shape);
  const writer = new ChunkWriter();
  writer.header(shape === 'flat' ? 'array' : shape, shape === 'flat' ? 2 * items.length : items.length);
  const write = (value: RespValue): void => {
    if (shape === 'map' || shape === 'flat') for (const half of value as RespValue[]) writer.value(half);
    else writer.value(value);
  };
  yield* forEachInSteps(values, write);
  for (let stepEnd = 0; at < items.length; at++) {
    write(render(items[at]!, at));
    if (writer.length > LONG_REPLY_BYTES_MAX) throw replyTooLongError(LONG_REPLY_BYTES_MAX);
    if (at % STEP_ITEMS !== 0 && writer.length < stepEnd) continue;
    stepEnd = writer.length + LARGE_BYTES;
    yield;
  }
  return writer.end();
}

/** Returns the reply of one bulk string. A large one is encoded here, since each later stage would copy it at once. */
export function bulkReply(bytes: Uint8Array): Stepwise<RespValue> {
  if (bytes.length <= LARGE_BYTES) return bytes;
  if (bytes.length > LONG_REPLY_BYTES_MAX) throw replyTooLongError(LONG_REPLY_BYTES_MAX);
  return encodedBulk(bytes);
}

/**
 * Returns the reply that lists the values of keys. A transaction can return a large one only if it is encoded. One that is too large
 * even then stays as it is, and fails its transaction, so that the origin can read the keys one by one.
 */
export function valuesReply(call: Call, values: readonly (Uint8Array | null)[]): Stepwise<RespValue> {
  const bytes = call.isInTransaction
    ? values.reduce((sum, value) => sum + (value?.length ?? 0) + bulkHeaderBytes, 0)
    : 0;
  return bytes > LARGE_BYTES && bytes < LONG_REPLY_BYTES_MAX ? encodedValues(values) : values;
}

const bulkHeaderBytes = 16;

function* encodedValues(values: readonly (Uint8Array | null)[]): Steps<RespValue> {
  const writer = new ChunkWriter();
  writer.header('array', values.length);
  for (let at = 0, stepEnd = LARGE_BYTES; at < values.length; at++) {
    const value = values[at] ?? null;
    writer.nested(value !== null && value.length > LARGE_BYTES ? yield* encodedBulk(value) : value);
    if (writer.length < stepEnd && (at + 1) % STEP_ITEMS !== 0) continue;
    stepEnd = writer.length + LARGE_BYTES;
    yield;
  }
  return writer.end();
}

function shaped(values: RespValue[], shape: ListShape): RespValue {
  if (shape === 'array') return values;
  if (shape === 'set') return new SetReply(values);
  const pairs = values as [RespValue, RespValue][];
  if (shape === 'map') return new MapReply(pairs);
  // `Array.flat` takes ten times as long.
  const halves: RespValue[] = [];
  for (const [first, second] of pairs) halves.push(first, second);
  return halves;
}
