/** How a batch without a leader fetches rows: each key with its own read quorum, which may be the local row. */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { type Policy, quorumOf } from '../../../policy/policy.ts';
import type { ListingRequests } from '../../api/api.ts';
import { Prefetch } from '../../execution/admission/prefetch.ts';
import type { Lookup, Recheck, RowSource } from '../../execution/batches/ports.ts';
import type { PartReader } from '../../execution/collections/collections.ts';
import { InternalRedirect } from '../../execution/collections/internal-redirect.ts';
import { isAuthoritative } from '../../execution/transactions/no-replica.ts';
import { KeyState } from '../../execution/transactions/transaction-view.ts';
import type { LeaderlessLane } from '../dependencies.ts';
import { QuorumRead } from '../quorum/quorum-read.ts';
import { LocalRead } from './local-read.ts';
import type { QueuedUpdate, UpdateBatch } from './queued-update.ts';
import { AllReplicasRead, needsAllReplicas } from './unseen-rows.ts';

type KeyRead = (error: CodedError | undefined) => void;

export class QuorumSource implements RowSource<QueuedUpdate, LeaderlessLane> {
  readonly #lane: LeaderlessLane;
  readonly #slot: number;
  readonly #damaged: ReadonlyMap<ByteString, CodedError | undefined>;

  /** @param damaged see `QuorumCommitter` */
  constructor(lane: LeaderlessLane, slot: number, damaged: ReadonlyMap<ByteString, CodedError | undefined>) {
    this.#lane = lane;
    this.#slot = slot;
    this.#damaged = damaged;
  }

  /** An undeclared key is read from a slow disk at once, since a prefetch would make all transactions run again. */
  lookUp(_batch: UpdateBatch, _update: QueuedUpdate, state: KeyState, isDeclared: boolean): Lookup {
    state.error = this.#damaged.get(state.key);
    if (state.error !== undefined) return 'loaded';
    if (isDeclared && this.#lane.node.replica.wouldBlock(state.rowKey, 'value')) return 'remote';
    return this.#tryReadLocal(state) ? 'loaded' : 'remote';
  }

  /** A key is read once and written once, so the quorums must be equal. Each transaction applies its own visibility and expiry rules. */
  satisfies(used: Policy, wanted: Policy): boolean {
    return (
      used.r === wanted.r &&
      used.w === wanted.w &&
      used.strict === wanted.strict &&
      used.conflicts === wanted.conflicts
    );
  }

  fetch({ deadline }: UpdateBatch, states: readonly KeyState[], done: () => void): void {
    const lane = this.#lane;
    readEach(states, done, (state, onRead) => {
      if (!lane.node.replica.wouldBlock(state.rowKey, 'value')) {
        this.#read(state, deadline, onRead);
        return;
      }
      new Prefetch(lane.node, deadline, (error) => {
        if (error !== undefined) onRead(error);
        else this.#read(state, deadline, onRead);
      }).start(state.rowKey, 'value');
    });
  }

  #read(state: KeyState, deadline: number, done: KeyRead): void {
    if (!this.#mayReadLocally(state)) {
      this.#readQuorum(state, deadline, done);
      return;
    }
    new LocalRead(this.#lane, deadline, (error, row, timestamp) => {
      if (error !== undefined && error.code !== 'deadline-exceeded') this.#readQuorum(state, deadline, done);
      else {
        state.row = row;
        state.timestamp = timestamp;
        state.lacksReplica = !isAuthoritative(this.#lane, this.#slot);
        done(error);
      }
    }).start(state.rowKey);
  }

  #readQuorum(state: KeyState, deadline: number, done: KeyRead): void {
    const { rowKey, policy } = state;
    const plan = this.#lane.plans.of(this.#slot);
    const request = { rowKey, plan, policy, deadline };
    // The disk check or a rebuild may end between the local read and the last reply.
    const wasAuthoritative = isAuthoritative(this.#lane, this.#slot);
    const read: QuorumRead = new QuorumRead(this.#lane, request, (error, row, timestamp) => {
      state.row = row;
      state.timestamp = timestamp;
      state.lacksReplica = !wasAuthoritative || !read.includesLocalReplica;
      done(error);
    });
    read.start();
  }

  /** Loads the local row into `state`. Returns false if the row is no read quorum, corrupt, or not durable yet. */
  #tryReadLocal(state: KeyState): boolean {
    const { replica } = this.#lane.node;
    const { rowKey } = state;
    if (!this.#mayReadLocally(state) || replica.hasUnpersistedChange(rowKey)) return false;
    try {
      const row = replica.peek(rowKey);
      state.row = row;
      state.timestamp = replica.timestampOf(rowKey, row);
      state.lacksReplica = !isAuthoritative(this.#lane, this.#slot);
      return true;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return false;
    }
  }

  /** Returns true if the local row is a read quorum by itself. */
  #mayReadLocally({ policy }: KeyState): boolean {
    const { readiness } = this.#lane.node;
    const { replicas, selfIsReplica } = this.#lane.plans.of(this.#slot);
    if (policy.strict || quorumOf(policy.r, replicas.length) > 1 || !selfIsReplica) return false;
    return readiness.mayServeRead(this.#slot, false);
  }

  loadCollections(batch: UpdateBatch, states: readonly KeyState[], done: () => void): void {
    const deadline = (): number => batch.deadline;
    readEach(states, done, (state, onLoaded) => {
      const { key, policy } = state;
      const read: PartReader['read'] = (rowKey, replicasMin, onRead) => {
        const part = new KeyState(
          key,
          rowKey,
          replicasMin > policy.r ? { ...policy, r: replicasMin } : policy,
        );
        this.#readQuorum(part, deadline(), (error) => onRead(error, part.row));
      };
      this.#lane.collections.open(state, undefined, { policy, deadline, read }, onLoaded);
    });
  }

  /** Reads the keys that were deleted and found absent from all replicas, because a quorum may have missed them. */
  recheckOf(batch: UpdateBatch): Recheck | undefined {
    const lane = this.#lane;
    const unseen = batch.states.filter((state) => needsAllReplicas(lane, state));
    if (unseen.length === 0) return undefined;
    return (done) => {
      const { deadline } = batch;
      let left = unseen.length;
      let isFound = false;
      for (const state of unseen) {
        new AllReplicasRead(lane, state, deadline, (row, silent) => {
          if (state.applyReplicaRead(row, silent)) isFound = true;
          if (--left === 0) done(isFound);
        }).start();
      }
    };
  }

  listings(): ListingRequests {
    return this.#lane.node.listings;
  }
}

/** Reads keys in parallel. A transaction that accesses a key whose read has failed fails with nothing written. */
function readEach(
  states: readonly KeyState[],
  done: () => void,
  read: (state: KeyState, onRead: KeyRead) => void,
): void {
  let left = states.length;
  for (const state of states) {
    read(state, (error) => {
      if (error !== undefined)
        state.error =
          error instanceof InternalRedirect ? error : new CodedError(error.code, 'fail', error.message);
      if (--left === 0) done();
    });
  }
}
