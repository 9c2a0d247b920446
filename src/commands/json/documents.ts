/** Builds the handlers of JSON commands, and has the arguments and errors that they share. */

import { isSteps, type Steps, type Stepwise } from '../../base/steps.ts';
import { canonicalJson, JsonError } from '../../json/canonical.ts';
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
import { type CollectionRun, readingAny, writingAny } from '../collections/collections.ts';
import { arityError, errorReply, replyOfError } from '../error-replies.ts';
import type { Call, Handler } from '../table/command.ts';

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

export function pathOf(argument: Uint8Array = defaultPath): JsonPath {
  return parsePath(argument);
}

export function jsonOf(argument: Uint8Array): JsonText {
  const value = canonicalJson(argument, DOCUMENT_BYTES_MAX);
  checkSize(value.length);
  return value;
}

/** Redis ignores further arguments, although a client that sends two paths means both. */
export function expectArgumentsUpTo({ args, command }: Call, count: number): void {
  if (args.length > count) refuse(arityError(command));
}

/** Returns the handler of a read of one document, which it reads in its row. @param run gets undefined for a missing key */
export function readingDocument(run: (call: Call, text: JsonText | undefined) => RespValue): Handler {
  const read = (call: Call, values: Values): RespValue => {
    try {
      return run(call, storedText(values));
    } catch (error) {
      return refuseInvalid(call, error);
    }
  };
  return readingAny(read, { runInPlace: read });
}

export function readingDocuments(run: CollectionRun): Handler {
  return readingAny(refusingInvalid(run));
}

export function writingDocuments(run: CollectionRun): Handler {
  return writingAny(refusingInvalid(run));
}

/** Makes a `JsonError` the reply of its command. Any other `CodedError` ends the whole transaction. */
function refusingInvalid(run: CollectionRun): CollectionRun {
  return (call: Call, ...collections: readonly Collection[]): Stepwise<RespValue> => {
    try {
      const work = run(call, ...collections);
      return isSteps(work) ? stepsRefusingInvalid(call, work) : work;
    } catch (error) {
      return refuseInvalid(call, error);
    }
  };
}

function* stepsRefusingInvalid(call: Call, steps: Steps<RespValue>): Steps<RespValue> {
  try {
    return yield* steps;
  } catch (error) {
    return refuseInvalid(call, error);
  }
}

function refuseInvalid({ command }: Call, error: unknown): never {
  if (!(error instanceof JsonError)) throw error;
  return refuse(command.flags.has('write') ? replyOfError(error) : new ErrorReply('ERR', error.message));
}
