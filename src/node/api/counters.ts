/** Event counters that a node's components increment, from the start of the process. */

/** Reported through `NodeStats`. */
export class NodeCounters {
  reads = 0;
  writes = 0;
  updates = 0;
  updatesWithoutMajority = 0;
  requestsWithoutMajority = 0;
  crossSlotWithoutMajority = 0;
  wideUpdates = 0;
  loans = 0;
  readsShared = 0;
  readsFromCopies = 0;
  prefetches = 0;
  forwards = 0;
  hedges = 0;
  repairsBlocking = 0;
  repairsAfter = 0;
  failuresQuorum = 0;
  failuresDeadline = 0;
  failuresOverload = 0;
  framesDamaged = 0;
  framesLate = 0;
  rowsRefusedClock = 0;
  typeConflicts = 0;
  fallbackWrites = 0;
  siblingWrites = 0;
  siblingsMet = 0;
  siblingsRefused = 0;
  expiredKeys = 0;
  rowsRemoved = 0;
}
