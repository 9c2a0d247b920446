/** One read of the change feed. It tries again after a transient failure, and polls while it waits for a record. */

import { CodedError } from '../../../base/errors.ts';
import { compareFeedPositions, type FeedPosition } from '../../../rows/feed-position.ts';
import {
  CursorExpired,
  FeedOff,
  type FeedPage,
  type FeedPageDone,
  type FeedRead,
} from '../../api/changes.ts';
import type { ChangesContext } from './dependencies.ts';
import { mayHaveLostRecords } from './feed-edits.ts';
import { findEnd, readPage } from './group-pages.ts';

/** The pause after an empty page or a failure. A poll of idle groups costs a message for each, and no entry. */
const pauseMs = 20;
const pageBytesDefault = 1024 * 1024;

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

export class FeedReader {
  readonly #context: ChangesContext;
  readonly #read: FeedRead;
  readonly #done: FeedPageDone;
  readonly #waitUntil: number;
  #after: FeedRead['after'];
  /** When the next attempt is due. It is infinite during an attempt, and after the end. */
  #dueAt = Number.POSITIVE_INFINITY;
  /** When the attempts began to fail. */
  #failingSince: number | undefined = undefined;
  #isOver = false;

  constructor(context: ChangesContext, read: FeedRead, done: FeedPageDone) {
    this.#context = context;
    this.#read = read;
    this.#done = done;
    this.#after = read.after;
    this.#waitUntil = context.now() + (read.waitMs ?? 0);
  }

  tick(now: number): void {
    if (now >= this.#dueAt) this.attempt();
  }

  attempt(): void {
    const context = this.#context;
    const { isOn, isSettled, floor } = context.policies.feed;
    const { countMax, bytesMax = pageBytesDefault } = this.#read;
    const after = this.#after;
    const beganAt = context.now();
    this.#dueAt = Number.POSITIVE_INFINITY;
    if (!isOn) this.#end(new FeedOff());
    else if (!isSettled || mayHaveLostRecords(context.policies.feed, context.topology.epoch))
      this.#failed(errorStarting, beganAt);
    else if (after === 'latest') findEnd(context, (end) => this.#onEnd(end, beganAt));
    else if (after !== 'oldest' && compareFeedPositions(after, floor) < 0)
      this.#end(new CursorExpired(after, floor));
    else {
      const request = { after: after === 'oldest' ? floor : after, countMax, bytesMax };
      readPage(context, request, (page) => this.#onPage(page, beganAt));
    }
  }

  #onEnd(end: FeedPosition | CodedError, beganAt: number): void {
    this.#onPage(end instanceof CodedError ? end : { records: [], cursor: end }, beganAt);
  }

  #onPage(page: FeedPage | CodedError, beganAt: number): void {
    const now = this.#context.now();
    if (page instanceof CursorExpired && this.#after !== 'oldest') this.#end(page);
    else if (page instanceof CodedError) this.#failed(page, beganAt);
    else if (page.records.length > 0 || now >= this.#waitUntil || this.#read.isWanted?.() === false)
      this.#end(page);
    else {
      this.#after = page.cursor;
      this.#failingSince = undefined;
      this.#dueAt = Math.min(now + pauseMs, this.#waitUntil);
    }
  }

  /** A reader of the oldest records also tries again if the floor has risen meanwhile. */
  #failed(error: CodedError, beganAt: number): void {
    const { now, limits, inFlight } = this.#context;
    this.#failingSince ??= beganAt;
    const isLate = now() - this.#failingSince >= limits.requestTimeoutMs;
    if (inFlight.closed) this.stop();
    else if (isLate || this.#read.isWanted?.() === false)
      this.#end(
        new CodedError(error instanceof CursorExpired ? 'unavailable' : error.code, 'none', error.message),
      );
    else this.#dueAt = now() + pauseMs;
  }

  stop(): void {
    this.#end(errorStopping);
  }

  #end(result: FeedPage | CodedError): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#dueAt = Number.POSITIVE_INFINITY;
    if (result instanceof CodedError) this.#done(result, undefined);
    else this.#done(undefined, result);
  }
}
