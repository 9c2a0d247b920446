/**
 * Builds the selected keys as they were at a point in time, by replaying the feed over the backup in a temporary node.
 *
 * The records are first copied to a file. That verifies them before the long work begins, and the cluster may drop them meanwhile.
 */

import { join } from 'node:path';
import { assert } from '../../../base/assert.ts';
import { type FeedCommand, keyOfCommand } from '../../../node/api/changes.ts';
import type { RdbItem, UnsupportedKey } from '../../../rdb/items.ts';
import { type ChangeSources, readChanges } from '../../archive/change-reader.ts';
import { coverageTest } from '../../archive/coverage.ts';
import { recordOf, replyOfRecord } from '../../archive/records.ts';
import type { Backup } from '../../backup/repository.ts';
import { TransferError } from '../../errors.ts';
import type { LogPart } from '../../import/append-only/log-reader.ts';
import { replay } from '../../import/append-only/replay.ts';
import { type DatabaseKey, idOf } from '../../import/database-key.ts';
import type { ImportHost } from '../../import/host.ts';
import { openInput } from '../../import/input-file.ts';
import { selectedKeys } from '../backup-keys.ts';
import { isSelected, type KeySelection } from '../options.ts';
import type { RestoreListener } from '../restore.ts';
import type { RestorePoint } from './choice.ts';
import { type Cut, findCut } from './cut.ts';
import { replayedCommands } from './replayed-commands.ts';
import { readValues, writeValues } from './value-file.ts';

export interface ReplayHost extends Pick<ImportHost, 'output' | 'withScratchNode'> {
  /** An empty directory, which the caller removes. */
  readonly directory: string;
}

export interface PastState extends Cut {
  /** True for the keys whose state is known: they are selected and covered, and their replay has not failed. */
  includes(key: DatabaseKey): boolean;
  /** Yields those of them that existed, in the order of a snapshot. Some may have expired since. */
  items(): AsyncIterable<readonly RdbItem[]>;
  /** At least the number of keys in `items`. */
  readonly keysMax: number;
  /** The keys whose replay has failed. */
  readonly lost: readonly UnsupportedKey[];
  /** The number of selected keys in the backup that the feed does not cover. */
  readonly uncoveredKeys: number;
  /** True if some records came from the running cluster. */
  readonly hasUnarchivedRecords: boolean;
}

/** @param backup one that the feed continues @throws TransferError */
export async function buildPastState(
  backup: Backup,
  sources: ChangeSources,
  point: RestorePoint,
  selection: KeySelection,
  host: ReplayHost,
  { onProgress }: Pick<RestoreListener, 'onProgress'>,
): Promise<PastState> {
  const { clusterId, changes } = backup;
  assert(clusterId !== undefined && changes !== undefined, 'the feed continues the backup');
  const path = join(host.directory, 'records');
  const targetTime = 'time' in point ? point.time : point.before.time;
  let hasUnarchivedRecords = false;
  let keysMax = backup.keys;
  async function* pages(
    feed: Parameters<typeof readChanges>[1],
    { after, time }: NonNullable<typeof changes>,
  ) {
    let isArchiveEnough = false;
    for await (const page of readChanges(sources, feed, after)) {
      const addsRecords = page.records.length > 0 && page.records[0]!.time <= targetTime;
      if (page.isArchived) isArchiveEnough = 'time' in point && page.until >= point.time;
      else hasUnarchivedRecords ||= !isArchiveEnough || addsRecords;
      const share = (page.until - time) / Math.max(1, targetTime - time);
      onProgress({ phase: 'reading', share: Math.max(0, Math.min(1, share)) });
      yield page;
    }
  }
  const cut = await writeValues(path, (append) =>
    findCut(pages({ clusterId, generation: changes.generation }, changes), changes, point, async (record) => {
      const commands = record.commands.filter((command) =>
        concerns(command, (key) => isSelected(selection, key)),
      );
      keysMax += commands.length;
      if (commands.length > 0) await append(replyOfRecord({ ...record, commands }));
    }),
  );
  await backup.verify((share) => onProgress({ phase: 'verifying', share }));

  const isCovered = coverageTest(cut.coverage);
  let uncoveredKeys = 0;
  async function* log(): AsyncGenerator<LogPart> {
    for await (const { pieces } of selectedKeys(backup, selection)) {
      const items = pieces.filter(isCovered);
      if (items.length < pieces.length)
        uncoveredKeys += pieces.filter((piece) => piece.isLast && !isCovered(piece)).length;
      yield { items };
    }
    for await (const values of readValues(path)) {
      const commands = values
        .flatMap((value) => recordOf(value).commands)
        .filter((command) => concerns(command, isCovered))
        .flatMap(replayedCommands);
      yield { commands };
    }
  }
  const { items, lost } = await replay(log(), host.directory, host).catch((error: unknown) => {
    // The loader's messages would seem to be about the user's cluster.
    throw error instanceof TransferError
      ? new TransferError(`the replay in a temporary node in ${host.directory} failed: ${error.message}`)
      : error;
  });
  const lostIds = new Set(lost.map(idOf));
  return {
    ...cut,
    includes: (key) => isSelected(selection, key) && isCovered(key) && !lostIds.has(idOf(key)),
    items: () => items((file) => openInput(file, () => {})),
    keysMax,
    lost,
    uncoveredKeys,
    hasUnarchivedRecords,
  };
}

/** A flush concerns all keys of the temporary node, which has only those that pass the test. */
function concerns(command: FeedCommand, test: (key: DatabaseKey) => boolean): boolean {
  const key = keyOfCommand(command);
  return key === undefined || test({ database: command.database, key });
}
