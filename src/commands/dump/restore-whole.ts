/**
 * RESTORE of a large collection to a linearizable key, as one transaction. The origin decodes the payload, and the leader
 * writes the elements as it does for COPY (`src/commands/keys/fill.ts`). Both work in steps, so neither blocks its node.
 * A string that needs chunks takes the same way.
 */

import { CodedError } from '../../base/errors.ts';
import type { Steps } from '../../base/steps.ts';
import { RdbError, RdbReader } from '../../rdb/rdb.ts';
import { type Element, ValueDecoder } from '../../rdb/values.ts';
import { ErrorReply, OK } from '../../resp/value.ts';
import { KIND_STRING } from '../../rows/row.ts';
import { afterSteps } from '../collections/long-commands.ts';
import { errorReply, replyOfError } from '../error-replies.ts';
import { silent, updateKey } from '../execution/node-requests.ts';
import {
  ERROR_DUPLICATE_ELEMENT,
  FILL_BYTES_MAX,
  FILL_TRANSACTION,
  fillArgumentsOfElements,
} from '../keys/fill.ts';
import { loadLimitsOf, notifyRestored } from '../load/commands.ts';
import { checkElementSizes, type LoadLimits } from '../load/step-encoder.ts';
import { writeLongString } from '../strings/long-strings.ts';
import type { Call } from '../table/command.ts';
import { ERROR_BUSY_KEY, ERROR_DATA_FORMAT, type RestoreRequest, reject } from './restore-request.ts';

const errorTooLarge = errorReply(
  `ERR the collection exceeds the ${FILL_BYTES_MAX / 2 ** 20} MiB that RESTORE writes atomically, uncompressed and with the overhead of its elements; nothing was written; use dure import, or DURE.WITH PA/EC DO RESTORE, which write it in parts`,
);
/** Above `FILL_BYTES_MAX`, so that a payload that is only too large is not reported as damaged. */
const decompressedBytesMax = 2 * FILL_BYTES_MAX;

export function restoreWhole(call: Call, request: RestoreRequest): void {
  const isExpired = request.expireAt !== 0 && request.expireAt <= call.data.wall();
  afterSteps(call, argumentsOf(call, request, isExpired), (args) => {
    if (args instanceof ErrorReply) reject(call, args);
    else if (args instanceof Uint8Array) sendString(call, args, request);
    else send(call, args, isExpired);
  });
}

/** Returns the arguments of the transaction, the value of a string, or why the payload cannot be restored. */
function* argumentsOf(
  call: Call,
  { version, content, expireAt, replace }: RestoreRequest,
  isExpired: boolean,
): Steps<Uint8Array[] | Uint8Array | ErrorReply> {
  try {
    const { kind, elements } = new ValueDecoder().decode(
      version,
      new RdbReader(content, decompressedBytesMax),
    );
    if (kind === KIND_STRING) {
      const [string] = [...elements];
      if (!isExpired) return string!.value;
    } else {
      const value = { kind, elements: checked(elements, loadLimitsOf(call)) };
      const args = yield* fillArgumentsOfElements(call.key, value, expireAt, !replace);
      if (args === undefined || !isExpired) return args ?? errorTooLarge;
    }
    // Redis validates an expired payload too, and then only deletes the old value.
    return (yield* fillArgumentsOfElements(call.key, { kind, elements: [] }, 0, !replace))!;
  } catch (error) {
    if (error instanceof RdbError) return ERROR_DATA_FORMAT;
    if (error instanceof CodedError && error.code === 'pair-too-large') return replyOfError(error);
    throw error;
  }
}

function* checked(elements: Iterable<Element>, limits: LoadLimits): Generator<Element> {
  for (const element of elements) {
    checkElementSizes(element, limits);
    yield element;
  }
}

function sendString(call: Call, value: Uint8Array, { expireAt, replace }: RestoreRequest): void {
  writeLongString(call, call.key, { value, expireAt }, !replace, (outcome) => {
    if (outcome !== 'kept') notifyRestored(call, call.key);
    call.reply(outcome === 'kept' ? ERROR_BUSY_KEY : OK);
  });
}

function send(call: Call, args: readonly Uint8Array[], isExpired: boolean): void {
  const done = (error: CodedError | undefined, reply: unknown): void => {
    // An error from another node is a copy.
    if (error?.message === ERROR_DUPLICATE_ELEMENT.message) call.reply(ERROR_DATA_FORMAT);
    else if (error !== undefined) call.fail(error);
    else if (reply === null) call.reply(ERROR_BUSY_KEY);
    else {
      if (!isExpired) notifyRestored(call, call.key);
      call.reply(OK);
    }
  };
  updateKey(call, call.key, FILL_TRANSACTION, args, done, silent(call));
}
