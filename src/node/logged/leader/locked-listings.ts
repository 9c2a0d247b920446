/**
 * Lists the keys of databases that a batch has locked. No logged request can change them meanwhile. So once a majority of each
 * owner has stored all earlier rows, any majority lists exactly the keys that exist (invariant 6), however many pages that takes.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { ListingRequests } from '../../api/api.ts';
import type { DatabaseLock } from '../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../dependencies.ts';
import { slotsOfDatabases } from '../layout.ts';
import type { Draft } from './draft.ts';

/** In the memo of a lock: the earlier rows are stored. */
const settledName = 'settled';

/** @param wall the time of the batch's run */
export function lockedListings(
  { environment, replica }: Draft,
  lane: LoggedLane,
  lock: DatabaseLock,
  wall: number,
): ListingRequests {
  const { databases, memo } = lock;
  const settle = (done: (error: CodedError | undefined) => void): void => {
    if (memo.has(settledName)) {
      done(undefined);
      return;
    }
    const owners = slotsOfDatabases(lane, databases).flatMap(
      (slot) => environment.layout.ownerOf(lane.plans.of(slot))?.id ?? [],
    );
    environment.control(
      replica.group,
      { type: 'settle', count: 1, owners: [...new Set(owners)] },
      (error) => {
        if (error === undefined) memo.set(settledName, true);
        done(error);
      },
    );
  };

  const scan: ListingRequests['scan'] = (cursor, count, options, done, database) => {
    lock.wall = wall;
    settle((error) => {
      if (error === undefined) lane.keyspace.scanMajority(cursor, count, options, done, database, wall);
      else done(error, undefined);
    });
  };

  return { monotonic: () => lane.now(), scan };
}
