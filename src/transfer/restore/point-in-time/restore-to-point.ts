/**
 * Makes the selected keys of a cluster what they were at a point in time.
 *
 * 1. Build the past state from a backup and the change feed, and compare it with a snapshot of the cluster. Nothing is written.
 * 2. Ask the user.
 * 3. Set the metadata as any restore does, and then delete and write the keys that differ.
 * 4. Compare again, because a client may have written a key since the first comparison.
 *
 * The feed says nothing about the keys that it does not cover. They are loaded from the backup if they are absent, and never changed.
 * As in any restore, no progress is recorded: another run finds the keys that still differ.
 */

import type { LoadLimits } from '../../../commands/load/step-encoder.ts';
import { archiveChanges } from '../../archive/archiver.ts';
import type { ChangeSources } from '../../archive/change-reader.ts';
import { coverageTest } from '../../archive/coverage.ts';
import type { Backup } from '../../backup/repository.ts';
import { watchEvictions } from '../../capacity.ts';
import type { Cluster } from '../../cluster.ts';
import { TransferError } from '../../errors.ts';
import { type DatabaseKey, idOf } from '../../import/database-key.ts';
import { problemOfPiece, readLoadLimits } from '../../load-limits.ts';
import { withSnapshot } from '../../snapshot.ts';
import { type KeyPage, selectedKeys } from '../backup-keys.ts';
import { planMetadata } from '../metadata-plan.ts';
import { MetadataWriter } from '../metadata-writer.ts';
import { type KeySelection, type RestoreOptions, type Section, UnmatchedPrefixes } from '../options.ts';
import { type KeyCounts, loadKeys, matching, type RestoreListener, type RestoreResult } from '../restore.ts';
import { checkTarget } from '../target.ts';
import type { RestorePoint } from './choice.ts';
import type { Cut } from './cut.ts';
import { type Difference, differencesOf } from './differences.ts';
import { type KeyPlan, KeyTally, planKeys } from './key-plan.ts';
import { buildPastState, type PastState, type ReplayHost } from './past-state.ts';

export interface PointRequest {
  readonly backup: Backup;
  readonly sources: ChangeSources;
  readonly point: RestorePoint;
  readonly options: RestoreOptions & { readonly selection: KeySelection };
}

export interface PointPlan extends Cut, Pick<KeyPlan, 'tallies'>, Pick<PastState, 'uncoveredKeys'> {
  /** The keys that cannot be restored, because their replay has failed or the cluster would refuse them. */
  readonly refused: KeyTally;
  /** The metadata that is restored, as of the backup. */
  readonly sections: readonly Section[];
}

export interface PointResult extends RestoreResult {
  readonly plan: PointPlan;
  /** The keys that differ from the past state after the restore, although no failure explains it. */
  readonly differing: KeyTally;
}

/** A key that expires within this time may differ only because the clocks do, or because it was read twice. */
const expiryMarginMs = 2000;

/** Writes nothing, and returns undefined, unless `confirm` returns true. @throws TransferError */
export async function restoreToPoint(
  cluster: Cluster,
  { backup, sources, point, options }: PointRequest,
  host: ReplayHost,
  listener: RestoreListener,
  confirm: (plan: PointPlan) => Promise<boolean>,
): Promise<PointResult | undefined> {
  const kind = await checkTarget(cluster, backup, options);
  const metadata = await planMetadata(cluster, backup.metadata, kind, options, listener.warn);
  const limits = await readLoadLimits(cluster);
  const past = await buildPastState(backup, sources, point, options.selection, host, listener);
  for (const key of past.lost) listener.onSkipped(key);
  const compare = <T>(
    phase: 'comparing' | 'confirming',
    use: (differences: AsyncIterable<Difference>) => Promise<T>,
  ): Promise<T> =>
    withSnapshot(cluster, { warn: listener.warn }, (snapshot) =>
      use(differencesOf(past, snapshot, (share) => listener.onProgress({ phase, share }))),
    );
  const keepsExisting = options.existing === 'skip';
  const unmatched = new UnmatchedPrefixes(options.selection);
  const keyPlan = await compare('comparing', (differences) =>
    planKeys(past, differences, keepsExisting, unmatched, host.directory),
  );
  const uncovered = (): AsyncIterable<KeyPage> =>
    matching(uncoveredPages(backup, past, options.selection), unmatched);
  const refused = new KeyTally();
  for (const key of past.lost) {
    unmatched.match(key);
    refused.add(key);
  }
  for (const pages of [keyPlan.writes(), uncovered()])
    for await (const key of refusedKeys(pages, limits)) refused.add(key);
  const { position, time, coverage, uncoveredKeys } = past;
  const plan = {
    position,
    time,
    coverage,
    uncoveredKeys,
    tallies: keyPlan.tallies,
    refused,
    sections: [...metadata.sections.keys()],
  };
  if (!(await confirm(plan))) return undefined;
  if (past.hasUnarchivedRecords) await archiveRemainder(sources);

  listener.onWriting();
  const writer = new MetadataWriter(cluster, options, listener);
  try {
    const sections = await writer.write(metadata);
    const evictionsSince = await watchEvictions(cluster);
    const keys = await writeKeys(cluster, backup, past, keyPlan, uncovered(), options, listener);
    const evictions = await evictionsSince();
    const isExplained = keys.failed > 0 || evictions !== undefined;
    const differing = isExplained
      ? new KeyTally()
      : await compare('confirming', (differences) => tallyDiffering(differences, keepsExisting));
    return { keys, evictions, unmatched: unmatched.remaining, sections, plan, differing };
  } finally {
    await writer.finish();
  }
}

/** Yields the selected keys of the backup that the feed does not cover. */
async function* uncoveredPages(
  backup: Backup,
  past: PastState,
  selection: KeySelection,
): AsyncGenerator<KeyPage> {
  if (past.uncoveredKeys === 0) return;
  const isCovered = coverageTest(past.coverage);
  for await (const { pieces, share } of selectedKeys(backup, selection))
    yield { pieces: pieces.filter((piece) => !isCovered(piece)), share };
}

/** Yields each key that exceeds the cluster's limits, once. */
async function* refusedKeys(pages: AsyncIterable<KeyPage>, limits: LoadLimits): AsyncGenerator<DatabaseKey> {
  let lastId: string | undefined;
  for await (const { pieces } of pages)
    for (const piece of pieces) {
      if (idOf(piece) === lastId || problemOfPiece(piece, limits) === undefined) continue;
      lastId = idOf(piece);
      yield piece;
    }
}

/** The restore's own writes may push records out of the feed, which another attempt would need. */
async function archiveRemainder({ store, live, warn }: ChangeSources): Promise<void> {
  try {
    await archiveChanges(store, live!, { warn });
  } catch (error) {
    if (!(error instanceof TransferError)) throw error;
    warn(
      `this restore uses changes that only the cluster has, and cannot archive them first: ${error.message}`,
    );
  }
}

async function writeKeys(
  cluster: Cluster,
  backup: Backup,
  past: PastState,
  { tallies, deletions, writes }: KeyPlan,
  uncovered: AsyncIterable<KeyPage>,
  { existing }: PointRequest['options'],
  restoreListener: RestoreListener,
): Promise<KeyCounts> {
  const listener: Pick<RestoreListener, 'onProgress' | 'onSkipped'> = {
    onProgress: (progress) => restoreListener.onProgress(progress),
    onSkipped: (key) => {
      if (key.reason !== 'exists') restoreListener.onSkipped(key);
    },
  };
  const load = (pages: AsyncIterable<KeyPage>, replace: boolean): Promise<KeyCounts> =>
    loadKeys(cluster, backup, pages, replace, listener);
  // Deletions come first, because they make room.
  const deleted = await load(deletions(), true);
  const written = await load(writes(), existing !== 'skip');
  const others = await load(uncovered, false);
  return {
    loaded: written.loaded + tallies.none.count + others.loaded,
    bytes: written.bytes + others.bytes,
    expired: tallies.expired.count + written.expired + others.expired,
    skipped: tallies.kept.count + written.skipped,
    deleted: deleted.expired,
    uncovered: others.skipped,
    failed: past.lost.length + deleted.failed + written.failed + others.failed,
  };
}

async function tallyDiffering(
  differences: AsyncIterable<Difference>,
  keepsExisting: boolean,
): Promise<KeyTally> {
  const tally = new KeyTally();
  const actions: readonly Difference['action'][] = keepsExisting
    ? ['restore']
    : ['restore', 'change', 'delete'];
  for await (const difference of differences)
    if (actions.includes(difference.action) && difference.changesAt > Date.now() + expiryMarginMs)
      tally.add(difference);
  return tally;
}
