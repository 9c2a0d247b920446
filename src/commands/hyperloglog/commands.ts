/**
 * PFADD, PFCOUNT and PFMERGE. PFADD is a merge: the receiving node builds a sketch of the elements, and the
 * key's coordinator merges it into the stored one. Siblings are merged on read.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { TransactionFunction, Versions } from '../../node/api/api.ts';
import { UpdateError } from '../../node/api/api.ts';
import { OK } from '../../resp/value.ts';
import { KIND_STRING } from '../../rows/row.ts';
import type { Call, HandlerTable } from '../core/command.ts';
import { errorReply } from '../core/error-replies.ts';
import { ERROR_WRONG_TYPE, gather, updateKey } from '../core/node-requests.ts';
import {
  addElement,
  cachedEstimate,
  encodedRegisters,
  estimateOf,
  isDense,
  isHyperLogLog,
  mergeInto,
  REGISTER_COUNT,
  type Registers,
} from './sketch.ts';

const notHyperLogLog = 'WRONGTYPE Key is not a valid HyperLogLog string value.';
const corrupted = 'INVALIDOBJ Corrupted HLL object detected';

/** The name of the transaction function of PFADD and PFMERGE. */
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

/**
 * `hyperloglog key value …`: merges sketches into the key. Replies 0 if nothing changed, 1 if a register
 * changed, or 2 if the key is new.
 */
export const HYPERLOGLOG: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, ...values]) {
    const name = byteString(key!);
    const seen = view.versions(name);
    const registers: Registers = new Uint8Array(REGISTER_COUNT);
    const problem = mergeAll(registers, seen);
    if (problem !== undefined) return new UpdateError(problem);
    const raised = values.reduce((sum, value) => sum + (mergeInto(registers, value) ?? 0), 0);
    const [newest] = seen.versions;
    if (raised === 0 && seen.versions.length === 1) return 0;
    const mayBeSparse = ![...seen.versions.map(({ value }) => value), ...values].some(isDense);
    const value = encodedRegisters(registers, mayBeSparse);
    view.put(name, { kind: KIND_STRING, value, expireAt: newest?.expireAt ?? 0 }, newest === undefined);
    if (newest === undefined) return 2;
    return raised === 0 ? 0 : 1;
  },
};

/** Merges sketches into the first key, and tells `then` whether it changed. */
function merge(call: Call, values: readonly Uint8Array[], then: (isChanged: boolean) => void): void {
  const { key, data } = call;
  updateKey(call, key, HYPERLOGLOG_TRANSACTION, [bytesOf(key), ...values], (error, reply) => {
    if (error !== undefined) call.fail(error);
    else if (reply instanceof UpdateError) call.reply(errorReply(reply.message));
    else {
      if (reply === 2) data.notifyKeyspaceEvent(key, 'new');
      then(reply !== 0);
    }
  });
}

function pfadd(call: Call): void {
  const registers: Registers = new Uint8Array(REGISTER_COUNT);
  for (const element of call.args.slice(2)) addElement(registers, element);
  merge(call, [encodedRegisters(registers, true)], (isChanged) => {
    if (isChanged) call.data.notifyKeyspaceEvent(call.key, 'pfadd');
    call.reply(isChanged ? 1 : 0);
  });
}

function readAll(call: Call, then: (read: readonly Versions[]) => void): void {
  const { data, keys, requestOptions } = call;
  const readKey = (
    key: ByteString,
    _: number,
    done: (error: CodedError | undefined, seen: Versions) => void,
  ): void => data.readVersions(key, requestOptions, (error, seen) => done(error, seen!));
  gather<Versions>(call, keys, readKey, (read) => {
    const { statistics } = call.context;
    for (const [at, { versions }] of read.entries()) {
      if (versions.length > 0) statistics.keyspaceHits++;
      else {
        statistics.keyspaceMisses++;
        data.notifyKeyspaceEvent(keys[at]!, 'keymiss');
      }
    }
    then(read);
  });
}

function pfcount(call: Call): void {
  readAll(call, (read) => {
    const registers: Registers = new Uint8Array(REGISTER_COUNT);
    for (const seen of read) {
      const problem = mergeAll(registers, seen);
      if (problem === undefined) continue;
      call.reply(errorReply(problem));
      return;
    }
    const [only, ...others] = read.length === 1 ? read[0]!.versions : [];
    const known = only === undefined || others.length > 0 ? undefined : cachedEstimate(only.value);
    call.reply(known ?? estimateOf(registers));
  });
}

function pfmerge(call: Call): void {
  readAll(call, (read) => {
    const registers: Registers = new Uint8Array(REGISTER_COUNT);
    for (const seen of read) {
      const problem = mergeAll(registers, seen);
      if (problem === undefined) continue;
      call.reply(errorReply(problem));
      return;
    }
    const values = read.slice(1).flatMap(({ versions }) => versions.map(({ value }) => value));
    merge(call, values, () => {
      call.data.notifyKeyspaceEvent(call.key, 'pfadd');
      call.reply(OK);
    });
  });
}

export const HYPERLOGLOGS_HANDLERS: HandlerTable = { pfadd, pfcount, pfmerge };
