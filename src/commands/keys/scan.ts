/**
 * SCAN, KEYS, RANDOMKEY, DBSIZE and the per-slot key commands. Each covers the whole cluster from any node.
 *
 * A cursor is a ring position: `slot × 2^32 + position within the slot`. It holds no node state, so any node
 * can resume it at any time. As in Redis, a key that exists throughout the scan is returned at least once.
 *
 * A client sees only the keys that its user has some permission on.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { matchesAll, matchesGlob, PATTERN_CHARS_MAX } from '../../base/glob.ts';
import type { CountDone, ScanDone, ScanEntry, ScanPage } from '../../node/api/api.ts';
import { ChunkWriter, LONG_REPLY_BYTES_MAX, replyTooLongError } from '../../resp/long-reply.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import { databaseSlot, keyInDatabase } from '../../ring/databases.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { isKeylessFor } from '../cluster/commands.ts';
import { countAtOneNode } from '../cluster/counting-node.ts';
import { ERROR_CURSOR, errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { kindName } from './type-names.ts';

const errorPattern = errorReply(`ERR pattern is longer than ${PATTERN_CHARS_MAX} bytes`);
const errorSlot = errorReply('ERR Invalid slot');
const errorSlotOrCount = errorReply('ERR Invalid slot or number of keys');
/** KEYS buffers its whole result, so it fails beyond this limit. Use SCAN instead. */
const keysMax = 1_000_000;
const errorKeys = errorReply(`ERR more than ${keysMax} keys; use SCAN`);
const countDefault = 10;
/** A page is buffered before it is sent, so COUNT is capped at this value. */
const countMax = 10_000;
/** The COUNT of the scans by which other commands read keys. */
const pageKeys = 1000;

export function patternOf(bytes: Uint8Array): ByteString {
  return bytes.length > PATTERN_CHARS_MAX ? refuse(errorPattern) : byteString(bytes);
}

export interface KeyFilter {
  readonly pattern: ByteString;
  /** The TYPE filter in lower case, or undefined for all types. */
  readonly type: string | undefined;
}

/** @param stored the key with its database prefix */
export function matchesFilter({ pattern, type }: KeyFilter, stored: ByteString, kind: number): boolean {
  if (type !== undefined && kindName(kind).toLowerCase() !== type) return false;
  return matchesAll(pattern) || matchesGlob(pattern, keyInDatabase(stored));
}

/** Parses the arguments of SCAN. */
export function scanRequestOf(args: readonly Uint8Array[]): KeyFilter & { cursor: number; count: number } {
  // Redis also treats an empty cursor as 0.
  const cursor = args[1]!.length === 0 ? 0 : parseSafeInteger(args[1]!);
  if (cursor === undefined || cursor < 0) refuse(ERROR_CURSOR);
  let pattern = '*';
  let count = countDefault;
  let type: string | undefined;
  for (let at = 2; at < args.length; at += 2) {
    const value = args[at + 1];
    if (value === undefined) syntaxError();
    if (isWord(args[at]!, 'COUNT')) {
      count = clampedIntegerOf(value);
      if (count < 1) syntaxError();
    } else if (isWord(args[at]!, 'MATCH')) pattern = patternOf(value);
    else if (isWord(args[at]!, 'TYPE')) type = byteString(value).toLowerCase();
    else syntaxError();
  }
  return { cursor, count: Math.min(count, countMax), pattern, type };
}

function scan(call: Call): void {
  const request = scanRequestOf(call.args);
  const { cursor, count } = request;
  if ((cursor === 0 && isKeylessFor(call)) || cursor >= SLOT_COUNT * POSITIONS_PER_SLOT) {
    call.reply(['0', []]);
    return;
  }
  const answer: ScanDone = (error, page) => {
    if (error !== undefined) {
      call.fail(error);
      return;
    }
    const keys: Uint8Array[] = [];
    for (const { key: stored, kind } of page!.entries) {
      const key = keyInDatabase(stored);
      if (matchesFilter(request, stored, kind) && call.session.account.canSeeKey(key))
        keys.push(bytesOf(key));
    }
    call.reply([String(page!.cursor), keys]);
  };
  call.node.scan(cursor, count, call.requestOptions, call.guarded(answer), call.session.database);
}

/**
 * Scans the connection's database from `cursor` to the end, page by page, without growing the stack when
 * pages arrive synchronously. `each` receives every page and returns true to stop.
 */
function scanPages(
  call: Call,
  cursor: number,
  each: (page: ScanPage) => boolean,
  end: (error: CodedError | undefined) => void,
): void {
  let next = cursor;
  let waiting = false;
  let looping = false;
  const onPage: ScanDone = (error, page) => {
    waiting = false;
    if (error !== undefined || each(page!) || page!.cursor === 0 || call.session.closed) {
      waiting = true;
      end(error);
      return;
    }
    next = page!.cursor;
    if (!looping) scanNext();
  };
  const scanNext = (): void => {
    looping = true;
    while (!waiting) {
      waiting = true;
      call.node.scan(next, pageKeys, call.requestOptions, call.guarded(onPage), call.session.database);
    }
    looping = false;
  };
  scanNext();
}

/** The keys of a reply, encoded as they arrive. As values, a million of them would fill a heap of 256 MiB. */
class KeyList {
  readonly #encoded = new ChunkWriter();
  count = 0;

  add(key: ByteString): void {
    this.#encoded.value(bytesOf(key));
    this.count++;
  }

  get isTooLong(): boolean {
    return this.#encoded.length > LONG_REPLY_BYTES_MAX;
  }

  replyTo(call: Call): void {
    if (this.isTooLong) {
      call.fail(replyTooLongError(LONG_REPLY_BYTES_MAX));
      return;
    }
    const reply = new ChunkWriter();
    reply.header('array', this.count);
    reply.nested(this.#encoded.end());
    call.reply(reply.end());
  }
}

function keys(call: Call): void {
  const pattern = patternOf(call.args[1]!);
  if (isKeylessFor(call)) call.reply([]);
  else countAtOneNode(call, 'KEYS', () => listKeys(call, pattern));
}

function listKeys(call: Call, pattern: ByteString): void {
  const all = matchesAll(pattern);
  const found = new KeyList();
  scanPages(
    call,
    0,
    (page) => {
      for (const entry of page.entries) {
        const key = keyInDatabase(entry.key);
        if ((all || matchesGlob(pattern, key)) && call.session.account.canSeeKey(key)) found.add(key);
      }
      return found.count > keysMax || found.isTooLong;
    },
    (error) => {
      if (error !== undefined) call.fail(error);
      else if (found.count > keysMax) call.reply(errorKeys);
      else found.replyTo(call);
    },
  );
}

/** Returns a key near a random ring position. Keys that follow a long gap are more likely to be chosen. */
function randomkey(call: Call): void {
  const { random } = call.context.server;
  const { database } = call.session;
  const slot = database === 0 ? Math.floor((random.u32() / 2 ** 32) * SLOT_COUNT) : databaseSlot(database);
  const from = slot * POSITIONS_PER_SLOT + random.u32();
  let found: readonly ScanEntry[] = [];
  const each = (page: ScanPage): boolean => {
    found = page.entries.filter(({ key }) => call.session.account.canSeeKey(keyInDatabase(key)));
    return found.length > 0;
  };
  const answer = (error: CodedError | undefined): void => {
    if (error !== undefined) call.fail(error);
    else if (found.length === 0) call.reply(null);
    else {
      const { key } = found[Math.floor((random.u32() / 2 ** 32) * found.length)]!;
      call.reply(bytesOf(keyInDatabase(key)));
    }
  };
  scanPages(call, from, each, (error) => {
    if (error === undefined && found.length === 0) scanPages(call, 0, each, answer);
    else answer(error);
  });
}

function dbsize(call: Call): void {
  if (isKeylessFor(call)) call.reply(0);
  else countAtOneNode(call, 'DBSIZE', () => countKeys(call));
}

function countKeys(call: Call): void {
  const { context, requestOptions, session } = call;
  if (session.database > 0) call.node.countDatabase(session.database, requestOptions, countReply(call));
  else context.statistics.keyCount.count(context, requestOptions, countReply(call));
}

function countReply(call: Call): CountDone {
  return (error, found) => {
    if (error !== undefined) call.fail(error);
    else call.reply(found);
  };
}

function slotArgument(call: Call): number {
  return clampedIntegerOf(call.args[2]!);
}

function countkeysinslot(call: Call): void {
  const slot = slotArgument(call);
  if (slot < 0 || slot >= SLOT_COUNT) refuse(errorSlot);
  const { database } = call.session;
  if (database === 0) call.node.count(slot, slot + 1, call.requestOptions, countReply(call));
  else if (slot === databaseSlot(database)) countKeys(call);
  else call.reply(0);
}

function getkeysinslot(call: Call): void {
  const slot = slotArgument(call);
  const requested = clampedIntegerOf(call.args[3]!);
  if (slot < 0 || slot >= SLOT_COUNT || requested < 0) refuse(errorSlotOrCount);
  const found = new KeyList();
  const limit = Math.min(requested, keysMax);
  scanPages(
    call,
    slot * POSITIONS_PER_SLOT,
    (page) => {
      let past = false;
      for (const { key } of page.entries) {
        const name = keyInDatabase(key);
        const isVisible = slotOf(key) === slot && call.session.account.canSeeKey(name);
        if (isVisible && found.count < limit) found.add(name);
        if (slotOf(key) > slot) past = true;
      }
      const isFull = found.count >= limit || found.isTooLong;
      return past || isFull || page.cursor >= (slot + 1) * POSITIONS_PER_SLOT;
    },
    (error) => {
      if (error !== undefined) call.fail(error);
      else found.replyTo(call);
    },
  );
}

export const SCAN_HANDLERS: HandlerTable = {
  scan,
  keys,
  randomkey,
  dbsize,
  'cluster|countkeysinslot': countkeysinslot,
  'cluster|getkeysinslot': getkeysinslot,
};
