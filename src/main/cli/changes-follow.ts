/** `dure changes follow`. Records go to stdout as JSON lines, and everything else to stderr. */

import { once } from 'node:events';
import type { ByteString } from '../../base/bytes.ts';
import { type FeedDescription, recordJson } from '../../http/api/changes-json.ts';
import {
  type FeedCommand,
  FeedOff,
  type FeedPage,
  type FeedRecord,
  keyOfCommand,
} from '../../node/api/changes.ts';
import {
  compareFeedPositions,
  type FeedPosition,
  positionBefore,
  positionText,
} from '../../rows/feed-position.ts';
import { positionOf, recordOf } from '../../transfer/archive/records.ts';
import type { Cluster } from '../../transfer/cluster.ts';
import { TransferError } from '../../transfer/errors.ts';
import { listOf } from '../../transfer/replies.ts';
import { checked, describeFeed } from './changes.ts';
import { keysText, uncoveredLines } from './changes-view.ts';
import type { SeedOptions } from './cluster-seeds.ts';
import { openSelectedCluster } from './open-cluster.ts';
import { exitOnBrokenPipe } from './options.ts';
import { ProgressLine } from './progress-line.ts';

export interface FollowOptions {
  readonly seeds: SeedOptions;
  /** As `DURE.CHANGES READ` takes it. */
  readonly after: string | undefined;
  /** In Unix milliseconds. */
  readonly since: number | undefined;
  readonly until: number | 'now' | undefined;
  readonly prefixes: readonly ByteString[];
  readonly names: readonly string[];
}

/** Well below the timeout of `Cluster.call`, which detects a frozen node. */
const blockMs = 1000;
/** Progress is shown while the search is further behind than this. */
const behindMs = 10_000;
const stopSignals = ['SIGINT', 'SIGTERM'] as const;

/** @returns the exit code @throws TransferError */
export async function runChangesFollow(options: FollowOptions): Promise<number> {
  exitOnBrokenPipe();
  using cluster = await openSelectedCluster(options.seeds, 'changes follow');
  const progress = new ProgressLine(process.stderr);
  const note = (message: string): void => progress.print(`dure: ${message}`);
  /** All records up to it have been written. */
  let cursor: FeedPosition | undefined;
  const noteCursor = (): void => cursor && note(`--after ${positionText(cursor)} continues from here`);
  const onSignal = (signal: NodeJS.Signals): void => {
    noteCursor();
    process.kill(process.pid, signal);
  };
  for (const signal of stopSignals) process.once(signal, onSignal);
  try {
    const feed = await describeFeed(cluster);
    if (feed === undefined) throw new TransferError(new FeedOff().message);
    note(`the change feed has ${keysText(feed)}`);
    for (const line of uncoveredLines(feed)) note(line);
    let count = 0;
    for await (const page of pagesOf(cluster, startOf(options, feed), options.until)) {
      const records = page.records.flatMap((record) => selected(record, options));
      count += records.length;
      if (records.length > 0) {
        progress.clear();
        const lines = records.map((record) => `${recordJson(record)}\n`).join('');
        if (!process.stdout.write(lines)) await once(process.stdout, 'drain');
        for (const hint of records.flatMap(restoreHintOf)) note(hint);
      } else if (page.records.length > 0 && Date.now() - page.cursor.time > behindMs)
        progress.show(`searching: ${new Date(page.cursor.time).toISOString()}`);
      cursor = page.cursor;
    }
    if (count === 0) note('no record matches');
    return 0;
  } catch (error) {
    noteCursor();
    throw error;
  } finally {
    for (const signal of stopSignals) process.off(signal, onSignal);
    progress.clear();
  }
}

/** @throws TransferError if the feed does not reach back to `--since` */
function startOf({ after, since, until, names }: FollowOptions, { floor }: FeedDescription): string {
  if (since === undefined) return after ?? (until !== undefined || names.length > 0 ? 'OLDEST' : 'LATEST');
  const start = positionBefore({ time: Math.floor(since), sequence: 0 });
  if (floor === undefined || compareFeedPositions(start, floor) >= 0) return positionText(start);
  throw new TransferError(
    `the change feed begins at ${new Date(floor.time).toISOString()}, after the time of --since; "--after oldest" reads all that it has`,
  );
}

/** `Cluster.call` repeats a read at another node if one fails. */
async function read(cluster: Cluster, after: string, mayWait: boolean): Promise<FeedPage> {
  const args = ['DURE.CHANGES', 'READ', after, ...(mayWait ? ['BLOCK', blockMs] : [])];
  const [cursor, records] = listOf(checked(await cluster.call(args)));
  return { cursor: positionOf(cursor), records: listOf(records).map(recordOf) };
}

/** Ends before the first record that is later than `until`, or at the end that the feed had once that time had passed. */
async function* pagesOf(
  cluster: Cluster,
  start: string,
  until: FollowOptions['until'],
): AsyncGenerator<FeedPage> {
  let end: FeedPosition | undefined;
  const isLate = ({ position, time }: FeedRecord): boolean =>
    (typeof until === 'number' && time > until) ||
    (end !== undefined && compareFeedPositions(position, end) > 0);
  for (let after = start; ;) {
    if (until === 'now' || Date.now() > (until ?? Infinity))
      end ??= (await read(cluster, 'LATEST', false)).cursor;
    // A wait at LATEST would skip records if it had to be repeated.
    const page = await read(cluster, after, end === undefined && after !== 'LATEST');
    const lateAt = page.records.findIndex(isLate);
    if (lateAt >= 0) {
      yield {
        records: page.records.slice(0, lateAt),
        cursor: positionBefore(page.records[lateAt]!.position),
      };
      return;
    }
    yield page;
    if (end !== undefined && compareFeedPositions(page.cursor, end) >= 0) return;
    after = positionText(page.cursor);
  }
}

/** Returns the record with only the commands that the options select, or nothing if it has none. */
function selected(record: FeedRecord, { since = 0, prefixes, names }: FollowOptions): FeedRecord[] {
  const isSelected = (command: FeedCommand): boolean => {
    if (names.length > 0 && !names.includes(command.name)) return false;
    const key = prefixes.length === 0 ? undefined : keyOfCommand(command);
    return key === undefined || prefixes.some((prefix) => key.startsWith(prefix));
  };
  const commands = record.commands.filter(isSelected);
  return commands.length === 0 || record.time < since ? [] : [{ ...record, commands }];
}

function restoreHintOf({ position, time, commands }: FeedRecord): string[] {
  const flush = commands.find(({ name }) => name === 'FLUSHALL' || name === 'FLUSHDB');
  if (flush === undefined) return [];
  const what = flush.name === 'FLUSHDB' ? `FLUSHDB of database ${flush.database}` : flush.name;
  return [
    `${what} at ${new Date(time).toISOString()}; "dure restore LOCATION --at ${positionText(position)}" restores the data from just before it`,
  ];
}
