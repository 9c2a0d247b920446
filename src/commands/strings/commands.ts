/**
 * String commands. A read fetches the key's row, and a write that ignores the old value is a blind write.
 * Every other command is an update function (`updates.ts`) that runs at the key's coordinator.
 */

import type { ByteString } from '../../base/bytes.ts';
import { byteString, bytesOf } from '../../base/bytes.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import { parseInteger } from '../../resp/number.ts';
import { OK, type RespValue } from '../../resp/value.ts';
import { KIND_STRING, type Row, type RowBody, rowKind, rowValue } from '../../rows/row.ts';
import {
  clampedIntegerOf,
  EXPIRE_UNITS,
  type ExpireUnit,
  integerOf,
  positiveExpireAt,
  refuse,
  syntaxError,
} from '../core/arguments.ts';
import type { Call, CommandContext, HandlerTable } from '../core/command.ts';
import { CommandError, ERROR_NOT_INTEGER, errorReply } from '../core/error-replies.ts';
import {
  gather,
  gatherValues,
  okOrNull,
  oneOrZero,
  readString,
  replyOfUpdate,
  replyValuesBytesMax,
  silent,
  update,
  updateKey,
  writeBody,
} from '../core/node-requests.ts';
import type { Session } from '../core/session.ts';
import { STRING_BYTES_MAX, STRING_TOO_LONG } from './updates.ts';

const noBytes = new Uint8Array(0);
const zero = bytesOf('0');
const one = bytesOf('1');
const minusOne = bytesOf('-1');
const errorOffset = errorReply('ERR offset is out of range');
const errorStringTooLong = errorReply(STRING_TOO_LONG);
const errorDecrement = errorReply('ERR decrement would overflow');
const integerMin = -(2n ** 63n);

function get(call: Call): void {
  readString(call, (value) => call.reply(value ?? null));
}

/**
 * The fast path of GET, for a row that this node can read synchronously. It serves most GETs of a cache
 * workload.
 */
export function getFastPath(
  context: CommandContext,
  _session: Session,
  options: RequestOptions,
  key: ByteString,
): RespValue | undefined {
  const row = context.node.readNow(key, options, true);
  if (row === undefined || (row !== null && rowKind(row) !== KIND_STRING)) return undefined;
  if (row === null) context.statistics.keyspaceMisses++;
  else context.statistics.keyspaceHits++;
  return row === null ? null : rowValue(row);
}

/** The fast path of a plain SET that needs no other node. On a single node it serves nearly all SETs. */
export function setFastPath(
  { node }: CommandContext,
  session: Session,
  options: RequestOptions,
  key: ByteString,
  args: readonly Uint8Array[],
): RespValue | undefined {
  if (args.length > 3) return undefined;
  const progress = node.writeNow(key, { kind: KIND_STRING, value: args[2]!, expireAt: 0 }, options);
  if (progress === undefined) return undefined;
  session.recordWrite(progress);
  return OK;
}

function strlen(call: Call): void {
  readString(call, (value) => call.reply(value === undefined ? 0 : value.length));
}

/** The options of SET and GETEX. */
interface SetOptions {
  /** `N`, `X`, `G` and `K` as in the `set` update function, and `P` for PERSIST. */
  flags: string;
  unit: ExpireUnit | undefined;
  time: Uint8Array | undefined;
}

/**
 * Parses the options of SET (`allowedFlags` is `NXGK`) or GETEX (`P`), and rejects the combinations that
 * Redis rejects.
 */
function setOptionsOf(args: readonly Uint8Array[], from: number, allowedFlags: string): SetOptions {
  const options: SetOptions = { flags: '', unit: undefined, time: undefined };
  let unitName = '';
  for (let at = from; at < args.length; at++) {
    const word = byteString(args[at]!).toUpperCase();
    const flag = flagOf(word);
    if (flag !== '' && allowedFlags.includes(flag)) {
      if (!isFlagAllowed(flag, options.flags, unitName)) syntaxError();
      options.flags += flag;
      continue;
    }
    const unit = EXPIRE_UNITS.get(word);
    const isConflicting = (unitName !== '' && unitName !== word) || /[KP]/.test(options.flags);
    if (unit === undefined || isConflicting || at + 1 === args.length) syntaxError();
    unitName = word;
    options.unit = unit;
    options.time = args[++at]!;
  }
  return options;
}

function flagOf(word: string): string {
  if (word === 'NX' || word === 'XX' || word === 'GET')
    return word === 'NX' ? 'N' : word === 'XX' ? 'X' : 'G';
  return word === 'KEEPTTL' ? 'K' : word === 'PERSIST' ? 'P' : '';
}

function isFlagAllowed(flag: string, flags: string, unitName: string): boolean {
  if (flag === 'N') return !flags.includes('X');
  if (flag === 'X') return !flags.includes('N');
  return flag === 'G' || unitName === '';
}

function set(call: Call): void {
  const { args } = call;
  if (args.length === 3) {
    writeBody(call, { kind: KIND_STRING, value: args[2]!, expireAt: 0 });
    return;
  }
  const options = setOptionsOf(args, 3, 'NXGK');
  const wall = call.data.wall();
  const expireAt =
    options.time === undefined ? 0 : positiveExpireAt('set', options.time, options.unit!, wall);
  // A SET with a past expiry time deletes the key, so it is not a blind write.
  if (options.flags === '' && (expireAt === 0 || expireAt > wall)) {
    writeBody(call, { kind: KIND_STRING, value: args[2]!, expireAt });
    return;
  }
  const render = options.flags.includes('G') ? replyOfUpdate : okOrNull;
  update(call, 'set', [args[2]!, bytesOf(options.flags), bytesOf(String(expireAt))], render);
}

function setnx(call: Call): void {
  update(call, 'set', [call.args[2]!, bytesOf('N'), zero], oneOrZero);
}

function getset(call: Call): void {
  update(call, 'set', [call.args[2]!, bytesOf('G'), zero]);
}

function setWithExpiry(call: Call, unitName: 'EX' | 'PX'): void {
  const wall = call.data.wall();
  const unit = EXPIRE_UNITS.get(unitName)!;
  const expireAt = positiveExpireAt(call.command.fullName, call.args[2]!, unit, wall);
  writeBody(call, { kind: KIND_STRING, value: call.args[3]!, expireAt });
}

function getex(call: Call): void {
  const options = setOptionsOf(call.args, 2, 'P');
  if (options.flags !== '') {
    update(call, 'getex', [zero]);
  } else if (options.time === undefined) {
    get(call);
  } else {
    update(call, 'getex', getexArgs(call, options.time, options.unit!));
  }
}

/**
 * Redis looks up the key before it validates the time, so a parse error is passed to the update function,
 * which reports it.
 */
function getexArgs(call: Call, time: Uint8Array, unit: ExpireUnit): Uint8Array[] {
  try {
    return [bytesOf(String(positiveExpireAt('getex', time, unit, call.data.wall())))];
  } catch (error) {
    if (error instanceof CommandError) return [zero, bytesOf(error.reply.text)];
    throw error;
  }
}

function mget(call: Call): void {
  const { statistics } = call.context;
  gatherValues<Row | undefined>(
    call,
    call.keys,
    (key, _, done) => call.data.read(key, call.requestOptions, done),
    (rows) => {
      for (const row of rows) {
        if (row === undefined) statistics.keyspaceMisses++;
        else statistics.keyspaceHits++;
      }
      call.reply(
        rows.map((row) => (row === undefined || rowKind(row) !== KIND_STRING ? null : rowValue(row))),
      );
    },
    replyValuesBytesMax(call),
  );
}

/** Returns the key-value pairs, with the last value for a duplicate key. Throws if a pair is too large. */
function pairsOf(call: Call): ReadonlyMap<ByteString, Uint8Array> {
  const { args, keys } = call;
  const pairs = new Map<ByteString, Uint8Array>();
  for (const [index, key] of keys.entries()) {
    const value = args[index * 2 + 2]!;
    checkPairBytes(call, key.length + value.length);
    pairs.set(key, value);
  }
  return pairs;
}

/** Checks the pair limit before any write, so that the command is not partially applied. */
function checkPairBytes(call: Call, bytes: number): void {
  const { pairBytesMax } = call.data;
  if (bytes <= pairBytesMax) return;
  refuse(
    errorReply(
      `ERR key and value together are ${bytes} bytes, the limit is ${pairBytesMax}; nothing was written`,
    ),
  );
}

function wrongArity(call: Call): never {
  return refuse(errorReply(`ERR wrong number of arguments for '${call.command.fullName}' command`));
}

function mset(call: Call): void {
  if (call.args.length % 2 === 0) wrongArity(call);
  const pairs = pairsOf(call);
  gather<undefined>(
    call,
    [...pairs.keys()],
    (key, _, done) => {
      const body: RowBody = { kind: KIND_STRING, value: pairs.get(key)!, expireAt: 0 };
      call.data.write(key, body, call.requestOptions, (error, progress) => {
        if (progress !== undefined) call.session.recordWrite(progress);
        done(error, undefined);
      });
    },
    () => call.reply(OK),
  );
}

/**
 * Within a slot this runs as one transaction (`src/commands/multi-key.ts`). Across slots it is not
 * atomic: if none of the keys exists, each is set with NX, and if another client sets one of them first, the
 * others are deleted again.
 */
function msetnx(call: Call): void {
  if (call.args.length % 2 === 0) wrongArity(call);
  const pairs = pairsOf(call);
  const keys = [...pairs.keys()];
  gather<Row | undefined>(
    call,
    keys,
    (key, _, done) => call.data.read(key, silent(call), done),
    (rows) => {
      if (rows.some((row) => row !== undefined)) call.reply(0);
      else setAllIfNone(call, keys, pairs);
    },
  );
}

function setAllIfNone(
  call: Call,
  keys: readonly ByteString[],
  pairs: ReadonlyMap<ByteString, Uint8Array>,
): void {
  gather<boolean>(
    call,
    keys,
    (key, _, done) =>
      updateKey(call, key, 'set', [pairs.get(key)!, bytesOf('N'), zero], (error, reply) =>
        done(error, reply !== null),
      ),
    (wasSet) => {
      const written = keys.filter((_, index) => wasSet[index]);
      if (written.length === keys.length) call.reply(1);
      else undo(call, written, pairs);
    },
  );
}

function undo(call: Call, keys: readonly ByteString[], pairs: ReadonlyMap<ByteString, Uint8Array>): void {
  if (keys.length === 0) {
    call.reply(0);
    return;
  }
  gather<undefined>(
    call,
    keys,
    (key, _, done) =>
      updateKey(call, key, 'delsame', [pairs.get(key)!, zero], (error) => done(error, undefined)),
    () => call.reply(0),
  );
}

function append(call: Call): void {
  update(call, 'append', [call.args[2]!]);
}

function getrange(call: Call): void {
  const from = clampedIntegerOf(call.args[2]!);
  const to = clampedIntegerOf(call.args[3]!);
  readString(call, (value) => call.reply(value === undefined ? noBytes : rangeOf(value, from, to)));
}

/** Returns the bytes in `[from, to]`. Negative indices count from the end. */
function rangeOf(value: Uint8Array, from: number, to: number): Uint8Array {
  if (from < 0 && to < 0 && from > to) return noBytes;
  const start = Math.max(0, from < 0 ? from + value.length : from);
  const end = Math.min(value.length - 1, Math.max(0, to < 0 ? to + value.length : to));
  return start > end || value.length === 0 ? noBytes : value.subarray(start, end + 1);
}

function setrange(call: Call): void {
  const offset = clampedIntegerOf(call.args[2]!);
  if (offset < 0) refuse(errorOffset);
  const patch = call.args[3]!;
  if (patch.length > 0) {
    // Reject here, so that no node allocates the value first.
    if (offset + patch.length > STRING_BYTES_MAX) {
      readString(call, () => call.reply(errorStringTooLong), silent(call));
      return;
    }
    checkPairBytes(call, call.key.length + offset + patch.length);
  }
  update(call, 'setrange', [bytesOf(String(offset)), patch]);
}

function incrby(call: Call): void {
  const delta = call.args[2]!;
  if (parseInteger(delta) === undefined) refuse(ERROR_NOT_INTEGER);
  update(call, 'incr', [delta]);
}

function decrby(call: Call): void {
  const delta = BigInt(integerOf(call.args[2]!));
  if (delta === integerMin) refuse(errorDecrement);
  update(call, 'incr', [bytesOf((-delta).toString())]);
}

export const STRINGS_HANDLERS: HandlerTable = {
  get,
  set,
  setnx,
  setex: (call) => setWithExpiry(call, 'EX'),
  psetex: (call) => setWithExpiry(call, 'PX'),
  getex,
  getdel: (call) => update(call, 'getdel', []),
  getset,
  mget,
  mset,
  msetnx,
  strlen,
  append,
  getrange,
  substr: getrange,
  setrange,
  incr: (call) => update(call, 'incr', [one]),
  incrby,
  decr: (call) => update(call, 'incr', [minusOne]),
  decrby,
  incrbyfloat: (call) => update(call, 'incrbyfloat', [call.args[2]!]),
};
