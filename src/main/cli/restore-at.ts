/** `dure restore --at`. The summary goes to stdout; the plan, progress and warnings go to stderr. */

import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert } from '../../base/assert.ts';
import { FeedDenied, LiveFeed } from '../../transfer/archive/live-feed.ts';
import { openStore } from '../../transfer/backup/open-store.ts';
import { openBackup, selectBackupIds } from '../../transfer/backup/repository.ts';
import { TransferError } from '../../transfer/errors.ts';
import {
  chooseBackup,
  describePoint,
  pointText,
  type RestorePoint,
} from '../../transfer/restore/point-in-time/choice.ts';
import type { ReplayHost } from '../../transfer/restore/point-in-time/past-state.ts';
import { type PointPlan, restoreToPoint } from '../../transfer/restore/point-in-time/restore-to-point.ts';
import { EXIT } from '../exit-codes.ts';
import { isConfirmed } from './confirmation.ts';
import { ImportTerminal } from './import-terminal.ts';
import { openSelectedCluster } from './open-cluster.ts';
import type { RestoreRequest } from './restore.ts';
import { formatDiffering, formatPlan, pointJson } from './restore-at-view.ts';
import { Reporter } from './restore-reporter.ts';
import { formatStart, formatSummary, summaryOf } from './restore-view.ts';
import { withScratchNode } from './scratch-node.ts';

/** Returns the exit code. @throws TransferError */
export async function runRestoreAt(
  request: RestoreRequest,
  at: RestorePoint | 'latest',
  isConfirmedAlready: boolean,
): Promise<number> {
  const { selection } = request.options;
  assert(selection !== undefined, '--at conflicts with --no-keys');
  using store = await openStore(request.location, request.store);
  // A wrong location or ID is reported before any node is contacted.
  await selectBackupIds(store, request.id);
  using cluster = await openSelectedCluster(request.seeds, 'restore');
  const live = await LiveFeed.open(cluster).catch(warnIfDenied);
  const { id, point } = await chooseBackup(store, {
    point: at,
    id: request.id,
    targetId: cluster.id,
    live: live?.state,
  });
  const options = { ...request.options, selection };
  const reporter = new Reporter(`--at ${pointText(point)} --backup ${id}`, options);
  const sources = { store, live, warn: reporter.warn };
  const backup = await openBackup(store, id);
  const startedAt = performance.now();
  const confirm = async (plan: PointPlan): Promise<boolean> => {
    reporter.progress.clear();
    const text = formatPlan(plan, options.selection);
    if (!isConfirmedAlready) return await isConfirmed(text, 'Continue');
    process.stderr.write(text);
    return true;
  };
  reporter.progress.print(
    `${formatStart(backup, cluster)}, and replaying the changes until ${describePoint(point)}`,
  );
  const result = await reporter.run(() =>
    withReplayHost(reporter, (host) =>
      restoreToPoint(cluster, { backup, sources, point, options }, host, reporter, confirm),
    ),
  );
  if (result === undefined) return EXIT.failed;
  const { differing } = result;
  const loaded = summaryOf(backup, options, result, reporter.leftOut, performance.now() - startedAt);
  const summary = { ...loaded, complete: loaded.complete && differing.count === 0 };
  process.stdout.write(
    request.json
      ? `${JSON.stringify({ ...summary, ...pointJson(result, options.selection) }, undefined, 2)}\n`
      : formatSummary(summary, options, `the keys as of ${describePoint(point)}`) +
          (differing.count > 0 ? formatDiffering(differing) : ''),
  );
  return summary.complete ? 0 : EXIT.failed;
}

function warnIfDenied(error: unknown): undefined {
  if (!(error instanceof FeedDenied)) throw error;
  process.stderr.write(
    `dure: warning: only the archived changes can be restored, because ${error.message}\n`,
  );
}

/** The temporary files hold the user's data, so they are also removed if the process is interrupted. */
async function withReplayHost<T>(reporter: Reporter, use: (host: ReplayHost) => Promise<T>): Promise<T> {
  const { path: directory, remove } = makeDirectory();
  const stderr = {
    isTTY: process.stderr.isTTY,
    columns: process.stderr.columns,
    write: (text: string): void => {
      reporter.progress.clear();
      process.stderr.write(text);
    },
  };
  const output = new ImportTerminal(stderr, stderr);
  process.on('exit', remove);
  try {
    return await use({ directory, output, withScratchNode });
  } finally {
    output.close();
    process.off('exit', remove);
    remove();
  }
}

function makeDirectory(): { readonly path: string; remove(): void } {
  try {
    return mkdtempDisposableSync(join(tmpdir(), 'dure-restore-'));
  } catch (error) {
    throw new TransferError(
      `the changes are replayed in TMPDIR, which cannot be written: ${(error as Error).message}`,
    );
  }
}
