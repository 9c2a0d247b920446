/**
 * KEYS, SCAN, DBSIZE and RANDOMKEY in transactions and scripts.
 *
 * A script cannot wait for other nodes. When it needs a listing, its run is discarded, the cluster is scanned, and it
 * runs again. The listing is kept for the later runs, and overlaid with the writes that are not committed yet. Under a
 * linearizable policy the database is locked meanwhile (`Keyspace.lock`).
 */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Steps } from '../../base/steps.ts';
import { KeyNotLoaded, type Keyspace, type RequestOptions, type ScanEntry } from '../../node/api/api.ts';
import type { RespValue } from '../../resp/value.ts';
import { databaseOf, databaseSlot, keyInDatabase } from '../../ring/databases.ts';
import { isInternalKey } from '../../ring/internal-keys.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT } from '../../ring/slots.ts';
import { KIND_TOMBSTONE } from '../../rows/row.ts';
import type { Account } from '../../users/account.ts';
import { type KeyFilter, matchesFilter, patternOf, scanRequestOf } from '../keys/scan.ts';

export const LISTING_COMMANDS: ReadonlySet<string> = new Set(['keys', 'scan', 'dbsize']);

/** Pages are scanned one after another, so a small COUNT is raised. Lua's `unpack` takes 8,000 values. */
const pageKeysMin = 1000;
const countPageKeys = 4000;
const anyKey: KeyFilter = { pattern: '*', type: undefined };
/** The most matching keys that one transaction may list. */
const keysMax = 100_000;
/** A script whose pattern or cursor differs in each run would otherwise never end. */
const restartsMax = 100;
/** Other requests wait for the listings of a transaction, at most for this many milliseconds. */
const listingMsMax = 5000;

interface Page {
  readonly cursor: number;
  readonly entries: readonly ScanEntry[];
}

/** The pages of one scan, by the cursor that they begin at. */
interface Scan {
  readonly pages: Map<number, Page>;
  keyCount: number;
}

/** Ends a run that needs a listing. */
export class ListingNeeded {
  /** Loads it, and then throws `KeyNotLoaded`, or a `CodedError` if that failed. */
  readonly load: Steps<never>;

  constructor({ memo }: Keyspace, load: Steps<void>) {
    const restarts = ((memo.get('restarts') as number | undefined) ?? 0) + 1;
    memo.set('restarts', restarts);
    this.load = (function* () {
      if (restarts > restartsMax) throw limitError(`make at most ${restartsMax} different listings`);
      yield* load;
      throw new KeyNotLoaded();
    })();
  }
}

function limitError(limit: string): CodedError {
  const message = `a transaction or script may ${limit}; nothing was written; use one for each page of SCAN instead`;
  return new CodedError('invalid', 'fail', message);
}

/** @throws CodedError with the outcome `fail` */
function* resultOf<T>(request: (done: (error: CodedError | undefined, result: T) => void) => void): Steps<T> {
  const state: {
    outcome?: { readonly error: CodedError | undefined; readonly result: T };
    resume?: () => void;
  } = {};
  request((error, result) => {
    state.outcome = { error, result };
    state.resume?.();
  });
  if (state.outcome === undefined) {
    yield (resume) => {
      if (state.outcome === undefined) state.resume = resume;
      else resume();
    };
  }
  const { error, result } = state.outcome!;
  if (error === undefined) return result;
  // If this node drains, the origin tries another. For `quorum-unreachable`, it would try them all in vain.
  const code = error.code === 'unavailable' ? error.code : 'overloaded';
  throw new CodedError(code, 'fail', `the transaction or script could not list the keys: ${error.message}`);
}

export class Listings {
  readonly #keyspace: Keyspace;
  readonly #database: number;
  readonly #account: Account;

  constructor(keyspace: Keyspace, database: number, account: Account) {
    this.#keyspace = keyspace;
    this.#database = database;
    this.#account = account;
  }

  /**
   * Executes one of `LISTING_COMMANDS`.
   * @throws ListingNeeded, KeyNotLoaded
   * @throws CommandError for invalid arguments
   */
  reply(name: string, args: readonly Uint8Array[]): RespValue {
    this.#keyspace.lock(this.#database);
    if (name === 'dbsize') return this.#size();
    if (name === 'keys') return this.#named(this.#all({ pattern: patternOf(args[1]!), type: undefined }));
    const { cursor, count, ...filter } = scanRequestOf(args);
    const page = this.#page(filter, Math.max(count, pageKeysMin), cursor, false);
    return [String(page.cursor), this.#named(this.#overlaid(page.entries, filter, cursor === 0))];
  }

  /**
   * Returns a key near a random ring position, or null.
   * @param random returns 32 bits, and the same ones in each run
   */
  randomKey(random: () => number): RespValue {
    const database = this.#database;
    this.#keyspace.lock(database);
    const slot = database === 0 ? random() % SLOT_COUNT : databaseSlot(database);
    const starts = [slot * POSITIONS_PER_SLOT + random(), 0];
    const choice = random();
    for (let cursor of starts) {
      do {
        const page = this.#page(anyKey, pageKeysMin, cursor, false);
        const keys = this.#named(this.#overlaid(page.entries, anyKey, true));
        if (keys.length > 0) return keys[choice % keys.length]!;
        cursor = page.cursor;
      } while (cursor !== 0);
    }
    return null;
  }

  /** After a flush, the database has only the keys that the transaction has written since. */
  get #isFlushed(): boolean {
    return this.#keyspace.flushed?.databases.includes(this.#database) === true;
  }

  #named(entries: readonly ScanEntry[]): RespValue[] {
    const keys = entries.map(({ key }) => keyInDatabase(key));
    return keys.filter((key) => this.#account.canSeeKey(key)).map(bytesOf);
  }

  /** Without a lock, a count cannot tell which of the written keys it includes. */
  #size(): number {
    const keyspace = this.#keyspace;
    const { memo, requests } = keyspace;
    const isLocked = requests.countDatabase === undefined;
    if (this.#isFlushed || (!isLocked && keyspace.writtenKeys().length > 0)) return this.#all(anyKey).length;
    const name = `count ${this.#database}`;
    if (memo.has(name)) return (memo.get(name) as number) + keyspace.countChange(this.#database);
    throw new ListingNeeded(this.#keyspace, this.#count(name));
  }

  /** @throws CodedError if none is left */
  #timeLeft(): RequestOptions {
    const { memo, requests } = this.#keyspace;
    const now = requests.monotonic();
    const deadline = (memo.get('deadline') as number | undefined) ?? now + listingMsMax;
    memo.set('deadline', deadline);
    if (now >= deadline) throw limitError(`list keys for at most ${listingMsMax / 1000} s`);
    return { timeoutMs: deadline - now };
  }

  *#count(name: string): Steps<void> {
    const { memo, requests } = this.#keyspace;
    if (requests.countDatabase !== undefined) {
      const options = this.#timeLeft();
      memo.set(
        name,
        yield* resultOf<number>((done) => requests.countDatabase?.(this.#database, options, done)),
      );
      return;
    }
    let count = 0;
    let cursor = 0;
    do {
      const page = yield* this.#scan(cursor, countPageKeys);
      count += page.entries.length;
      cursor = page.cursor;
      yield;
    } while (cursor !== 0);
    memo.set(name, count);
  }

  *#scan(cursor: number, count: number): Steps<Page> {
    const { requests } = this.#keyspace;
    const options = this.#timeLeft();
    return (yield* resultOf<Page | undefined>((done) =>
      requests.scan(cursor, count, options, done, this.#database),
    ))!;
  }

  #all(filter: KeyFilter): readonly ScanEntry[] {
    const pages: Page[] = [];
    do pages.push(this.#page(filter, pageKeysMin, pages.at(-1)?.cursor ?? 0, true));
    while (pages.at(-1)!.cursor !== 0);
    const entries = pages.flatMap((page) => page.entries);
    return this.#overlaid(entries, filter, true);
  }

  /** @param isFirst the written keys are listed here. A SCAN may list some of them again on a later page. */
  #overlaid(entries: readonly ScanEntry[], filter: KeyFilter, isFirst: boolean): readonly ScanEntry[] {
    const keyspace = this.#keyspace;
    const isListed = ({ key, kind }: ScanEntry): boolean =>
      kind !== KIND_TOMBSTONE && matchesFilter(filter, key, kind);
    const current = ({ key, kind }: ScanEntry): ScanEntry => ({
      key,
      kind: keyspace.writtenKind(key) ?? kind,
    });
    if (!isFirst) return entries.map(current).filter(isListed);
    const isOwn = (key: ByteString): boolean => databaseOf(key) === this.#database && !isInternalKey(key);
    const written = keyspace.writtenKeys().filter(isOwn);
    return [
      ...entries.filter(({ key }) => keyspace.writtenKind(key) === undefined),
      ...written.map((key) => current({ key, kind: KIND_TOMBSTONE })).filter(isListed),
    ];
  }

  /** Unless `isWhole`, each miss doubles the number of pages, so that a loop over them restarts only a few times. */
  #page(filter: KeyFilter, count: number, cursor: number, isWhole: boolean): Page {
    if (this.#isFlushed) return { cursor: 0, entries: [] };
    const { memo } = this.#keyspace;
    const name = JSON.stringify([this.#database, count, filter.type, filter.pattern]);
    const scan = (memo.get(name) as Scan | undefined) ?? { pages: new Map(), keyCount: 0 };
    memo.set(name, scan);
    const page = scan.pages.get(cursor);
    if (page !== undefined) return page;
    const pageCount = isWhole ? Number.POSITIVE_INFINITY : scan.pages.size + 1;
    throw new ListingNeeded(this.#keyspace, this.#load(scan, filter, count, cursor, pageCount));
  }

  *#load(scan: Scan, filter: KeyFilter, count: number, from: number, pageCount: number): Steps<void> {
    for (let [cursor, left] = [from, pageCount]; left > 0; left--) {
      const page = yield* this.#scan(cursor, count);
      const entries = page.entries.filter(({ key, kind }) => matchesFilter(filter, key, kind));
      scan.pages.set(cursor, { cursor: page.cursor, entries });
      scan.keyCount += entries.length;
      if (scan.keyCount > keysMax) throw limitError(`list at most ${keysMax} keys`);
      yield;
      if (page.cursor === 0) return;
      cursor = page.cursor;
    }
  }
}
