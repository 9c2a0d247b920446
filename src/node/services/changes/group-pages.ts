/** Asks the leaders of all groups for their part of the change feed, and merges their answers. */

import { CodedError } from '../../../base/errors.ts';
import type { Steps } from '../../../base/steps.ts';
import { compareReadings, type HlcReading } from '../../../causality/hlc.ts';
import {
  compareFeedPositions,
  type FeedPosition,
  laterPosition,
  positionAt,
  readingOf,
} from '../../../rows/feed-position.ts';
import {
  decodeFeedRow,
  FRAGMENT_MAX,
  fragmentOfRow,
  isLastFragment,
  positionOfRow,
} from '../../../rows/feed-rows.ts';
import { compareRowTimestamps, type Row } from '../../../rows/row.ts';
import { CursorExpired, type FeedPage, type StoredRecord } from '../../api/changes.ts';
import { timestampNow } from '../../cluster/identity/timestamps.ts';
import { decodeGroupChanges, type GroupChanges } from '../../logged/feed/feed-control.ts';
import { feedSlotsOf } from '../../logged/feed/feed-slots.ts';
import type { FeedRange } from '../../logged/feed/stored-feed.ts';
import type { Group } from '../../logged/layout.ts';
import type { ChangesContext } from './dependencies.ts';

export type Done<T> = (result: T | CodedError) => void;

const rowsPerGroupMax = 4096;
export const bytesPerGroupMin: number = 64 * 1024;
const bytesPerGroupMax = 4 * 1024 * 1024;

const errorFragments = new CodedError(
  'unavailable',
  'none',
  'a leader lacks a part of a record of the change feed; try again',
);

/** One round of requests, in one epoch and generation. Every partition is then answered for by exactly one group. */
class Round {
  readonly groups: readonly Group[];
  readonly #context: ChangesContext;
  readonly #request: { readonly epoch: number; readonly generation: number; readonly atLeast: HlcReading };

  /**
   * The groups raise their times to this node's clock, which has seen the answers to its writes, and to `atLeast`. They also raise them
   * to the floor, which may be the row of a group with a faster clock. A reader that began there would miss their writes below it.
   */
  constructor(context: ChangesContext, atLeast?: HlcReading) {
    const { layout } = context.groups.environment;
    const { time, logical } = context.identity.hlc;
    const floor = readingOf(context.policies.feed.floor);
    this.groups = [...feedSlotsOf(layout).keys()];
    this.#context = context;
    this.#request = {
      epoch: layout.topology.epoch,
      generation: context.policies.feed.generation,
      atLeast: [{ time, logical }, floor, atLeast ?? floor].reduce(laterReading),
    };
  }

  /** @param range undefined to ask only for the resolved times */
  askAll(range: FeedRange | undefined, done: Done<readonly GroupChanges[]>): void {
    const answers: GroupChanges[] = [];
    let hasFailed = false;
    for (const group of this.groups)
      this.#ask(group, range, [], (answer) => {
        if (hasFailed) return;
        hasFailed = answer instanceof CodedError;
        if (answer instanceof CodedError) done(answer);
        else if (answers.push(answer) === this.groups.length) done(answers);
      });
  }

  /** The answer ends with a whole row. @param begun the fragments of the first row that earlier requests have returned */
  #ask(group: Group, range: FeedRange | undefined, begun: readonly Row[], done: Done<GroupChanges>): void {
    this.#context.groups.environment.control(
      group,
      // A deposed leader's rows and resolved time stay true, but it does not know where the feed ends. It cannot answer `feed-end`.
      { type: range === undefined ? 'feed-end' : 'changes', ...this.#request, range },
      (error, reply) => {
        if (error !== undefined) return done(error);
        const answer = decodeGroupChanges(reply as Uint8Array);
        const rows = [...begun, ...answer.rows];
        const wholeCount = rows.findLastIndex(isLastFragment) + 1;
        const isCut = wholeCount < rows.length;
        if (wholeCount > 0 || !isCut)
          done({ ...answer, rows: rows.slice(0, wholeCount), isWhole: answer.isWhole && !isCut });
        else if (answer.isWhole)
          done(compareFeedPositions(answer.floor, positionOfRow(rows[0]!)) < 0 ? errorFragments : answer);
        else {
          const last = rows.at(-1)!;
          const rest = { after: positionOfRow(last), fragment: fragmentOfRow(last), rowsMax: range!.rowsMax };
          this.#ask(group, { ...rest, bytesMax: bytesPerGroupMax }, rows, done);
        }
      },
    );
  }
}

function latestOf(answers: readonly GroupChanges[]): HlcReading {
  return answers.map(({ resolved }) => resolved).reduce(laterReading);
}

function laterReading(a: HlcReading, b: HlcReading): HlcReading {
  return compareReadings(a, b) < 0 ? b : a;
}

/**
 * Finds a position after all acknowledged writes. The groups that are behind it then catch up, so that all later writes follow it.
 * @param isNew it is also after every cursor that a reader has got so far
 */
export function findEnd(context: ChangesContext, done: Done<FeedPosition>, isNew = false): void {
  new Round(context).askAll(undefined, (answers) => {
    if (answers instanceof CodedError) return done(answers);
    // After a loss of data, the logs may have forgotten the times up to which readers had come. Only the clock is then past those.
    // The current millisecond is left to the writes in progress.
    const time = Math.max(latestOf(answers).time + 1, Math.floor(timestampNow(context)) - 1);
    const latest = isNew ? { time, logical: 0 } : latestOf(answers);
    const end = positionAt(latest);
    if (answers.every(({ resolved }) => compareReadings(resolved, latest) === 0)) done(end);
    else
      new Round(context, latest).askAll(undefined, (raised) =>
        done(raised instanceof CodedError ? raised : end),
      );
  });
}

export interface PageRequest {
  readonly after: FeedPosition;
  readonly countMax: number;
  readonly bytesMax: number;
}

/** All records after `after`, up to the cursor. */
export interface FetchedPage extends FeedPage<StoredRecord> {
  readonly after: FeedPosition;
  /** No limit has cut it short, so its cursor was the end of the feed. */
  readonly isWhole: boolean;
}

/** Returns the result of a request. @throws CodedError */
export function* awaited<T>(request: (done: Done<T>) => void): Steps<T> {
  let result: T | CodedError | undefined;
  yield (resume) =>
    request((answer) => {
      result = answer;
      resume();
    });
  if (result instanceof CodedError) throw result;
  return result!;
}

/**
 * Reads the records up to the least position that all groups have reached. It may exceed the request's limits.
 * @param atLeast for a second round
 * @throws CodedError
 */
export function* readPage(
  context: ChangesContext,
  request: PageRequest,
  atLeast?: HlcReading,
): Steps<FetchedPage> {
  const { after, countMax } = request;
  const round = new Round(context, atLeast);
  const bytesMax = Math.min(
    bytesPerGroupMax,
    Math.max(bytesPerGroupMin, Math.ceil(request.bytesMax / round.groups.length)),
  );
  const range = { after, fragment: FRAGMENT_MAX, rowsMax: Math.min(countMax, rowsPerGroupMax), bytesMax };
  const answers = yield* awaited<readonly GroupChanges[]>((done) => round.askAll(range, done));
  const floor = answers.map((answer) => answer.floor).reduce(laterPosition);
  if (compareFeedPositions(after, floor) < 0) throw new CursorExpired(after, floor);
  const page = yield* merge(answers, after);
  // An idle group is behind the others' rows. Raising its time costs it an entry, so that is done only if there are such rows.
  const isHeldBack = page.records.length === 0 && answers.some(({ rows }) => rows.length > 0);
  return isHeldBack ? yield* readPage(context, request, latestOf(answers)) : page;
}

function* merge(answers: readonly GroupChanges[], after: FeedPosition): Steps<FetchedPage> {
  const reach = answers
    .map(({ isWhole, resolved, rows }) => (isWhole ? positionAt(resolved) : positionOfRow(rows.at(-1)!)))
    .reduce((a, b) => (compareFeedPositions(a, b) < 0 ? a : b));
  const records: StoredRecord[] = [];
  let fragments: Row[] = [];
  for (const row of answers.flatMap(({ rows }) => rows).sort(compareRowTimestamps)) {
    if (compareFeedPositions(positionOfRow(row), reach) > 0) break;
    const isOfSameRow = compareFeedPositions(positionOfRow(row), positionOfRow(fragments[0] ?? row)) === 0;
    if (!isOfSameRow || fragmentOfRow(row) !== fragments.length) throw errorFragments;
    fragments.push(row);
    if (!isLastFragment(row)) continue;
    for (const record of yield* decodeFeedRow(fragments))
      if (compareFeedPositions(record.position, after) > 0) records.push(record);
    fragments = [];
    yield;
  }
  return {
    after,
    records,
    cursor: laterPosition(after, reach),
    isWhole: answers.every(({ isWhole }) => isWhole),
  };
}
