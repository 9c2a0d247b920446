/**
 * PFADD, PFCOUNT and PFMERGE. Both writes merge sketches into the stored one. Siblings are merged on read.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { type TransactionFunction, UpdateError, type ValuesView, type Versions } from '../../node/api/api.ts';
import { OK, type RespValue } from '../../resp/value.ts';
import {
  addElement,
  cachedEstimate,
  denseWithElements,
  encodedRegisters,
  estimateOf,
  isDense,
  isHyperLogLog,
  mergeInto,
  REGISTER_COUNT,
  type Registers,
} from '../../rows/hyperloglog.ts';
import { KIND_STRING } from '../../rows/row.ts';
import { errorReply } from '../error-replies.ts';
import { countLookup } from '../execution/lookups.ts';
import { ERROR_WRONG_TYPE, gather, type KeyRequest, updateKey } from '../execution/node-requests.ts';
import { emit, updating } from '../execution/updates.ts';
import type { Call, HandlerTable } from '../table/command.ts';

const notHyperLogLog = 'WRONGTYPE Key is not a valid HyperLogLog string value.';
const corrupted = 'INVALIDOBJ Corrupted HLL object detected';

/** The transaction's name in the peer protocol. */
export const HYPERLOGLOG_TRANSACTION = 'hyperloglog';

/** Merges all versions of a key into `registers`. Returns an error message if one is not a valid sketch. */
function mergeAll(registers: Registers, { versions }: Versions): string | undefined {
  for (const { kind, value } of versions) {
    if (kind !== KIND_STRING) return ERROR_WRONG_TYPE.text;
    if (!isHyperLogLog(value)) return notHyperLogLog;
    if (mergeInto(registers, value) === undefined) return corrupted;
  }
  return undefined;
}

const scratch: Registers = new Uint8Array(REGISTER_COUNT);

/** Returns registers of 0, which are valid until the next call. */
function emptyRegisters(): Registers {
  return scratch.fill(0);
}

/** The result of a write: 0 if nothing changed, 1 if a register changed, or 2 if the key is new. */
type Change = number | UpdateError;

function store(view: ValuesView, key: ByteString, { versions: [newest] }: Versions, value: Uint8Array): void {
  view.put(key, { kind: KIND_STRING, value, expireAt: newest?.expireAt ?? 0 }, newest === undefined, true);
}

/**
 * Merges the versions of a key, lets `raise` change the registers, and stores them.
 * @param raise returns the number of raised registers
 */
function changeSketch(
  view: ValuesView,
  key: ByteString,
  seen: Versions,
  mayBeSparse: boolean,
  raise: (registers: Registers) => number,
): Change {
  const registers = emptyRegisters();
  const problem = mergeAll(registers, seen);
  if (problem !== undefined) return new UpdateError(problem);
  const raised = raise(registers);
  if (raised === 0 && seen.versions.length === 1) return 0;
  const wasSparse = !seen.versions.some(({ value }) => isDense(value));
  store(view, key, seen, encodedRegisters(registers, mayBeSparse && wasSparse));
  if (seen.versions.length === 0) return 2;
  return raised === 0 ? 0 : 1;
}

function mergeSketches(view: ValuesView, key: ByteString, values: readonly Uint8Array[]): Change {
  return changeSketch(view, key, view.versions(key), !values.some(isDense), (registers) =>
    values.reduce((sum, value) => sum + (mergeInto(registers, value) ?? 0), 0),
  );
}

function addElements(view: ValuesView, key: ByteString, elements: readonly Uint8Array[]): Change {
  const seen = view.versions(key);
  const only = seen.versions.length === 1 ? seen.versions[0] : undefined;
  if (only?.kind !== KIND_STRING || !isHyperLogLog(only.value) || !isDense(only.value)) {
    return changeSketch(view, key, seen, true, (registers) =>
      elements.reduce((sum, element) => sum + addElement(registers, element), 0),
    );
  }
  const value = denseWithElements(only.value, elements);
  if (value === only.value) return 0;
  store(view, key, seen, value);
  return 1;
}

/** `hyperloglog key value …`: writes the destination of PFMERGE, whose sources may be in other slots. */
export const HYPERLOGLOG: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run: (view, [key, ...values]) => mergeSketches(view, byteString(key!), values),
};

function pfadd(call: Call, view: ValuesView): RespValue {
  const result = addElements(view, call.key, call.args.slice(2));
  if (result instanceof UpdateError) return errorReply(result.message);
  if (result === 0) return 0;
  if (result === 2) emit(call, 'new');
  emit(call, 'pfadd');
  return 1;
}

/** Reads and merges the sketches of all keys. Replies with an error if one is invalid. */
function readAll(call: Call, then: (read: readonly Versions[], registers: Registers) => void): void {
  const { data, keys, requestOptions } = call;
  const readKey: KeyRequest<Versions> = (key, _, done) =>
    data.readVersions(key, requestOptions, (error, seen) => done(error, seen!));
  gather<Versions>(call, keys, readKey, (read) => {
    for (const [at, { versions }] of read.entries()) {
      countLookup(call, versions.length > 0);
      if (versions.length === 0) data.notifyKeyspaceEvent(keys[at]!, 'keymiss');
    }
    const registers = emptyRegisters();
    for (const seen of read) {
      const problem = mergeAll(registers, seen);
      if (problem === undefined) continue;
      call.reply(errorReply(problem));
      return;
    }
    then(read, registers);
  });
}

function pfcount(call: Call): void {
  readAll(call, (read, registers) => {
    const [only, ...others] = read.length === 1 ? read[0]!.versions : [];
    const known = only === undefined || others.length > 0 ? undefined : cachedEstimate(only.value);
    call.reply(known ?? estimateOf(registers));
  });
}

function pfmerge(call: Call): void {
  readAll(call, (read) => {
    const values = read.slice(1).flatMap(({ versions }) => versions.map(({ value }) => value));
    updateKey(call, call.key, HYPERLOGLOG_TRANSACTION, [bytesOf(call.key), ...values], (error, result) => {
      if (error !== undefined) call.fail(error);
      else if (result instanceof UpdateError) call.reply(errorReply(result.message));
      else {
        if (result === 2) emit(call, 'new');
        emit(call, 'pfadd');
        call.reply(OK);
      }
    });
  });
}

export const HYPERLOGLOGS_HANDLERS: HandlerTable = { pfadd: updating(pfadd), pfcount, pfmerge };
