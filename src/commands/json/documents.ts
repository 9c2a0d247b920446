/** Builds the handlers of JSON commands, and has the arguments and errors that they share. */

import { isSteps, type Steps, type Stepwise } from '../../base/steps.ts';
import { canonicalJson } from '../../json/canonical.ts';
import { JsonError } from '../../json/error.ts';
import { Outline } from '../../json/outline.ts';
import type { JsonPath } from '../../json/path.ts';
import { parsePath } from '../../json/path-parser.ts';
import type { JsonText } from '../../json/spans.ts';
import { checkSize, DOCUMENT_BYTES_MAX } from '../../json/splices.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { documentOf } from '../../rows/document.ts';
import { KIND_JSON } from '../../rows/names.ts';
import type { Values } from '../../rows/values.ts';
import { refuse } from '../arguments.ts';
import { readingAny, writingAny } from '../collections/collections.ts';
import { arityError, errorReply, replyOfError } from '../error-replies.ts';
import type { Call, Handler } from '../table/command.ts';
import { Budget } from './budget.ts';

export const ERROR_NO_DOCUMENT: ErrorReply = errorReply(
  "ERR could not perform this operation on a key that doesn't exist",
);
export const ERROR_NO_PATH: ErrorReply = errorReply('ERR Path does not exist');
/** Redis sends this text without a code. */
const errorWrongType = errorReply('WRONGTYPE Existing key has wrong Redis type');

/** @param fault such as `not an array` */
export function pathError(fault: string): ErrorReply {
  return errorReply(`${ERROR_NO_PATH.text} or ${fault}`);
}

export function valueTypeError(expected: string): ErrorReply {
  return errorReply(`WRONGTYPE wrong type of path value - expected ${expected}`);
}

/** Returns undefined for a missing key, and refuses a key of another type. */
export function storedText(values: Values): JsonText | undefined {
  if (values.kind === KIND_JSON) return documentOf(values);
  return values.kind === 0 ? undefined : refuse(errorWrongType);
}

/** The legacy path of the root. */
const defaultPath = Uint8Array.of(0x2e);

export function pathOf(argument: Uint8Array | undefined, budget: Budget): JsonPath {
  return parsePath(argument ?? defaultPath, budget);
}

export function* jsonOf(argument: Uint8Array, budget: Budget): Steps<JsonText> {
  const value = yield* canonicalJson(argument, budget, DOCUMENT_BYTES_MAX);
  checkSize(value.length);
  return value;
}

/** Redis ignores further arguments, although a client that sends two paths means both. */
export function expectArgumentsUpTo({ args, command }: Call, count: number): void {
  if (args.length > count) refuse(arityError(command));
}

/**
 * Returns the handler of a read of one document, which it reads in its row. A read that has to pause runs at the leader instead, which
 * limits the number of such reads. @param run gets undefined for a missing key
 */
export function readingDocument(
  run: (call: Call, document: Outline | undefined, budget: Budget) => Steps<RespValue>,
): Handler {
  const read = (call: Call, values: Values): Stepwise<RespValue> =>
    begin(call, (budget) => {
      const text = storedText(values);
      if (text !== undefined) budget.allowFor(text);
      return run(call, text && new Outline(text), budget);
    });
  const runInPlace = (call: Call, values: Values): RespValue | undefined => {
    const work = read(call, values);
    return isSteps(work) ? undefined : work;
  };
  return readingAny(read, { runInPlace });
}

/** @param collections one for each key of the call, in order */
export type DocumentsRun = (
  call: Call,
  budget: Budget,
  ...collections: readonly Collection[]
) => Steps<RespValue>;

export function readingDocuments(run: DocumentsRun): Handler {
  return readingAny((call, ...collections) => begin(call, (budget) => run(call, budget, ...collections)));
}

export function writingDocuments(run: DocumentsRun): Handler {
  return writingAny((call, ...collections) => {
    for (const collection of collections) collection.forgetReplacedDocument();
    return begin(call, (budget) => run(call, budget, ...collections));
  });
}

/** Runs a command up to its first pause. A `JsonError` becomes its reply, whereas any other `CodedError` ends the whole transaction. */
function begin(call: Call, run: (budget: Budget) => Steps<RespValue>): Stepwise<RespValue> {
  try {
    const steps = run(new Budget(() => call.data.takeTurn?.()));
    const step = steps.next();
    return step.done === true ? step.value : afterPause(call, steps);
  } catch (error) {
    return refuseInvalid(call, error);
  }
}

function* afterPause(call: Call, steps: Steps<RespValue>): Steps<RespValue> {
  try {
    yield;
    return yield* steps;
  } catch (error) {
    return refuseInvalid(call, error);
  }
}

function refuseInvalid({ command }: Call, error: unknown): never {
  if (!(error instanceof JsonError)) throw error;
  return refuse(command.flags.has('write') ? replyOfError(error) : new ErrorReply('ERR', error.message));
}
