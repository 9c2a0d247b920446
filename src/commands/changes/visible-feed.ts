/** The change feed as one user sees it. Every interface reads the feed through these functions. */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { memoized } from '../../base/memoized.ts';
import { filterInSteps, runToEnd, type Steps } from '../../base/steps.ts';
import type { NodeApi } from '../../node/api/api.ts';
import {
  type FeedCommand,
  type FeedPage,
  type FeedRead,
  type FeedRecord,
  type FeedStatus,
  keyOfCommand,
  type StoredRecord,
} from '../../node/api/changes.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { compareFeedPositions, type FeedPosition } from '../../rows/feed-position.ts';
import type { Account } from '../../users/account.ts';
import { ALL_DATA_NEEDS, databaseNeed, type Need } from '../../users/needs.ts';
import { feedNeed, snapshotNeeds } from '../acl/command-needs.ts';
import type { CommandLookup } from '../table/command.ts';

/** The most records of one page, and the default. */
export const PAGE_RECORDS_MAX = 10_000;

export interface FeedReader {
  readonly node: Pick<NodeApi, 'changes' | 'monotonic' | 'runSteps'>;
  /** Its permissions are consulted for each page, so a change applies to a read that is waiting. */
  readonly account: Account;
  readonly table: CommandLookup;
}

export interface VisiblePage extends FeedPage {
  /** The wait ended while the read was still skipping the records of other users' keys, so the cursor may not be at the end. */
  readonly isCutShort: boolean;
}

/** Its steps encode and send the page, and must catch the error of a node that stops. */
export type VisiblePageDone = (error: CodedError | undefined, page: VisiblePage | undefined) => Steps<void>;

/** For each node, the reader that is handling a large page, and those that wait for it. Each entry resumes its reader. */
const turnsOf = memoized((_: FeedReader['node']['changes']): (() => void)[] => []);

/**
 * Large pages are filtered, encoded and sent one at a time. A restricted user needs a copy of its own, and all those copies
 * would otherwise grow at once, before any limit counts them. A turn never waits for a client.
 */
function* inTurn({ node }: FeedReader, steps: Steps<void>): Steps<void> {
  const turns = turnsOf(node.changes);
  try {
    yield (resume) => {
      if (turns.push(resume) === 1) resume();
    };
    yield* steps;
  } finally {
    turns.shift();
    turns[0]?.();
  }
}

/** Returns true if no record is hidden from the user. One who may take a snapshot of all databases may also follow their changes. */
export function seesWholeFeed(account: Account, table: CommandLookup): boolean {
  if (!account.meets([{ kind: 'all-values', via: feedNeed(table).command }])) return false;
  return account.meets(ALL_DATA_NEEDS) || account.meets(snapshotNeeds(table));
}

/** Removes the commands on keys that the user may not read, and the records that have no other. Whatever hides nothing keeps its identity. */
function* visibleRecords(
  { account, table }: FeedReader,
  records: readonly FeedRecord[],
): Steps<readonly FeedRecord[]> {
  if (seesWholeFeed(account, table)) return records;
  const reading = feedNeed(table);
  if (!account.meets([reading])) return [];
  const needOf = (command: FeedCommand): Need => {
    const key = keyOfCommand(command);
    // A flush concerns every user of its database. FLUSHALL is recorded in database 0, which all users have.
    if (key === undefined) return databaseNeed(command.database);
    return { kind: 'value', key: databasePrefix(command.database) + key, via: reading.command };
  };
  const visible: FeedRecord[] = [];
  for (const record of records) {
    const { position, time } = record;
    const commands = yield* filterInSteps(record.commands, (command) => account.meets([needOf(command)]));
    if (commands.length === 0) continue;
    visible.push(commands.length === record.commands.length ? record : { position, time, commands });
  }
  return records.every((record, at) => record === visible[at]) ? records : visible;
}

/**
 * Like `ChangesApi.read`, but continues past the pages that have nothing for the user. The caller checks `feedNeed` before the read
 * and after it: a user who has lost it gets an empty page, whose cursor must not be passed on.
 * @param until the read ends once its cursor reaches this position. The page may still have later records.
 */
export function readVisible(
  reader: FeedReader,
  read: FeedRead,
  done: VisiblePageDone,
  until?: FeedPosition,
): void {
  const { node, account, table } = reader;
  const { waitMs = 0, isWanted } = read;
  const deadline = node.monotonic() + waitMs;
  const needs = [feedNeed(table)];
  const mayContinue = (): boolean => account.meets(needs) && isWanted?.() !== false;
  const isBusy = (): boolean => turnsOf(node.changes).length > 1;
  let end = until;

  const readAfter = (after: FeedRead['after'], countMax: number): void => {
    const leftMs = Math.max(0, deadline - node.monotonic());
    node.changes.read(
      { ...read, after, countMax, waitMs: leftMs, isWanted: mayContinue, isBusy },
      (error, page) => {
        if (page === undefined) runToEnd(done(error, undefined));
        else node.runSteps(handle(page));
      },
    );
  };

  function* handle(page: FeedPage<StoredRecord>): Steps<void> {
    const isLarge = page.records.reduce((sum, { bytes }) => sum + bytes, 0) > LARGE_BYTES;
    try {
      yield* isLarge ? inTurn(reader, take(page)) : take(page);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      runToEnd(done(error, undefined));
    }
  }

  /** A small count must not cost a round trip for every few records that are skipped. */
  const skipFrom = (cursor: FeedPosition): void => readAfter(cursor, PAGE_RECORDS_MAX);

  function* take({ records: all, cursor }: FeedPage): Steps<void> {
    const visible = yield* visibleRecords(reader, all);
    const records = visible.length > read.countMax ? visible.slice(0, read.countMax) : visible;
    const isAtEnd = all.length === 0 || (end !== undefined && compareFeedPositions(cursor, end) >= 0);
    if (records.length < visible.length)
      yield* done(undefined, { records, cursor: records.at(-1)!.position, isCutShort: false });
    else if (records.length > 0 || isAtEnd) yield* done(undefined, { records, cursor, isCutShort: false });
    else if (!mayContinue() || (waitMs > 0 && node.monotonic() >= deadline))
      yield* done(undefined, { records, cursor, isCutShort: true });
    else if (waitMs > 0 || end !== undefined) skipFrom(cursor);
    else {
      // While other users keep writing, no page is empty, so a read that does not wait needs a fixed end.
      node.changes.read({ after: 'latest', countMax: 1 }, (error, latest) => {
        end = latest?.cursor;
        if (latest === undefined) runToEnd(done(error, undefined));
        else skipFrom(cursor);
      });
    }
  }

  readAfter(read.after, read.countMax);
}

/** Omits the prefixes under which the user can access no key. If the feed has only such prefixes, none of the user's keys is covered. */
export function visibleStatus(status: FeedStatus, account: Account): FeedStatus {
  const isVisible = (prefix: ByteString): boolean => account.canSeePrefix(prefix);
  const prefixes = status.prefixes.filter(isVisible);
  const hasNone = prefixes.length === 0 && status.prefixes.length > 0;
  return { ...status, prefixes, uncovered: hasNone ? [''] : status.uncovered.filter(isVisible) };
}
