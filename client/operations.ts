/** Stateless builders that turn key operations into commands and parse their replies. */

import { utf8Text } from '../src/base/bytes.ts';
import { MapReply, type RespValue } from '../src/resp/value.ts';
import type { Operation } from './call.ts';
import type { Argument } from './connection.ts';
import { DureError, invalid } from './errors.ts';
import { slotOfText } from './topology.ts';

/**
 * An opaque causal context that identifies the versions of a key that a read saw. Pass it to a write to
 * replace exactly those versions.
 */
export type Context = Uint8Array;

/** All sibling values of a key, undecoded, and their causal context. */
export interface RawVersions {
  readonly values: readonly Uint8Array[];
  readonly context: Context;
  readonly isDocument: boolean;
}

/** The `DURE.WITH` arguments that override the consistency of one command. Empty for no override. */
export type ConsistencyArgs = readonly string[];

function unexpected(command: string): DureError {
  return new DureError('protocol', 'none', false, `unexpected reply to ${command}`);
}

export function withConsistency(
  consistency: ConsistencyArgs,
  args: readonly Argument[],
): readonly Argument[] {
  return consistency.length === 0 ? args : ['DURE.WITH', ...consistency, 'DO', ...args];
}

function read<T>(
  consistency: ConsistencyArgs,
  key: string,
  args: readonly Argument[],
  readReply: (reply: RespValue) => T,
): Operation<T> {
  const slot = slotOfText(key);
  return {
    args: withConsistency(consistency, args),
    slot,
    isWrite: false,
    isRepeatable: true,
    read: readReply,
  };
}

/**
 * @param takesId by default, a repeatable write is sent without a request id: the id would turn a blind write
 *   into a transaction at the key's leader
 */
function write<T>(
  consistency: ConsistencyArgs,
  key: string,
  args: readonly Argument[],
  isRepeatable: boolean,
  readReply: (reply: RespValue) => T,
  takesId: boolean = !isRepeatable,
): Operation<T> {
  const slot = slotOfText(key);
  return {
    args: withConsistency(consistency, args),
    slot,
    isWrite: true,
    isRepeatable,
    takesId,
    read: readReply,
  };
}

export function getOperation(consistency: ConsistencyArgs, key: string): Operation<Uint8Array | null> {
  return read(consistency, key, ['GET', key], readValue);
}

function readValue(reply: RespValue): Uint8Array | null {
  if (reply === null || reply instanceof Uint8Array) return reply;
  throw unexpected('GET');
}

export function getVersionsOperation(consistency: ConsistencyArgs, key: string): Operation<RawVersions> {
  return read(consistency, key, ['DURE.GET', key], readVersions);
}

function readVersions(reply: RespValue): RawVersions {
  if (!(reply instanceof MapReply)) throw unexpected('DURE.GET');
  let context: Uint8Array | undefined;
  let values: readonly RespValue[] | undefined;
  let isDocument = false;
  for (const [name, value] of reply.pairs) {
    const text = name instanceof Uint8Array ? utf8Text(name) : '';
    // Copy the context: callers keep it, and it is a view into a larger receive buffer.
    if (text === 'context' && value instanceof Uint8Array) context = new Uint8Array(value);
    if (text === 'type' && value instanceof Uint8Array) isDocument = utf8Text(value) === 'ReJSON-RL';
    if (text === 'values' && Array.isArray(value)) values = value as readonly RespValue[];
  }
  if (
    context === undefined ||
    values === undefined ||
    !values.every((value) => value instanceof Uint8Array)
  ) {
    throw unexpected('DURE.GET');
  }
  return { context, values: values as readonly Uint8Array[], isDocument };
}

export interface WriteParams {
  readonly context: Context | undefined;
  readonly ttlMs: number | undefined;
  readonly isRepeatable: boolean;
}

export function putOperation(
  consistency: ConsistencyArgs,
  key: string,
  value: Uint8Array,
  { context, ttlMs, isRepeatable }: WriteParams,
): Operation<void> {
  const args: Argument[] =
    context === undefined ? ['SET', key, value] : ['DURE.SET', key, value, 'CONTEXT', context];
  if (ttlMs !== undefined) args.push('PX', String(ttlMs));
  return write(consistency, key, args, isRepeatable, ignoreReply);
}

/** @throws DureError `invalid` */
export function checkTtl(ttlMs: number | undefined): void {
  if (ttlMs === undefined || (Number.isSafeInteger(ttlMs) && ttlMs >= 1)) return;
  throw invalid('ttlMs must be a positive integer of milliseconds');
}

export function deleteOperation(
  consistency: ConsistencyArgs,
  key: string,
  { context, isRepeatable }: Omit<WriteParams, 'ttlMs'>,
): Operation<void> {
  const args: Argument[] = context === undefined ? ['DEL', key] : ['DURE.DEL', key, 'CONTEXT', context];
  return write(consistency, key, args, isRepeatable, ignoreReply, !isRepeatable || context === undefined);
}

/**
 * Returns the operation for a script command.
 * @param key the script's first key; if undefined, any node can run it
 */
export function scriptOperation(
  consistency: ConsistencyArgs,
  key: string | undefined,
  args: readonly Argument[],
  isReadOnly: boolean,
): Operation<RespValue> {
  return {
    args: withConsistency(consistency, args),
    slot: key === undefined ? -1 : slotOfText(key),
    isWrite: !isReadOnly,
    isRepeatable: isReadOnly,
    takesId: !isReadOnly && key !== undefined,
    read: (reply) => reply,
  };
}

/** A Redis command on keys of one slot. */
export interface RawCommand {
  /** The first key, used for routing. */
  readonly key: string;
  readonly args: readonly Argument[];
  readonly isWrite: boolean;
  /** True if it may be retried even when an earlier attempt may have been applied. */
  readonly isRepeatable: boolean;
}

export function commandOperation(consistency: ConsistencyArgs, command: RawCommand): Operation<RespValue> {
  const { key, args, isWrite, isRepeatable } = command;
  return {
    args: withConsistency(consistency, args),
    slot: slotOfText(key),
    isWrite,
    isRepeatable: isRepeatable || !isWrite,
    takesId: isWrite,
    read: (reply) => reply,
  };
}

/** A blocking command, such as BLPOP. */
export interface BlockingCommand {
  readonly key: string;
  readonly isWrite: boolean;
  /** True if the caller sends it again after an unknown outcome, and so accepts a lost reply. */
  readonly isRepeatable: boolean;
  /** Returns the command's arguments for a timeout, which is a positive integer of milliseconds. */
  argsFor(timeoutMs: number): readonly Argument[];
}

/** Returns a PUBLISH operation. Its result is the number of subscriptions that received the message. */
export function publishOperation(channel: string, message: Uint8Array): Operation<number> {
  const args = ['PUBLISH', channel, message];
  return { args, slot: -1, isWrite: true, isRepeatable: false, read: Number };
}

/** Accepts any non-error reply. */
function ignoreReply(): void {}

/** A step of DURE.TRANSACT (docs/reference/commands.md): a precondition on a key, or an operation on it. */
export interface RawStep {
  readonly key: string;
  readonly word:
    | 'EXISTS'
    | 'ABSENT'
    | 'VERSION'
    | 'VALUE'
    | 'GET'
    | 'SET'
    | 'DOCUMENT'
    | 'PEXPIRE'
    | 'DEL'
    | 'INCRBY'
    | 'COMMAND'
    | 'PATCH'
    | 'KEEPTTL';
  readonly argument?: Argument | undefined;
}

export interface RawTransactionResult {
  /** Indexes of the steps that failed. If there are any, nothing was written. */
  readonly failed: readonly number[];
  /**
   * One result per step: the value for GET, the new value for INCRBY, the reply for COMMAND, the sums for PATCH, otherwise null.
   * After a failed PATCH or DOCUMENT, its code and message.
   */
  readonly results: readonly (Uint8Array | number | null)[];
}

/**
 * Returns a DURE.TRANSACT operation.
 * @param steps at least one, all on keys of one slot
 */
export function transactOperation(
  consistency: ConsistencyArgs,
  steps: readonly RawStep[],
  isRepeatable: boolean,
): Operation<RawTransactionResult> {
  const args = steps.flatMap(({ key, word, argument = '' }) => [key, word, argument]);
  return write(consistency, steps[0]!.key, ['DURE.TRANSACT', ...args], isRepeatable, readTransactionResult);
}

function readTransactionResult(reply: RespValue): RawTransactionResult {
  const pairs = reply instanceof MapReply ? reply.pairs : [];
  const [failed, results] = pairs.map(([, value]) => value);
  if (!Array.isArray(failed) || !Array.isArray(results)) throw unexpected('DURE.TRANSACT');
  return {
    failed: (failed as readonly RespValue[]).map(Number),
    results: (results as readonly RespValue[]).map((result) =>
      result === null || result instanceof Uint8Array ? result : Number(result),
    ),
  };
}

export interface ScanPage {
  /** The cursor of the next page; `0` when the scan is complete. */
  readonly cursor: string;
  readonly keys: readonly string[];
}

export function scanOperation(cursor: string, pattern: string, count: number): Operation<ScanPage> {
  return {
    args: ['SCAN', cursor, 'MATCH', pattern, 'COUNT', String(count)],
    slot: -1,
    isWrite: false,
    isRepeatable: true,
    read: readScanPage,
  };
}

function readScanPage(reply: RespValue): ScanPage {
  if (!Array.isArray(reply) || reply.length !== 2) throw unexpected('SCAN');
  const [cursor, keys] = reply as readonly RespValue[];
  if (!(cursor instanceof Uint8Array) || !Array.isArray(keys)) throw unexpected('SCAN');
  return {
    cursor: utf8Text(cursor),
    keys: (keys as readonly RespValue[]).map((key) => {
      if (key instanceof Uint8Array) return utf8Text(key);
      throw unexpected('SCAN');
    }),
  };
}

/** Returns a SCAN pattern that matches all keys that start with `prefix`. */
export function prefixPattern(prefix: string): string {
  return `${prefix.replace(/[\\*?[\]]/g, '\\$&')}*`;
}
