/**
 * Writes or deletes one key if a condition holds. This is one step of a command on several keys, or a
 * conditional request over HTTP.
 *
 * Inside a transaction it acts on the view. Otherwise the key's leader receives it as SET or DEL, or as a
 * conditional transaction if it compares with an earlier read.
 */

import { BYTES_EMPTY, type ByteString, bytesOf, equalBytes } from '../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../base/errors.ts';
import type { KeysApi, RequestOptions, ValuesView, WriteProgress } from '../../node/api/api.ts';
import type { NodeOptions } from '../../node/api/options.ts';
import { ErrorReply } from '../../resp/value.ts';
import { BODY_DELETE_UNSEEN, KIND_STRING, KIND_TOMBSTONE, type RowBody } from '../../rows/row.ts';
import { decodeReplies, EXEC_TRANSACTION, encodeTransaction } from '../transactions/codec.ts';
import { isDocumentRefused, type Step, sendConditional } from '../transactions/conditional.ts';
import { isCommandError } from '../transactions/transaction-keys.ts';
import { decodeOutboxMessage, emitKeyEvent } from './outbox.ts';

/** The key is unchanged since a read. */
type Unchanged =
  /** `isAlive` also requires the key to exist, because expiry does not change the causal context. */
  { readonly context: Uint8Array; readonly isAlive: boolean } | { readonly value: Uint8Array };

/** A delete must not require `absent`. For a delete, `any` and `present` are the same. */
export type WriteCondition = 'any' | 'absent' | 'present' | Unchanged;

/** @param isApplied the condition held */
export type WriteIfDone = (
  error: CodedError | undefined,
  isApplied: boolean,
  progress: WriteProgress | undefined,
) => void;

/** The error of a write that requires an unchanged key, if that key holds a JSON document. */
export const errorDocument: CodedError = new CodedError(
  'invalid',
  'fail',
  'the key holds a JSON document, which this write would turn into a string; nothing was written',
);

/** @param body a string, or `BODY_TOMBSTONE` */
export function writeIf(
  data: KeysApi,
  key: ByteString,
  body: RowBody,
  condition: WriteCondition,
  options: RequestOptions,
  done: WriteIfDone,
): void {
  if (data.view !== undefined) writeInView(data, data.view, key, body, condition, options, done);
  else if (typeof condition === 'string')
    sendCommand(data, key, commandOf(key, body, condition), options, done);
  else sendSteps(data, stepsOf(key, body, condition, data.wall()), options, done);
}

function sendSteps(data: KeysApi, steps: readonly Step[], options: RequestOptions, done: WriteIfDone): void {
  sendConditional(data, steps, options, (error, result, progress) => {
    if (result !== undefined && isDocumentRefused(steps, result)) done(errorDocument, false, undefined);
    else done(error, result?.failed.length === 0, progress);
  });
}

/**
 * Replaces the value of an existing key and keeps its expiry, as `SET … XX KEEPTTL` does. Not for use inside a transaction.
 * @param context if given, the key must be unchanged since the read that returned it
 */
export function replaceValue(
  data: KeysApi,
  key: ByteString,
  value: Uint8Array,
  context: Uint8Array | undefined,
  options: RequestOptions,
  done: WriteIfDone,
): void {
  if (context === undefined) {
    const command = [bytesOf('SET'), bytesOf(key), value, bytesOf('XX'), bytesOf('KEEPTTL')];
    sendCommand(data, key, command, options, done);
    return;
  }
  const body: RowBody = { kind: KIND_STRING, value, expireAt: 0 };
  const steps = stepsOf(key, body, { context, isAlive: true }, data.wall());
  sendSteps(data, [...steps, { key, name: 'KEEPTTL', argument: BYTES_EMPTY }], options, done);
}

/** See `NodeOptions.writeAsUpdate`. */
export const writeAsUpdate: NonNullable<NodeOptions['writeAsUpdate']> = (data, key, body, options, done) =>
  writeIf(data, key, body, 'any', options, (error, _, progress) => done(error, progress));

function isUnchanged(view: ValuesView, key: ByteString, seen: Unchanged): boolean {
  const current = 'value' in seen ? view.get(key) : view.peek(key);
  if ('value' in seen) return current?.kind === KIND_STRING && equalBytes(current.value, seen.value);
  if (seen.isAlive && current === undefined) return false;
  // The context of a value that is not committed yet is empty, and equals only itself.
  const { context } = view.versions(key, true);
  return context === seen.context || (context.length > 0 && equalBytes(context, seen.context));
}

function writeInView(
  data: KeysApi,
  view: ValuesView,
  key: ByteString,
  body: RowBody,
  condition: WriteCondition,
  options: RequestOptions,
  done: WriteIfDone,
): void {
  const isDelete = body.kind === KIND_TOMBSTONE;
  let holds: boolean;
  try {
    const exists = view.peek(key) !== undefined;
    // Another replica may hold a key that is absent here.
    if (isDelete && !exists) view.put(key, BODY_DELETE_UNSEEN, false);
    if (typeof condition !== 'string') holds = isUnchanged(view, key, condition);
    else holds = condition === 'absent' ? !exists : exists || (condition === 'any' && !isDelete);
  } catch (error) {
    if (!isCommandError(error)) throw error;
    done(error, false, undefined);
    return;
  }
  if (holds) data.write(key, body, options, (error) => done(error, error === undefined, undefined));
  else done(undefined, false, undefined);
}

function commandOf(
  key: ByteString,
  { kind, value, expireAt }: RowBody,
  condition: Exclude<WriteCondition, Unchanged>,
): readonly Uint8Array[] {
  if (kind === KIND_TOMBSTONE) return [bytesOf('DEL'), bytesOf(key)];
  const words = condition === 'any' ? [] : [condition === 'absent' ? 'NX' : 'XX'];
  if (expireAt !== 0) words.push('PXAT', String(expireAt));
  return [bytesOf('SET'), bytesOf(key), value, ...words.map(bytesOf)];
}

/** The errors that a valid SET or DEL can reply with on a view, by their prefix. */
const errorCodes: ReadonlyMap<string, ErrorCode> = new Map([
  ['ERR', 'pair-too-large'],
  ['TRYAGAIN', 'clock-offset'],
  ['SIBLINGS', 'siblings'],
]);

/** Sends SET or DEL. Its key has the stored form, so it runs in database 0. */
function sendCommand(
  data: KeysApi,
  key: ByteString,
  command: readonly Uint8Array[],
  options: RequestOptions,
  done: WriteIfDone,
): void {
  const eventClasses = options.isSilent === true ? 0 : data.eventClasses;
  const args = encodeTransaction({ database: 0, watched: [], eventClasses, commands: [command] });
  data.update(key, EXEC_TRANSACTION, args, options, (error, replies, progress) => {
    if (error !== undefined) {
      done(error, false, progress);
      return;
    }
    const [reply, ...events] = decodeReplies(replies);
    for (const event of events) emitKeyEvent(data, decodeOutboxMessage(event));
    if (reply instanceof ErrorReply)
      done(new CodedError(errorCodes.get(reply.code) ?? 'invalid', 'fail', reply.message), false, undefined);
    else done(undefined, reply !== null && reply !== 0, progress);
  });
}

function stepsOf(key: ByteString, body: RowBody, seen: Unchanged, wall: number): readonly Step[] {
  const step = (name: Step['name'], argument: Uint8Array = BYTES_EMPTY): Step => ({ key, name, argument });
  const steps = ['value' in seen ? step('VALUE', seen.value) : step('VERSION', seen.context)];
  if ('isAlive' in seen && seen.isAlive) steps.push(step('EXISTS'));
  steps.push(body.kind === KIND_TOMBSTONE ? step('DEL') : step('SET', body.value));
  if (body.expireAt !== 0) steps.push(step('PEXPIRE', bytesOf(String(Math.max(1, body.expireAt - wall)))));
  return steps;
}
