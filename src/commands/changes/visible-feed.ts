/** The change feed as one user sees it. Every interface reads the feed through these functions. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { NodeApi } from '../../node/api/api.ts';
import {
  type FeedPage,
  type FeedRead,
  type FeedRecord,
  type FeedStatus,
  keyOfCommand,
} from '../../node/api/changes.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { compareFeedPositions, type FeedPosition } from '../../rows/feed-position.ts';
import type { Account } from '../../users/account.ts';
import type { AccessRequest } from '../../users/permissions.ts';
import type { CommandLookup } from '../table/command.ts';

/** The most records of one page, and the default. */
export const PAGE_RECORDS_MAX = 10_000;

const readArgs = ['dure.changes', 'read'].map(bytesOf);

/** Returns the permission that reading the feed needs, through any interface. */
export function feedAccessOf(table: Pick<CommandLookup, 'findFull'>): AccessRequest {
  return { command: table.findFull('dure.changes|read')!, args: readArgs, keys: [] };
}

export interface FeedReader {
  readonly node: Pick<NodeApi, 'changes' | 'monotonic'>;
  /** Its permissions are consulted for each page, so a change applies to a read that is waiting. */
  readonly account: Account;
  /** From `feedAccessOf`. */
  readonly access: AccessRequest;
}

export interface VisiblePage extends FeedPage {
  /** The wait ended while the read was still skipping the records of other users' keys, so the cursor may not be at the end. */
  readonly isCutShort: boolean;
}

export type VisiblePageDone = (error: CodedError | undefined, page: VisiblePage | undefined) => void;

/** Removes the commands on keys that the user may not read, and the records that have no other. A flush concerns every user. */
function visibleRecords(
  { account, access }: FeedReader,
  records: readonly FeedRecord[],
): readonly FeedRecord[] {
  const { permissions } = account;
  if (permissions === undefined || permissions.canReadAllKeys(access)) return records;
  if (permissions.denialOf(access) !== undefined) return [];
  return records.flatMap((record) => {
    const commands = record.commands.filter((command) => {
      const key = keyOfCommand(command);
      return key === undefined || permissions.canReadKeyWith(access, key);
    });
    return commands.length === 0 ? [] : { ...record, commands };
  });
}

/**
 * Like `ChangesApi.read`, but continues past the pages that have nothing for the user. The caller checks `reader.access` before the read
 * and after it: a user who has lost it gets an empty page, whose cursor must not be passed on.
 * @param until the read ends once its cursor reaches this position. The page may still have later records.
 */
export function readVisible(
  reader: FeedReader,
  read: FeedRead,
  done: VisiblePageDone,
  until?: FeedPosition,
): void {
  const { node, account, access } = reader;
  const { waitMs = 0, isWanted } = read;
  const deadline = node.monotonic() + waitMs;
  const isPermitted = (): boolean => account.permissions?.denialOf(access) === undefined;
  const mayContinue = (): boolean => isPermitted() && isWanted?.() !== false;
  let end = until;

  const readAfter = (after: FeedRead['after'], countMax: number): void => {
    const leftMs = Math.max(0, deadline - node.monotonic());
    node.changes.read({ ...read, after, countMax, waitMs: leftMs, isWanted: mayContinue }, (error, page) => {
      if (page === undefined) done(error, undefined);
      else take(page);
    });
  };

  /** A small count must not cost a round trip for every few records that are skipped. */
  const skipFrom = (cursor: FeedPosition): void => readAfter(cursor, PAGE_RECORDS_MAX);

  const take = ({ records: all, cursor }: FeedPage): void => {
    const visible = visibleRecords(reader, all);
    const records = visible.slice(0, read.countMax);
    const isAtEnd = all.length === 0 || (end !== undefined && compareFeedPositions(cursor, end) >= 0);
    if (records.length < visible.length)
      done(undefined, { records, cursor: records.at(-1)!.position, isCutShort: false });
    else if (records.length > 0 || isAtEnd) done(undefined, { records, cursor, isCutShort: false });
    else if (!mayContinue() || (waitMs > 0 && node.monotonic() >= deadline))
      done(undefined, { records, cursor, isCutShort: true });
    else if (waitMs > 0 || end !== undefined) skipFrom(cursor);
    else {
      // While other users keep writing, no page is empty, so a read that does not wait needs a fixed end.
      node.changes.read({ after: 'latest', countMax: 1 }, (error, latest) => {
        end = latest?.cursor;
        if (latest === undefined) done(error, undefined);
        else skipFrom(cursor);
      });
    }
  };

  readAfter(read.after, read.countMax);
}

/** Omits the prefixes under which the user can access no key. If the feed has only such prefixes, none of the user's keys is covered. */
export function visibleStatus(status: FeedStatus, { permissions }: Account): FeedStatus {
  if (permissions === undefined) return status;
  const isVisible = (prefix: ByteString): boolean => permissions.canSeePrefix(keyInDatabase(prefix));
  const prefixes = status.prefixes.filter(isVisible);
  const hasNone = prefixes.length === 0 && status.prefixes.length > 0;
  return { ...status, prefixes, uncovered: hasNone ? [''] : status.uncovered.filter(isVisible) };
}
