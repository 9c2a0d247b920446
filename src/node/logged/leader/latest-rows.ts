/**
 * Finds the latest version of a key for a leader. Normally that is the row in its overlay, merged with the row of its own replica. The
 * leader reads a majority of the replicas instead if its replica is incomplete, if its row is damaged, or if no single replica can
 * answer for a borrowed key. If the policy requires it (`comparesReplicas`), it reads R replicas, and at least a majority.
 */

import { CodedError } from '../../../base/errors.ts';
import { isLoggedPolicy, type Policy } from '../../../policy/policy.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import type { ReadDone } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import type { Lane } from '../../cluster/sites/lane.ts';
import { rowBytesMaxOf, tooManyRowBytesError } from '../../execution/admission/batch-footprint.ts';
import { Prefetch } from '../../execution/admission/prefetch.ts';
import { type PartReader, withPending } from '../../execution/collections/collections.ts';
import { InternalRedirect } from '../../execution/collections/internal-redirect.ts';
import { returnedFor } from '../../execution/remote/returned-request.ts';
import type { KeyState } from '../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Group } from '../layout.ts';
import type { Draft } from './draft.ts';
import type { LeaderBatch } from './job.ts';
import type { Ownership } from './ownership.ts';
import type { Borrower } from './wide/borrower.ts';
import type { Grant, OwnerRow } from './wide/owner-rows.ts';

const parallelReadsMax = 256;
/** Each small row raises the limit of `pacedFetch` by this many reads. A full window of small rows then takes five round trips. */
const readsPerSmallRow = 3;

function setRow(
  { node: { replica } }: LoggedLane,
  state: KeyState,
  stored: Row | undefined,
  pending: Row | undefined,
): void {
  const row = withPending(replica, state.rowKey, stored, pending);
  state.row = row;
  state.timestamp = replica.timestampOf(state.rowKey, row);
}

/**
 * Returns true if one replica cannot answer a read, even if it has applied the whole log. Under a logged policy, such a replica counts
 * as a majority, so that takes a larger R. The writes of a leaderless key bypass the log, and any one replica may lack them.
 */
export function comparesReplicas(policy: Policy, { n }: Lane): boolean {
  return Math.min(policy.r, n) > (isLoggedPolicy(policy, n) ? (n >> 1) + 1 : 1);
}

/**
 * Returns true if rows of a key routinely arrive around its log: its policy is leaderless, or other sites send theirs. For a borrowed
 * key, or with an incomplete replica, the leader then trusts neither a cache nor one replica, and reads a majority.
 */
function hasOtherWriters(policy: Policy, lane: LoggedLane): boolean {
  return !isLoggedPolicy(policy, lane.n) || lane.sites?.hasOthers === true;
}

/** Returns a borrowed row from the cache or from this node's replica. */
function borrowedRowOf(borrower: Borrower, lane: LoggedLane, rowKey: RowKey): OwnerRow {
  const cache = borrower.cacheOf(lane, rowKey);
  if (cache !== undefined) return cache.get(rowKey);
  const grant = borrower.grantOf(lane, rowKey);
  return grant && borrower.ownerRows.readLocally(grant, rowKey);
}

/**
 * Loads a key's row into `state`, or returns false if the row must be fetched from other nodes or from a slow disk.
 * @param isOwn true if the key belongs to this leader's group, and false if it is borrowed
 * @param mayPrefetch true to return false for a row on a slow disk, and false to block on that disk. Blocking is cheaper once the
 *   transaction has begun, because it would have to run again after a prefetch.
 */
export function readAtOnce(
  draft: Draft,
  lane: LoggedLane,
  state: KeyState,
  isOwn: boolean,
  mayPrefetch: boolean,
  borrower?: Borrower,
): boolean {
  const { replica } = lane.node;
  const { rowKey, policy } = state;
  const pending = draft.overlay.get(rowKey);
  if (pending !== undefined) draft.dependsOn = Math.max(draft.dependsOn, pending.index);
  if (comparesReplicas(policy, lane)) return false;
  let stored: Row | undefined;
  if (!isOwn || !draft.replica.isComplete) {
    if (hasOtherWriters(policy, lane)) return false;
    // A row that this leader has derived from the key's latest version is enough by itself. Any other row of the overlay must be
    // merged with a stored one, which only the cache of a loan or a complete replica of the owner can supply at once.
    if (pending?.derivedAt === undefined) {
      const known = borrower && borrowedRowOf(borrower, lane, rowKey);
      if (known === undefined) return false;
      stored = withPending(replica, rowKey, undefined, known ?? undefined);
    }
  } else if (pending === undefined || pending.derivedAt !== replica.unloggedChanges[rowKeySlot(rowKey)]) {
    if (mayPrefetch && replica.wouldBlock(rowKey, 'value')) return false;
    try {
      stored = replica.currentForUpdate(rowKey);
    } catch (error) {
      // The local row is unreadable, so `fetchRows` reads the key from a majority.
      if (!(error instanceof CodedError)) throw error;
      return false;
    }
  }
  setRow(lane, state, stored, pending?.row);
  return true;
}

/**
 * Loads the rows for which `readAtOnce` has returned false, or sets their errors, and caches the borrowed ones. The batch
 * must have locked the keys, so that no other job of this leader changes them meanwhile.
 */
export function fetchRows(
  { draft, ownership }: { readonly draft: Draft; readonly ownership: Ownership },
  lane: LoggedLane,
  states: readonly KeyState[],
  batch: Pick<LeaderBatch, 'deadline' | 'noteFetched'>,
  done: () => void,
): void {
  // The caches are chosen before the fetch. If a loan ends and is granted again meanwhile, the owner may have written the key
  // in between, and the fetched row must not enter the cache of the new loan.
  const caches = states.map(({ rowKey }) => ownership.borrower?.cacheOf(lane, rowKey));
  let rowBytes = 0;
  const fetchFrom = (first: number): void => {
    for (const { row } of states.slice(Math.max(0, first - parallelReadsMax), first))
      rowBytes += row?.length ?? 0;
    const excess =
      rowBytes > rowBytesMaxOf(lane.node.limits) ? tooManyRowBytesError(lane.node.limits) : undefined;
    if (excess !== undefined) for (const state of states.slice(first)) state.error = excess;
    const window = excess === undefined ? states.slice(first, first + parallelReadsMax) : [];
    let left = window.length;
    if (first > 0 && left > 0) batch.noteFetched();
    const fetched = (): void => {
      if (--left === 0) fetchFrom(first + window.length);
    };
    const fetchAlone = (state: KeyState): void => fetchRow(draft, lane, state, batch.deadline, fetched);
    const { borrower } = ownership;
    const byOwner: Map<Group, OwnerFetch> = new Map();
    for (const state of window) {
      const { rowKey, policy } = state;
      const needsMajority = comparesReplicas(policy, lane) || hasOtherWriters(policy, lane);
      const grant = needsMajority ? undefined : borrower?.grantOf(lane, rowKey);
      if (grant === undefined || !borrower?.ownerRows.mayFetch(grant)) {
        fetchAlone(state);
        continue;
      }
      const fetch = byOwner.getOrInsertComputed(grant.owner, () => ({ grant, states: [] }));
      if (grant.index > fetch.grant.index) fetch.grant = grant;
      fetch.states.push(state);
    }
    const fetchMissed = pacedFetch(draft, lane, batch, fetched);
    if (borrower !== undefined)
      for (const fetch of byOwner.values())
        fetchFromOwner(draft, borrower, lane, fetch, fetched, fetchMissed);
    if (window.length > 0) return;
    for (const [at, { rowKey, row, error }] of states.entries())
      if (error === undefined) caches[at]?.set(rowKey, row);
    done();
  };
  fetchFrom(0);
}

/**
 * Returns a function that fetches a row which its owner has not sent, usually because it is large. Many large rows at once would
 * fill the links and outlast the deadline. So they are fetched one at a time, and each small row allows more in flight.
 */
function pacedFetch(
  draft: Draft,
  lane: LoggedLane,
  batch: Pick<LeaderBatch, 'deadline' | 'noteFetched'>,
  fetched: () => void,
): (state: KeyState) => void {
  const waiting: KeyState[] = [];
  let inFlight = 0;
  let inFlightMax = 1;
  const start = (): void => {
    while (waiting.length > 0 && inFlight < inFlightMax) {
      const state = waiting.shift()!;
      inFlight++;
      fetchRow(draft, lane, state, batch.deadline, () => {
        const isLarge = (state.row?.length ?? 0) > LARGE_BYTES;
        if (isLarge) batch.noteFetched();
        inFlightMax = isLarge ? 1 : inFlightMax + readsPerSmallRow;
        inFlight--;
        start();
        fetched();
      });
    }
  };
  return (state) => {
    waiting.push(state);
    start();
  };
}

/** The keys that one request fetches from their owner, and the most recent of their loans. */
interface OwnerFetch {
  grant: Grant;
  readonly states: KeyState[];
}

/** Calls `fetched` for each key that the owner's leader has answered for, and `missed` for each other. */
function fetchFromOwner(
  { overlay }: Draft,
  { ownerRows }: Borrower,
  lane: LoggedLane,
  { grant, states }: OwnerFetch,
  fetched: () => void,
  missed: (state: KeyState) => void,
): void {
  const rowKeys = states.map(({ rowKey }) => rowKey);
  // The overlay is read before the request. A row may be delivered after the owner has read its key, and leave the overlay
  // before the reply arrives. It would then be in neither.
  const pendingRows = rowKeys.map((rowKey) => overlay.pendingRow(rowKey));
  ownerRows.fetch(grant, rowKeys, (rows) => {
    for (const [at, state] of states.entries()) {
      const row = rows[at];
      if (row === undefined) {
        missed(state);
        continue;
      }
      setRow(
        lane,
        state,
        withPending(lane.node.replica, state.rowKey, undefined, row ?? undefined),
        pendingRows[at],
      );
      fetched();
    }
  });
}

function fetchRow(draft: Draft, lane: LoggedLane, state: KeyState, deadline: number, done: () => void): void {
  const { rowKey } = state;
  const isOwn = draft.environment.layout.ownerOf(lane.plans.of(rowKeySlot(rowKey))) === draft.replica.group;
  const readQuorum = (): void =>
    readMajority(draft, lane, rowKey, state.policy.r, deadline, (error, row) => {
      state.error = error && errorOfFetch(error);
      setRow(lane, state, row, undefined);
      done();
    });
  if (!isOwn || !lane.node.replica.wouldBlock(rowKey, 'value')) readQuorum();
  else
    new Prefetch(lane.node, deadline, (error) => {
      state.error = error && errorOfFetch(error);
      if (error !== undefined || readAtOnce(draft, lane, state, true, false)) done();
      else readQuorum();
    }).start(rowKey, 'value');
}

function majorityPolicy({ n }: LoggedLane, r: number): Policy {
  const majority = (n >> 1) + 1;
  return { r: Math.max(r, majority), w: majority, strict: true };
}

function readMajority(
  draft: Draft,
  lane: LoggedLane,
  rowKey: RowKey,
  r: number,
  deadline: number,
  done: ReadDone,
): void {
  // The overlay is read before the replicas. A row may become stable after they have answered, and leave the overlay before
  // their replies arrive. It would then be in neither.
  const pending = draft.overlay.pendingRow(rowKey);
  const request = {
    rowKey,
    plan: lane.plans.of(rowKeySlot(rowKey)),
    policy: majorityPolicy(lane, r),
    deadline,
  };
  lane.quorums.readRow(request, (error, row) =>
    done(error, withPending(lane.node.replica, rowKey, row, pending)),
  );
}

/** Loads all parts of a large collection, or sets its error. */
export function loadCollection(
  draft: Draft,
  lane: LoggedLane,
  state: KeyState,
  deadline: () => number,
  done: () => void,
): void {
  const reader: PartReader = {
    policy: majorityPolicy(lane, 1),
    deadline,
    read: (rowKey, replicasMin, onRead) => readMajority(draft, lane, rowKey, replicasMin, deadline(), onRead),
  };
  lane.collections.open(state, draft.overlay, reader, (error) => {
    // A redirect names a peer that has indexed the collection. No peer can run the job in this leader's place, so the leader
    // ignores the redirect, and the job's next run waits for the collection again.
    if (!(error instanceof InternalRedirect)) state.error = error && errorOfFetch(error);
    done();
  });
}

/** Returns a job's error for a failed fetch. Without a majority the job is returned, and its origin waits, falls back or fails. */
export function errorOfFetch({ code, message }: CodedError): CodedError {
  return code === 'quorum-unreachable' || code === 'unavailable'
    ? returnedFor('unavailable')
    : new CodedError(code, 'fail', message);
}
