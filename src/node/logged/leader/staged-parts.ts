/**
 * Writes the parts of a new large collection directly to the replicas, ahead of its log entry. An entry with all parts would
 * be limited in size (`rewrite-limit.ts`), and every replica would store the parts twice. No reader sees them until a head
 * row names their series, so the entry, which holds only that row, still commits the collection atomically.
 *
 * If the entry never commits, `part-cleaner.ts` deletes the parts once they are behind the horizon. It cannot delete those of
 * an entry that commits later: the horizon does not pass an entry that a replica has accepted, and `batch.ts` logs no entry
 * whose rows are nearly that old.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Steps } from '../../../base/steps.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { LoggedRow } from '../replica/entry.ts';

/** The limits on the parts in flight. The last part of a window may exceed the limit in bytes. */
const windowRows = 64;
const windowBytes = 512 * 1024;

/** Returns true if a write has enough new parts for staging to be worth its round trips. */
export function isWorthStaging({ node: { limits } }: LoggedLane, partCount: number): boolean {
  return partCount > (limits.parts?.unstagedPartsMax ?? 256);
}

/**
 * Stores parts on a majority of the replicas, and on at least `w` of them.
 * @param deadline returns the batch's deadline, which may be extended meanwhile
 * @throws CodedError with the outcome `fail`, because no reader sees the parts without their entry
 */
export function* stageParts(
  lane: LoggedLane,
  parts: readonly LoggedRow[],
  w: number,
  deadline: () => number,
): Steps<void> {
  const rowsMax = backgroundConcurrency(windowRows, lane.node.limits.requestsMax);
  let failure: CodedError | undefined;
  for (let at = 0; at < parts.length && failure === undefined;) {
    const from = at;
    for (let bytes = 0; at < parts.length && at - from < rowsMax && bytes < windowBytes; at++)
      bytes += parts[at]!.row.length;
    const window = parts.slice(from, at);
    yield (resume) => {
      const plan = lane.plans.of(rowKeySlot(window[0]!.rowKey));
      const policy = { r: 1, w: Math.max(w, Math.floor(lane.n / 2) + 1), strict: true };
      let left = window.length;
      const done = (error: CodedError | undefined): void => {
        failure ??= error;
        if (--left === 0) resume();
      };
      for (const { rowKey, row } of window)
        lane.quorums.writeRow({ rowKey, content: row, plan, policy, deadline: deadline() }, done);
    };
  }
  if (failure !== undefined) throw new CodedError(failure.code, 'fail', failure.message);
}
