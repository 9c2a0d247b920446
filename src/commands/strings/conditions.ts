/**
 * Conditions on the value of a string (IFEQ, IFNE, IFDEQ and IFDNE), which SET takes too, and the commands DELEX, DELIFEQ
 * and DIGEST.
 */

import { byteString, bytesOf, equalBytes } from '../../base/bytes.ts';
import { xxh3 } from '../../base/xxh3.ts';
import type { ValuesView } from '../../node/api/api.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { BODY_DELETE_UNSEEN, BODY_TOMBSTONE, KIND_STRING } from '../../rows/row.ts';
import { isWord, refuse } from '../arguments.ts';
import { arityError, errorReply } from '../error-replies.ts';
import { readString } from '../execution/node-requests.ts';
import { currentString, emit, updating } from '../execution/updates.ts';
import type { Call, HandlerTable } from '../table/command.ts';

const digestLength = 16;
const errorDigest = errorReply(`ERR must be exactly ${digestLength} hexadecimal characters`);
const errorNotString = errorReply('ERR Key should be of string type if conditions are specified');
const errorCondition = errorReply('ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE');

const comparisons = ['IFEQ', 'IFNE', 'IFDEQ', 'IFDNE'] as const;

export interface ValueCondition {
  readonly comparison: (typeof comparisons)[number];
  /** A value, or a digest in hexadecimal. */
  readonly operand: Uint8Array;
}

/** Parses the condition that starts at argument `at`. Returns undefined if there is none. */
export function valueConditionAt(args: readonly Uint8Array[], at: number): ValueCondition | undefined {
  const operand = args[at + 1];
  if (operand === undefined) return undefined;
  const comparison = comparisons.find((word) => isWord(args[at]!, word));
  return comparison === undefined ? undefined : { comparison, operand };
}

/** A missing value differs from every operand. As in Redis, a digest is validated only if there is a value. */
export function meetsCondition(value: Uint8Array | undefined, condition: ValueCondition): boolean {
  const { comparison, operand } = condition;
  const wantsEqual = comparison === 'IFEQ' || comparison === 'IFDEQ';
  if (value === undefined) return !wantsEqual;
  if (comparison === 'IFEQ' || comparison === 'IFNE') return equalBytes(value, operand) === wantsEqual;
  if (operand.length !== digestLength) refuse(errorDigest);
  return (digestOf(value) === byteString(operand).toLowerCase()) === wantsEqual;
}

function digestOf(value: Uint8Array): string {
  return xxh3(value).toString(16).padStart(digestLength, '0');
}

function digest(call: Call): void {
  readString(call, (value) => call.reply(value === undefined ? null : bytesOf(digestOf(value))));
}

function deleteKey(call: Call, view: ValuesView): number {
  view.put(call.key, BODY_TOMBSTONE, false);
  emit(call, 'del');
  return 1;
}

function delex(call: Call, view: ValuesView): number {
  const { args, key } = call;
  const isConditional = args.length > 2;
  if (isConditional && args.length !== 4) refuse(arityError(call.command));
  const current = view.peek(key);
  if (current === undefined) {
    // Another replica may hold the key.
    if (!isConditional) view.put(key, BODY_DELETE_UNSEEN, false);
    return 0;
  }
  if (!isConditional) return deleteKey(call, view);
  if (current.kind !== KIND_STRING && current.kind !== KIND_CHUNKED) refuse(errorNotString);
  const condition = valueConditionAt(args, 2) ?? refuse(errorCondition);
  return meetsCondition(currentString(call, view)?.value, condition) ? deleteKey(call, view) : 0;
}

function delifeq(call: Call, view: ValuesView): number {
  const condition: ValueCondition = { comparison: 'IFEQ', operand: call.args[2]! };
  return meetsCondition(currentString(call, view)?.value, condition) ? deleteKey(call, view) : 0;
}

export const STRING_CONDITION_HANDLERS: HandlerTable = {
  digest,
  delex: updating(delex),
  delifeq: updating(delifeq),
};
