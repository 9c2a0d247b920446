/**
 * The reads of the change feed at this node. A read that the cache cannot answer joins a queue, and one round of requests serves all
 * readers of that queue. Each queue has at most one round in flight.
 *
 * | Queue | Its readers | Its round begins |
 * |---|---|---|
 * | `end` | are known to be at the end of the feed | when the poll is due |
 * | `latest` | ask where the feed ends | at once |
 * | one for each other cursor | have that cursor | in turn, `cursorRoundsMax` at a time |
 *
 * A round takes its readers from the queue before it sends anything. So it began after their reads, and may give them an empty page
 * (see `FeedPage`). The cache never does.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Steps } from '../../../base/steps.ts';
import {
  compareFeedPositions,
  type FeedPosition,
  laterPosition,
  positionText,
} from '../../../rows/feed-position.ts';
import {
  CursorExpired,
  FeedOff,
  type FeedPage,
  type FeedPageDone,
  type FeedRead,
  type StoredRecord,
} from '../../api/changes.ts';
import type { ChangesContext } from './dependencies.ts';
import { mayHaveLostRecords } from './feed-edits.ts';
import { awaited, findEnd, type PageRequest, readPage } from './group-pages.ts';
import { PageCache } from './page-cache.ts';

const readersMax = 1024;
/** The interval between polls, and the pause after a failure. A poll of idle groups costs a message for each, and no entry. */
const pauseMs = 20;
const pageBytesDefault = 1024 * 1024;
/** Bounds the bytes in flight for the readers that are behind. */
const cursorRoundsMax = 4;

const errorTooManyReaders = new CodedError(
  'overloaded',
  'none',
  `${readersMax} readers follow the change feed at this node; use another node`,
);
const errorNoTurn = new CodedError(
  'unavailable',
  'none',
  'the reads of the change feed at this node are slow or failing; try again',
);
const errorStarting = new CodedError(
  'unavailable',
  'none',
  'the change feed is starting, which needs a majority of every replica set; try again',
);
const errorStopping = new CodedError(
  'unavailable',
  'none',
  'the node is stopping; continue from the same cursor at another node',
);

interface Reader {
  readonly read: FeedRead;
  readonly done: FeedPageDone;
  readonly waitUntil: number;
  /** It advances while the read finds no record. */
  after: FeedRead['after'];
  /** `near-end`: a cached page ended at its cursor. `at-end`: one of its own rounds has found no record, so it may get an empty page. */
  place: 'unknown' | 'near-end' | 'at-end';
  /** When it joined its queue, or last failed. */
  since: number;
  /** Since when its attempts have failed. */
  failingSince: number | undefined;
}

export class FeedReaders {
  readonly #context: ChangesContext;
  /** Each is in one queue, in one round, or in `#failed`. */
  readonly #readers: Set<Reader> = new Set();
  /** Oldest first. */
  readonly #queues: Map<string, Reader[]> = new Map();
  /** The queues that have a round in flight. */
  readonly #rounds: Set<string> = new Set();
  /** They try again after a pause. Oldest first. */
  readonly #failed: Reader[] = [];
  readonly #cache = new PageCache();
  /** That of the cached pages. */
  #generation = 0;
  #pollAt = 0;

  constructor(context: ChangesContext) {
    this.#context = context;
  }

  get size(): number {
    return this.#readers.size;
  }

  add(read: FeedRead, done: FeedPageDone): void {
    if (this.#readers.size >= readersMax) {
      done(errorTooManyReaders, undefined);
      return;
    }
    const { after, waitMs = 0 } = read;
    const since = this.#context.now();
    const waitUntil = since + waitMs;
    const reader: Reader = { read, done, waitUntil, after, place: 'unknown', since, failingSince: undefined };
    this.#readers.add(reader);
    if (this.#tryWithoutRound(reader)) return;
    if (reader.place === 'near-end' && waitMs < pauseMs) this.#pollAt = 0;
    this.#enqueue(reader, since);
    this.#beginRounds();
  }

  tick(now: number): void {
    this.#cache.expire(now);
    while (now >= (this.#failed[0]?.since ?? Infinity) + pauseMs) this.#enqueue(this.#failed.shift()!, now);
    this.#beginRounds();
  }

  stop(): void {
    this.#queues.clear();
    for (const reader of [...this.#readers]) this.#end(reader, errorStopping);
  }

  /** Returns true if the feed's setting or the cache has ended this attempt. */
  #tryWithoutRound(reader: Reader): boolean {
    const { policies, topology } = this.#context;
    const { isOn, isSettled, floor, generation } = policies.feed;
    const { after } = reader;
    if (generation !== this.#generation) this.#cache.expire(Infinity);
    this.#generation = generation;
    if (!isOn) this.#end(reader, new FeedOff());
    else if (!isSettled || mayHaveLostRecords(policies.feed, topology.epoch))
      this.#fail(reader, errorStarting);
    else if (after === 'latest') return false;
    else if (after !== 'oldest' && compareFeedPositions(after, floor) < 0)
      this.#end(reader, new CursorExpired(after, floor));
    else if (this.#cache.isEmpty) return false;
    else {
      const { records, cursor, isWhole } = this.#cache.read(requestOf(reader, floor));
      if (records.length > 0) this.#end(reader, { records, cursor });
      else if (after !== 'oldest') {
        reader.after = cursor;
        if (isWhole && reader.place === 'unknown') reader.place = 'near-end';
      }
      return records.length > 0;
    }
    return true;
  }

  #enqueue(reader: Reader, now: number): void {
    if (!this.#readers.has(reader)) return;
    const { after, place } = reader;
    const name = place !== 'unknown' ? 'end' : typeof after === 'string' ? after : positionText(after);
    reader.since = now;
    this.#queues.getOrInsertComputed(name, newQueue).push(reader);
  }

  #beginRounds(): void {
    const { now, limits, inFlight } = this.#context;
    // No tick may follow, and an aborted round leaves readers in no queue.
    if (inFlight.closed) this.stop();
    const rounds = this.#rounds;
    if (now() >= this.#pollAt) this.#begin('end');
    this.#begin('latest');
    for (const [name, readers] of this.#queues) {
      if (name === 'end' || name === 'latest' || rounds.has(name)) continue;
      const count = rounds.size - Number(rounds.has('end')) - Number(rounds.has('latest'));
      if (count < cursorRoundsMax && readers[0]!.read.isBusy?.() !== true) this.#begin(name);
      else if (now() < readers[0]!.since + limits.requestTimeoutMs) break;
      else {
        // Without a majority, each round lasts until its timeout. The last queue would wait for all of them.
        this.#queues.delete(name);
        for (const reader of readers) this.#fail(reader, errorNoTurn);
      }
    }
  }

  #begin(name: string): void {
    const readers = this.#queues.get(name);
    if (readers === undefined || this.#rounds.has(name)) return;
    this.#queues.delete(name);
    this.#rounds.add(name);
    if (name === 'end') this.#pollAt = this.#context.now() + pauseMs;
    this.#context.steps.run(this.#round(name, readers));
  }

  /** It pauses after each answer, because the reader's callback encodes and sends the page. */
  *#round(name: string, queued: readonly Reader[]): Steps<void> {
    const context = this.#context;
    const { generation } = context.policies.feed;
    const readers: Reader[] = [];
    try {
      for (const reader of queued) {
        if (this.#tryWithoutRound(reader)) yield;
        else readers.push(reader);
      }
      // The next round begins in a later iteration, or all the queues that the cache serves would be answered in this one.
      if (readers.length === 0) yield (resume) => resume();
      else if (name === 'latest') {
        const end = yield* awaited<FeedPosition>((done) => findEnd(context, done));
        this.#onEnd(readers, end);
      } else yield* this.#fetch(readers, generation);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      for (const reader of readers) this.#fail(reader, error);
    }
    this.#rounds.delete(name);
    this.#beginRounds();
  }

  /** Reads one page from the least cursor, and gives each reader its part. @param generation in which the readers were checked */
  *#fetch(readers: readonly Reader[], generation: number): Steps<void> {
    const context = this.#context;
    const { floor } = context.policies.feed;
    const page = yield* readPage(context, readers.map((reader) => requestOf(reader, floor)).reduce(merged));
    // A request that was sent after a pause names the generation and epoch of that time, so its records could follow a gap.
    const { feed } = context.policies;
    if (feed.generation !== generation || mayHaveLostRecords(feed, context.topology.epoch))
      throw errorStarting;
    this.#cache.add(page, context.now());
    if (page.records.length === 0) return this.#onEnd(readers, page.cursor);
    // More records are likely, so the first reader that returns need not wait for the poll.
    if (page.isWhole) this.#pollAt = 0;
    for (const reader of readers) {
      const { records, cursor } = this.#cache.read(requestOf(reader, floor), [page]);
      if (records.length === 0) this.#onNothing(reader, cursor, context.now());
      else {
        this.#end(reader, { records, cursor });
        yield;
      }
    }
  }

  /** The round has found no record at all. This is the hot path of an idle node. */
  #onEnd(readers: readonly Reader[], end: FeedPosition): void {
    const now = this.#context.now();
    for (const reader of readers) {
      reader.place = 'at-end';
      this.#onNothing(reader, typeof reader.after === 'string' ? end : laterPosition(reader.after, end), now);
    }
  }

  #onNothing(reader: Reader, cursor: FeedPosition, now: number): void {
    if (reader.place === 'at-end' && (now >= reader.waitUntil || reader.read.isWanted?.() === false))
      this.#end(reader, { records: [], cursor });
    else {
      reader.after = cursor;
      reader.failingSince = undefined;
      this.#enqueue(reader, now);
    }
  }

  /** If the floor has risen meanwhile, a reader of the oldest records tries again. So does one that shared the round with an older cursor. */
  #fail(reader: Reader, error: CodedError): void {
    const { now, limits, inFlight } = this.#context;
    const { after, read } = reader;
    const isExpiry = error instanceof CursorExpired;
    // One long write can outlast a poll, so a reader that is still waiting gets a whole timeout after its first failure.
    reader.failingSince ??= now() < reader.waitUntil ? now() : reader.since;
    reader.since = now();
    if (isExpiry && typeof after !== 'string' && compareFeedPositions(error.floor, after) > 0)
      this.#end(reader, new CursorExpired(after, error.floor));
    else if (inFlight.closed) this.#end(reader, errorStopping);
    else if (now() - reader.failingSince >= limits.requestTimeoutMs || read.isWanted?.() === false)
      this.#end(reader, new CodedError(isExpiry ? 'unavailable' : error.code, 'none', error.message));
    else this.#failed.push(reader);
  }

  #end(reader: Reader, result: FeedPage<StoredRecord> | CodedError): void {
    if (!this.#readers.delete(reader)) return;
    if (result instanceof CodedError) reader.done(result, undefined);
    else reader.done(undefined, result);
  }
}

function newQueue(): Reader[] {
  return [];
}

function requestOf({ after, read }: Reader, floor: FeedPosition): PageRequest {
  const { countMax, bytesMax = pageBytesDefault } = read;
  return { after: typeof after === 'string' ? floor : after, countMax, bytesMax };
}

function merged(one: PageRequest, other: PageRequest): PageRequest {
  return {
    after: compareFeedPositions(one.after, other.after) <= 0 ? one.after : other.after,
    countMax: Math.max(one.countMax, other.countMax),
    bytesMax: Math.max(one.bytesMax, other.bytesMax),
  };
}
