/**
 * The node requests that most handlers share: read, write or update a key, publish messages, or scatter requests over many
 * keys and gather the results.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { STEP_ITEMS, type Steps } from '../../base/steps.ts';
import type { CollectionDone, RequestOptions, UpdateReply } from '../../node/api/api.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import { ErrorReply, OK, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { KIND_STRING, type Row, type RowBody, rowKind, rowValue } from '../../rows/row.ts';
import { CommandError, errorReply, replyOfError } from '../error-replies.ts';
import { variantWith } from '../session/option-variants.ts';
import { Call, type CallRunner, type Handler } from '../table/command.ts';
import { noteLargeKey } from './large-keys.ts';
import { countLookup } from './lookups.ts';
import { type OutboxMessage, publishAll } from './outbox.ts';
import { type WriteCondition, writeIf } from './write-if.ts';

export const ERROR_WRONG_TYPE: ErrorReply = errorReply(
  'WRONGTYPE Operation against a key holding the wrong kind of value',
);

const smallOnlyOptions = variantWith({ isSmallOnly: true });
const untouchedOptions = variantWith({ isUntouched: true });

/** Continues a handler with the result of a request. It equals `Call.guarded`, without a closure. */
function proceed<T>(call: Call, then: (result: T) => void, result: T): void {
  try {
    if (!call.isAborted) then(result);
  } catch (thrown) {
    call.recover(thrown);
  }
}

/**
 * Reads the first key and passes its live row, or undefined, to `then`. Replies itself on an error. Large rows
 * of a pipeline's leaderless keys are read one at a time (`pipeline-order.ts`).
 * @param isLast no second request can follow, as one does for the value of a chunked string
 */
export function readRow(
  call: Call,
  then: (row: Row | undefined) => void,
  options: RequestOptions = call.requestOptions,
  isLast: boolean = options.isValueUnused === true,
): void {
  const { pipeline } = call.session;
  const mayDefer = pipeline.shouldDefer(call);
  call.data.read(call.key, mayDefer ? smallOnlyOptions(options) : options, (error, row) => {
    const isLarge = error?.code === 'pair-too-large' || (row !== undefined && row.length > LARGE_BYTES);
    if (isLarge && call.stage !== 'waiting') {
      pipeline.hasLargeRows = true;
      noteLargeKey(call, call.key);
    }
    if (isLarge && mayDefer) {
      pipeline.defer(call, () => readRow(call, then, options, isLast));
      return;
    }
    if (error !== undefined) {
      call.fail(error);
      return;
    }
    // The request that follows for a chunked string counts the lookup.
    if (isLast || call.isInTransaction || row === undefined || rowKind(row) !== KIND_CHUNKED)
      countLookup(call, row !== undefined);
    proceed(call, then, row);
  });
  if (isLast && !mayDefer && call.mode === 'read') call.sent();
}

/** Like `readRow`, for a string value. Replies WRONGTYPE for a key of another type. */
export function readString(call: Call, then: (value: Uint8Array | undefined) => void): void {
  const onRow = (row: Row | undefined): void => {
    if (row === undefined) then(undefined);
    else if (rowKind(row) !== KIND_STRING) call.reply(ERROR_WRONG_TYPE);
    else then(rowValue(row));
  };
  readRow(call, onRow);
}

/**
 * Reads a key and passes its string value, its collection or undefined to `then`.
 * @param onLarge if given, is called instead for a large collection, which is then not transferred. With `isValueUnused`, it is
 *   also called for a chunked string
 */
export function readContent(
  call: Call,
  then: (content: Uint8Array | Collection | undefined) => void,
  key: ByteString = call.key,
  onLarge?: () => void,
  requestOptions: RequestOptions = call.requestOptions,
): void {
  const { data } = call;
  data.read(key, requestOptions, (error, row) => {
    if (error !== undefined) call.fail(error);
    else if (row === undefined) {
      countLookup(call, false);
      proceed(call, then, undefined);
    } else if (rowKind(row) === KIND_STRING) {
      countLookup(call, true);
      proceed(call, then, rowValue(row));
    } else if (rowKind(row) === KIND_CHUNKED) onLarge!();
    else {
      const found: CollectionDone = (failure, collection) => {
        if (failure !== undefined) call.fail(failure);
        else if (collection!.isClosed) onLarge!();
        // The key changed type between the two reads.
        else if (!collection!.isCollection || collection!.kind === KIND_CHUNKED)
          readContent(call, then, key, onLarge, requestOptions);
        else {
          countLookup(call, true);
          proceed(call, then, collection);
        }
      };
      data.readCollection(key, requestOptions, found, onLarge !== undefined);
    }
  });
}

/** Writes the first key blindly, and replies OK. */
export function writeBody(call: Call, body: RowBody, options: RequestOptions = call.requestOptions): void {
  call.data.write(call.key, body, options, (error, progress) => {
    if (error !== undefined) {
      call.fail(error);
      return;
    }
    if (progress !== undefined) call.session.recordWrite(progress);
    call.reply(OK);
  });
  call.sent();
}

/** Like `publishAll`, behind the messages of the connection's earlier commands. So are those that `done` goes on to publish. */
export function publishInTurn(call: Call, messages: readonly OutboxMessage[], done: () => void): void {
  if (messages.length === 0 && !call.publishes) done();
  else
    call.session.pipeline.afterPublishers(
      call,
      call.guarded(() => publishAll(call.node, messages, done)),
    );
}

/** Checks the pair limit before any write, so that the command is not partially applied. */
export function checkPairBytes(call: Call, bytes: number): void {
  const { pairBytesMax } = call.data;
  if (bytes <= pairBytesMax) return;
  const message = `ERR key and value together are ${bytes} bytes, the limit is ${pairBytesMax}; nothing was written`;
  throw new CommandError(errorReply(message));
}

/** Returns request options that suppress keyspace events, for one step of a command that emits its own. */
export function silent({ requestOptions }: Call): RequestOptions {
  return { ...requestOptions, isSilent: true };
}

/** Returns request options for a read that does not count as an access to the key. */
export function untouched({ requestOptions }: Call): RequestOptions {
  return untouchedOptions(requestOptions);
}

/**
 * Runs a named transaction, routed by any key of the call.
 * @param options defaults to the call's options
 */
export function updateKey(
  call: Call,
  key: ByteString,
  operation: string,
  args: readonly Uint8Array[],
  done: (error: CodedError | undefined, reply: UpdateReply) => void,
  options: RequestOptions = call.requestOptions,
): void {
  call.data.update(key, operation, args, options, (error, reply, progress) => {
    if (progress !== undefined) call.session.recordWrite(progress);
    call.guarded(done)(error, reply);
  });
}

/**
 * Writes or deletes any key of the call if a condition holds.
 * @param options defaults to the call's options
 */
export function writeKeyIf(
  call: Call,
  key: ByteString,
  body: RowBody,
  condition: WriteCondition,
  done: (error: CodedError | undefined, isApplied: boolean) => void,
  options: RequestOptions = call.requestOptions,
): void {
  writeIf(call.data, key, body, condition, options, (error, isApplied, progress) => {
    if (progress !== undefined) call.session.recordWrite(progress);
    call.guarded(done)(error, isApplied);
  });
}

/**
 * Runs a handler on behalf of a call, and passes its reply to `done` instead of the client.
 * @param own the command, arguments, keys or options, where they differ from those of the call. With `isPassedOn`, `done` does
 *   not look inside the reply, so a long one stays encoded
 */
export function performWith(
  call: Call,
  handler: Handler,
  done: (reply: RespValue) => void,
  own: Partial<Pick<Call, 'command' | 'args' | 'keys' | 'requestOptions'>> & {
    readonly isPassedOn?: boolean;
  } = {},
): void {
  const { context, data, session } = call;
  const { command = call.command, args = call.args, keys = call.keys } = own;
  const finish = (finished: Call, reply: RespValue | undefined): void => {
    finished.replied = true;
    done(reply ?? null);
  };
  const longReplies = own.isPassedOn === true ? 'unchanged' : undefined;
  const runner: CallRunner = { context, data, finish, longReplies, outer: call, run: () => {} };
  const options = own.requestOptions ?? (call.isOverridden ? call.requestOptions : undefined);
  new Call(runner, session, command, args, keys, options, () => {}).runHandler(handler);
}

/**
 * The most concurrent requests of one command, so that one client cannot exhaust the node's request limit.
 */
const partsMax = 256;
/**
 * The same for all commands of a node together, which backpressure counts as one each. Beyond it, a command keeps
 * only `partsMin` in flight.
 */
const nodePartsMax = 512;
const partsMin = 4;
/** The most keys that a command in a transaction accesses without a pause. */
export const UNPAUSED_KEYS_MAX = 2048;

/** Makes the request for one key of `gather`. */
export type KeyRequest<T> = (
  key: ByteString,
  index: number,
  done: (error: CodedError | undefined, result: T) => void,
) => void;

/**
 * Runs `request` concurrently for each key, and passes the results to `then` in key order. After an error it
 * starts no more requests, and replies with `errorOfParts`.
 * @returns true if all requests have been made
 */
export function gather<T>(
  call: Call,
  keys: readonly ByteString[],
  request: KeyRequest<T>,
  then: (results: readonly T[]) => void,
  inFlightMax: number = partsMax,
): boolean {
  const results: T[] = new Array(keys.length);
  const errors: CodedError[] = [];
  let begun = 0;
  let ended = 0;
  let beginning = false;
  // In a transaction the requests complete at once, so a large number of them must be made in steps.
  let allowed = call.isInTransaction ? Math.min(keys.length, UNPAUSED_KEYS_MAX) : keys.length;
  const { statistics } = call.context;
  /** This command's share of `statistics.partsInFlight`. */
  let counted = 0;
  const begin = (): void => {
    // A request may complete synchronously and re-enter here. The outer loop continues, so the stack does not
    // grow.
    if (beginning) return;
    beginning = true;
    const window = Math.min(
      inFlightMax,
      Math.max(partsMin, nodePartsMax - statistics.partsInFlight + counted),
    );
    while (begun < allowed && begun - ended < window && errors.length === 0) {
      const index = begun++;
      request(keys[index]!, index, (error, result) => {
        if (error !== undefined) errors.push(error);
        // The requests that are still in flight after an error may bring large values.
        if (errors.length > 0) results.length = 0;
        else results[index] = result;
        ended++;
        begin();
      });
    }
    beginning = false;
    statistics.partsInFlight += begun - ended - counted;
    counted = begun - ended;
    if (ended < begun || call.replied) return;
    // A read has applied nothing, however many of its parts succeeded.
    if (errors.length > 0)
      call.reply(errorOfParts(errors, call.mode === 'read' ? errors.length : ended, keys.length));
    else if (ended === keys.length) proceed(call, then, results);
  };
  function* allowInSteps(): Steps<void> {
    while (allowed < keys.length) {
      yield;
      allowed = Math.min(keys.length, allowed + STEP_ITEMS);
      begin();
    }
  }
  begin();
  if (allowed < keys.length) call.data.runSteps(allowInSteps());
  return begun === keys.length;
}

/** Bounds the memory of one multi-key read, which buffers all values before it replies. */
const valuesBytesMax = 128 * 1024 * 1024;

/** Returns the limit on the values of a read that replies with all of them. */
export function replyValuesBytesMax({ session }: Call): number {
  return session.link.replyBytesMax ?? valuesBytesMax;
}

export function tooManyValuesError(bytesMax: number): CodedError {
  const message = `the values are more than ${bytesMax} bytes in total; request less data at a time`;
  return new CodedError('invalid', 'none', message);
}

/**
 * Like `gather`, for values or rows. Fails if they exceed `bytesMax` in total, or do so together with those of other
 * commands. A read of few bytes does not fail for the others.
 */
export function gatherValues<T extends Uint8Array | undefined>(
  call: Call,
  keys: readonly ByteString[],
  request: KeyRequest<T>,
  then: (results: readonly T[]) => void,
  bytesMax: number = valuesBytesMax,
): boolean {
  // A transaction may be abandoned at any key, so nothing would end its share. Its batch bounds it instead.
  const shared = call.isInTransaction ? { gatheredBytes: 0 } : call.context.statistics;
  let bytes = 0;
  let left = keys.length;
  let failure: CodedError | undefined;
  const add = (error: CodedError | undefined, length: number): void => {
    bytes += length;
    shared.gatheredBytes += length;
    const isCrowded =
      bytes > LARGE_BYTES && shared.gatheredBytes > Math.max(bytesMax, replyValuesBytesMax(call));
    failure =
      error ?? (bytes > bytesMax ? tooManyValuesError(bytesMax) : isCrowded ? errorCrowded : undefined);
    if (failure !== undefined || --left === 0) shared.gatheredBytes -= bytes;
  };
  // A command may name a large key many times. In a transaction it cannot change meanwhile, so one copy serves them all.
  const isRepeatable = call.isInTransaction && keys === call.keys;
  let large: Map<ByteString, T> | undefined;
  const counting: typeof request = (key, index, done) => {
    const onValue: typeof done = (error, value) => {
      if (failure === undefined) add(error, value?.length ?? 0);
      if (isRepeatable && (value?.length ?? 0) > LARGE_BYTES) large = (large ?? new Map()).set(key, value);
      done(failure, value);
    };
    const known = large?.get(key);
    if (known === undefined) request(key, index, onValue);
    else onValue(undefined, known);
  };
  return gather(call, keys, counting, then);
}

const errorCrowded = new CodedError(
  'overloaded',
  'none',
  'this node has no memory for the values, because other commands read many too; try again, or request less data at a time',
);

/**
 * Returns the reply for a command of which some parts failed: their error if no part can have been applied,
 * and otherwise `UNKNOWN`.
 */
function errorOfParts(errors: readonly CodedError[], ended: number, partCount: number): ErrorReply {
  const unknown = errors.find((error) => error.outcome === 'unknown');
  const first = unknown ?? errors[0]!;
  const applied = ended - errors.length;
  if (first.outcome === 'none' || (unknown === undefined && applied === 0)) return replyOfError(first);
  return new ErrorReply(
    'UNKNOWN',
    `${applied} of ${partCount} keys were applied, the others may or may not be: ${first.message}; read the keys to check`,
  );
}
