/**
 * Lists the keys of databases that a batch has locked. No logged request can change those keys during the lock. The listing
 * first waits until a majority of each owner has stored all earlier rows. From then on any majority lists exactly the keys
 * that exist (invariant 6), however many pages that takes.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { ListingRequests } from '../../api/api.ts';
import type { DatabaseLock } from '../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../dependencies.ts';
import { slotsOfDatabases } from '../layout.ts';
import type { Draft } from './draft.ts';

/** The entry in a lock's memo which records that the earlier rows are stored, so that later pages need not wait again. */
const settledName = 'settled';

/** @param wall the wall-clock time of the batch's run, as of which keys count as expired */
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

  return { monotonic: () => lane.node.now(), scan };
}
