/**
 * DUMP and RESTORE: values in Redis's serialization format, for moving keys between Dure and Redis. Redis's
 * MIGRATE sends RESTORE, or the equivalent RESTORE-ASKING in cluster mode.
 */

import type { CodedError } from '../../base/errors.ts';
import { type Steps, type Stepwise, thenInSteps } from '../../base/steps.ts';
import { TYPE } from '../../rdb/codes.ts';
import { openDump, RdbError, RdbReader } from '../../rdb/rdb.ts';
import { ANY_SERVER, type DumpTarget, dumpTargetOf } from '../../rdb/target.ts';
import { readValue } from '../../rdb/values.ts';
import { ErrorReply, OK, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { EXPIRE_AT_MAX, KIND_STRING } from '../../rows/row.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { writingAny } from '../collections/collections.ts';
import { afterSteps, bulkReply, replyAfterSteps } from '../collections/long-commands.ts';
import { errorReply, replyOfError, replyOrRefusal } from '../error-replies.ts';
import { readContent, silent } from '../execution/node-requests.ts';
import { replaceAll } from '../sets/commands.ts';
import { fitsOneRow, longStringError, readChunkedString } from '../strings/long-strings.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { executeAsTransaction } from '../transactions/send.ts';
import { dumpOf } from './payload.ts';
import { ERROR_BUSY_KEY, type RestoreRequest, reject, replyOfRdbError } from './restore-request.ts';
import { mayNeedSteps, restoreInSteps } from './restore-steps.ts';
import { restoreWhole } from './restore-whole.ts';

const errorTtl = errorReply('ERR Invalid TTL value, must be >= 0');
const errorIdleTime = errorReply('ERR Invalid IDLETIME value, must be >= 0');
const errorFrequency = errorReply('ERR Invalid FREQ value, must be >= 0 and <= 255');
const errorPayload = errorReply('ERR DUMP payload version or checksum are wrong');
const errorVersion = errorReply('ERR invalid server version; give it as INFO reports it, such as 9.1.0');
/** Limits the decompressed size of a payload. */
const decompressedBytesMax = 64 * 1024 * 1024;

function dump(call: Call, target: DumpTarget): void {
  const reply = (content: Uint8Array | Collection | undefined): void => {
    if (content === undefined) call.reply(null);
    else afterSteps(call, dumpOf(content, target), (payload) => replyAfterSteps(call, bulkReply(payload)));
  };
  if (!readChunkedString(call, reply)) readContent(call, reply, call.key, () => executeAsTransaction([call]));
}

/** Parses the target server of DURE.DUMP. */
function targetOf(call: Call): DumpTarget {
  const server = call.text(2).toLowerCase();
  if (server !== 'redis' && server !== 'valkey') return syntaxError();
  return dumpTargetOf(server, call.text(3)) ?? refuse(errorVersion);
}

/** Parses the options after the payload. IDLETIME and FREQ are validated and ignored. */
function optionsOf(args: readonly Uint8Array[]): { readonly replace: boolean; readonly isAbsolute: boolean } {
  let replace = false;
  let isAbsolute = false;
  let used = '';
  for (let at = 4; at < args.length; at++) {
    const word = args[at]!;
    const value = args[at + 1];
    if (isWord(word, 'REPLACE')) replace = true;
    else if (isWord(word, 'ABSTTL')) isAbsolute = true;
    else if (isWord(word, 'IDLETIME') && value !== undefined && used !== 'FREQ') {
      if (clampedIntegerOf(value) < 0) refuse(errorIdleTime);
      used = 'IDLETIME';
      at++;
    } else if (isWord(word, 'FREQ') && value !== undefined && used !== 'IDLETIME') {
      const frequency = clampedIntegerOf(value);
      if (frequency < 0 || frequency > 255) refuse(errorFrequency);
      used = 'FREQ';
      at++;
    } else syntaxError();
  }
  return { replace, isAbsolute };
}

/** Parses the arguments of RESTORE. Errors are in the order of Redis, which checks for the key in between. */
function requestOf(call: Call, exists: boolean): RestoreRequest {
  const { args, data } = call;
  const { replace, isAbsolute } = optionsOf(args);
  if (!replace && exists) refuse(ERROR_BUSY_KEY);
  const ttl = clampedIntegerOf(args[2]!);
  if (ttl < 0) refuse(errorTtl);
  const payload = openDump(args[3]!) ?? refuse(errorPayload);
  const expireAt = ttl === 0 ? 0 : Math.min(isAbsolute ? ttl : data.wall() + ttl, EXPIRE_AT_MAX);
  return { ...payload, replace, expireAt };
}

/** Restores a key within a transaction. */
function restoreAtomically(call: Call, target: Collection): Stepwise<RespValue> {
  const { data } = call;
  const isReplaced = target.kind !== 0;
  const { version, content, expireAt } = requestOf(call, isReplaced);
  let text: Uint8Array | undefined;
  try {
    text = readValue(version, new RdbReader(content, decompressedBytesMax), (kind) => {
      replaceAll(target, kind);
      return target;
    });
  } catch (error) {
    if (error instanceof RdbError) refuse(replyOfRdbError(error));
    throw error;
  }
  if (expireAt !== 0 && expireAt <= data.wall()) {
    if (target.kind !== 0) target.clear();
    return OK;
  }
  if (text !== undefined && fitsOneRow(call, call.key, text.length)) {
    writeString(call, text, expireAt);
    return OK;
  }
  const finish = (): RespValue => {
    if (expireAt !== 0) target.expireAt = expireAt;
    // RESTORE deletes the old value first, so a replaced key also emits `new`.
    if (isReplaced) data.notifyKeyspaceEvent(call.key, 'new');
    return OK;
  };
  return text === undefined ? finish() : thenInSteps(writeChunks(call, target, text), finish);
}

function writeChunks({ data, key }: Call, target: Collection, value: Uint8Array): Steps<void> {
  if (target.kind !== 0) target.clear();
  const chunks = data.view!.chunksToChange(key, value.length);
  return chunks?.fill(0, value) ?? refuse(replyOfError(longStringError(value.length, data.pairBytesMax)));
}

const restoreInTransaction = writingAny(restoreAtomically);

function restore(call: Call): void {
  if (call.isInTransaction || !mayNeedSteps(call)) restoreInTransaction(call);
  else if (call.args[3]![0] === TYPE.string) restoreLongString(call);
  else restoreInSteps(call, () => requestOf(call, false), restoreInTransaction);
}

/** Restores a string whose payload alone exceeds the limit for one value, and so may not fit in a command for its leader. */
function restoreLongString(call: Call): void {
  const request = replyOrRefusal(() => requestOf(call, false));
  if (request instanceof ErrorReply) reject(call, request);
  else restoreWhole(call, request);
}

/** Writes a string value. Valid only inside a transaction, where writes complete synchronously. */
function writeString(call: Call, value: Uint8Array, expireAt: number): void {
  const { data, key } = call;
  let failure: CodedError | undefined;
  data.write(key, { kind: KIND_STRING, value, expireAt }, silent(call), (error) => {
    failure = error;
  });
  if (failure !== undefined) throw failure;
  data.notifyKeyspaceEvent(key, 'new');
  data.notifyKeyspaceEvent(key, 'restore');
}

export const DUMP_HANDLERS: HandlerTable = {
  dump: (call) => dump(call, ANY_SERVER),
  'dure.dump': (call) => dump(call, targetOf(call)),
  restore,
  'restore-asking': restore,
};
