/** Runs read-only transactions at their origin, on rows that are known to form a snapshot. */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isSteps } from '../../../base/steps.ts';
import type { Policy } from '../../../policy/policy.ts';
import { makeRowKey, rowKeySlot } from '../../../rows/key.ts';
import { KIND_STRING, type Row, rowKind } from '../../../rows/row.ts';
import { KeyNotLoaded, type ListingRequests, type UpdateReply, WouldBlock } from '../../api/api.ts';
import type { ExecutionLane } from '../../execution/dependencies.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import { type BatchKeys, KeyState, TransactionView } from '../../execution/transactions/transaction-view.ts';
import { mayBeAheadOfLog } from '../committed-rows.ts';
import { comparesReplicas } from '../leader/latest-rows.ts';
import type { GroupReplica } from '../replica/group-replica.ts';

/** Returns a key's row, undefined if the key is absent, or `unknown` if the snapshot does not cover the key. */
type RowSource = (state: KeyState) => Row | undefined | 'unknown';

/** The most bytes that a transaction reads at its origin. One that reads more runs at a leader, whose budgets limit its memory. */
const rowBytesMax = 16 * 1024 * 1024;

class SnapshotKeys implements BatchKeys {
  readonly wall: number;
  readonly states: readonly KeyState[] = [];
  readonly listings: ListingRequests;
  readonly #rowOf: RowSource;
  /** Only collections, which are expensive to decode. Reading a string again is cheaper than hashing every key. */
  #collections: Map<ByteString, KeyState> | undefined = undefined;
  #rowBytes = 0;

  constructor(lane: ExecutionLane, wall: number, rowOf: RowSource) {
    this.wall = wall;
    this.listings = lane.node.listings;
    this.#rowOf = rowOf;
  }

  find(key: ByteString): KeyState | undefined {
    return this.#collections?.get(key);
  }

  read(key: ByteString, policy: Policy): KeyState | undefined {
    const state = new KeyState(key, makeRowKey(key), policy);
    const row = this.#rowOf(state);
    if (row === 'unknown') return undefined;
    this.#rowBytes += row?.length ?? 0;
    if (this.#rowBytes > rowBytesMax) return undefined;
    state.row = row;
    if (row !== undefined && rowKind(row) !== KIND_STRING) {
      this.#collections ??= new Map();
      this.#collections.set(key, state);
    }
    return state;
  }

  /** Waits for no index. A transaction that needs a large collection which this node has not indexed goes to the leader. */
  open(): void {}
}

/**
 * Returns the reply, or undefined if a leader must run the transaction because it needs other rows, takes long, or fails. If the
 * cause of the failure is a bug in a command, the leader would fail in the same way, so this function returns that error.
 * @param wall the time of the snapshot. At a later time, a key whose expiry has since been removed would wrongly read as expired
 */
export function runOnSnapshot(
  transaction: Transaction,
  wall: number,
  rowOf: RowSource,
): UpdateReply | CodedError | undefined {
  return transaction.lane.node.steps.readLocally(() => runAtOnce(transaction, wall, rowOf));
}

function runAtOnce(
  transaction: Transaction,
  wall: number,
  rowOf: RowSource,
): UpdateReply | CodedError | undefined {
  const lane = transaction.lane;
  const view = new TransactionView(lane, new SnapshotKeys(lane, wall, rowOf), transaction);
  try {
    let work = transaction.run(view);
    if (isSteps(work)) {
      const step = lane.node.steps.advance(work);
      if (step.done !== true) return void work.return(null);
      work = step.value;
    }
    view.commit();
    assert(!view.hasWritten, 'a read-only transaction writes nothing');
    return work;
  } catch (error) {
    if (error instanceof CodedError && error.code === 'internal') return error;
    if (error instanceof CodedError || error instanceof KeyNotLoaded || error instanceof WouldBlock)
      return undefined;
    throw error;
  }
}

/**
 * Returns the local rows as a snapshot of the committed log.
 * @param unloggedCount `Replica.unloggedCount` before the commit index was requested
 */
export function committedRows(replica: GroupReplica, lane: ExecutionLane, unloggedCount: number): RowSource {
  return ({ rowKey, policy }) => {
    if (comparesReplicas(policy, lane)) return 'unknown';
    const slot = rowKeySlot(rowKey);
    if (!replica.serves(lane, slot) || lane.node.replica.wouldBlock(rowKey, 'value')) return 'unknown';
    return mayBeAheadOfLog(lane, slot, unloggedCount) ? 'unknown' : lane.node.replica.current(rowKey);
  };
}
