/**
 * Single-key reads without a leader. A replica coordinates them itself, and other nodes forward them. Reads of one key
 * that arrive in the same event-loop iteration share a quorum read: they are concurrent, so one result is valid for all.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { hasStrictQuorumOverlap, type Policy } from '../../policy/policy.ts';
import type { Plan } from '../../quorum/plan.ts';
import { makeRowKey, type RowKey, rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import { isRowLive, isTombstone, type Row, rowExpireAt } from '../../rows/row.ts';
import { isSiblingsRow } from '../../rows/siblings.ts';
import { REQUEST_DEFAULTS, type ReadDone, type RequestOptions } from '../api/api.ts';
import { LARGE_BYTES, type ReadOptions } from '../api/large-values.ts';
import { isHomeElsewhere, plansFor } from '../cluster/sites/site-choice.ts';
import { isSoleMember } from '../cluster/topology/sole-member.ts';
import { ERROR_LARGE_ROW } from '../execution/admission/large-requests.ts';
import { Prefetch } from '../execution/admission/prefetch.ts';
import { replyingWithRow, touch } from '../execution/read-replies.ts';
import { writeReadCall } from '../execution/remote/call-codec.ts';
import { policyOfRead } from '../execution/transactions/no-replica.ts';
import type { LeaderlessLane } from './dependencies.ts';
import { type ForwardedOptions, notAReplica } from './forwarding/forwarded-options.ts';
import { type Routable, RoutedRequest } from './forwarding/routed-request.ts';
import { coordinatorOf, mayCoordinate, NONE_TRIED } from './forwarding/routing.ts';
import { HotCopies } from './hot-copies.ts';
import { QuorumRead } from './quorum/quorum-read.ts';

const smallOnly: ReadOptions = { isSmallOnly: true };

/** Reads are shared only if their deadlines are this close. */
const sharedDeadlineMs = 20;

export class LeaderlessReads {
  readonly copies: HotCopies;
  readonly #lane: LeaderlessLane;
  /** The reads started in this iteration, which other reads of the same key may join. */
  #shared: Map<RowKey, QuorumRead> = new Map();
  /**
   * `frames.framesSent` before those reads started. Once a frame has left, a peer may already have answered them. A read that
   * joined after that could miss a write that was acknowledged before it arrived.
   */
  #framesSent = 0;

  constructor(lane: LeaderlessLane) {
    this.#lane = lane;
    this.copies = new HotCopies(lane, (key, policy, done) =>
      this.route(key, policy, lane.admission.deadline(REQUEST_DEFAULTS), smallOnly, done),
    );
  }

  /** Keeps later reads from joining those that have started. Call it last before the iteration's frames are sent. */
  stopSharing(): void {
    // Not `clear`: see `young-map.ts`.
    if (this.#shared.size > 0) this.#shared = new Map();
    this.#framesSent = this.#lane.node.links.frames.framesSent;
  }

  /** See `Reads.read`. */
  read(
    key: ByteString,
    options: ReadOptions & ForwardedOptions,
    forwarded: boolean,
    done: ReadDone,
    raw: boolean,
  ): void {
    const lane = this.#lane;
    if (!this.#wouldBlock(key) || this.#lane.admission.refusal(key, false) !== undefined) {
      this.#submit(key, options, forwarded, done, raw);
      return;
    }
    const deadline = this.#lane.admission.deadline(options);
    new Prefetch(lane.node, deadline, (error) => {
      if (error !== undefined) done(error, undefined);
      else
        this.#submit(
          key,
          { ...options, timeoutMs: Math.max(0, deadline - lane.node.now()) },
          forwarded,
          done,
          raw,
        );
    }).start(rowKeyOf(key), 'value');
  }

  #wouldBlock(key: ByteString): boolean {
    const { replica } = this.#lane.node;
    return replica.hasSlowReads && replica.wouldBlock(rowKeyOf(key), 'value');
  }

  #submit(
    key: ByteString,
    options: ReadOptions & ForwardedOptions,
    forwarded: boolean,
    done: ReadDone,
    raw: boolean,
  ): void {
    const bytes = this.#queuedBytesOf(key);
    if (bytes === undefined) this.#read(key, options, forwarded, done, raw);
    else if (options.isSmallOnly === true && bytes > LARGE_BYTES) done(ERROR_LARGE_ROW, undefined);
    else {
      const start = (left: RequestOptions, release: () => void): void => {
        const onRow: ReadDone = (error, row) => {
          release();
          done(error, row);
        };
        this.#read(key, left, forwarded, onRow, raw);
      };
      const fail = (error: CodedError): void => done(error, undefined);
      this.#lane.large.submit({ key, bytes, isWrite: false, options, start, fail });
    }
  }

  /** Returns the size of the local row if its read must go through `LargeRequests`, and otherwise undefined. */
  #queuedBytesOf(key: ByteString): number | undefined {
    if (!this.#lane.large.isActive) return undefined;
    const bytes = this.#lane.node.replica.sizeOf(rowKeyOf(key));
    return bytes > LARGE_BYTES || this.#lane.large.holdsWriteOf(key) ? bytes : undefined;
  }

  #read(
    key: ByteString,
    options: ReadOptions & ForwardedOptions,
    forwarded: boolean,
    done: ReadDone,
    raw: boolean,
  ): void {
    const lane = this.#lane;
    const refusal = this.#lane.admission.refusal(key, false);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    lane.node.counters.reads++;
    const rowKey = rowKeyOf(key);
    const slot = rowKeySlot(rowKey);
    const plan = lane.plans.of(slot);
    const policy = policyOfRead(lane, key, this.#lane.admission.policyOf(key, options, forwarded), options);
    if (forwarded && !mayCoordinate(lane, plan, 'read', policy)) {
      done(notAReplica('none'), undefined);
      return;
    }
    const isAccess = !forwarded && options.isUntouched !== true;
    const plans = forwarded ? lane.plans : plansFor(lane, key, 'read', policy);
    if (!forwarded && coordinatorOf(lane, slot, 'read', policy, NONE_TRIED, plans) !== lane.node.self) {
      const onRow = replyingWithRow(this.#lane, rowKey, policy, raw, isAccess, done);
      const copy = raw ? undefined : this.copies.find(key, policy);
      if (copy !== undefined) onRow(undefined, copy ?? undefined);
      else {
        this.copies.count(key, policy);
        this.route(key, policy, this.#lane.admission.deadline(options), options, onRow);
      }
      return;
    }
    const localRow = raw && !forwarded ? undefined : this.#tryReadLocal(rowKey, plan, policy, raw);
    if (localRow === undefined)
      this.#readByQuorum(
        rowKey,
        plan,
        policy,
        this.#lane.admission.deadline(options),
        replyingWithRow(this.#lane, rowKey, policy, raw, isAccess, done),
      );
    else {
      if (isAccess) touch(this.#lane, rowKey, localRow);
      done(undefined, localRow ?? undefined);
    }
  }

  /** See `HotCopies.find`. */
  copyOf(key: ByteString, rowKey: RowKey, policy: Policy): Row | null | undefined {
    if (policy.r > 1 || this.#lane.plans.of(rowKeySlot(rowKey)).selfIsReplica) return undefined;
    return this.#lane.admission.refusal(key, false) === undefined ? this.copies.find(key, policy) : undefined;
  }

  /** Starts a quorum read, or joins an equivalent one from this iteration. */
  #readByQuorum(rowKey: RowKey, plan: Plan, policy: Policy, deadline: number, onRow: ReadDone): void {
    const lane = this.#lane;
    if (lane.node.links.frames.framesSent !== this.#framesSent) this.stopSharing();
    const joined = this.#shared.get(rowKey);
    const near = joined !== undefined && Math.abs(joined.deadline - deadline) <= sharedDeadlineMs;
    if (near && !joined.isFinished && joined.policy === policy) {
      lane.node.counters.readsShared++;
      joined.join(onRow);
      return;
    }
    const read = new QuorumRead(lane, { rowKey, plan, policy, deadline }, onRow);
    read.start();
    this.#shared.set(rowKey, read);
    if (read.localRowBytes > LARGE_BYTES && !read.isFinished) this.#lane.large.recordLargeRow();
  }

  /** See `NodeApi.readNow`. The request has been admitted, and one replica is its quorum. */
  readNow(
    key: ByteString,
    policy: Policy,
    options: RequestOptions,
    isBrief: boolean,
    mayBlock: boolean,
  ): Row | null | undefined {
    if ((!mayBlock && this.#wouldBlock(key)) || this.#queuedBytesOf(key) !== undefined) return undefined;
    const rowKey = makeRowKey(key);
    const plan = this.#lane.plans.of(rowKeySlot(rowKey));
    const row =
      plan.selfIsReplica && !isHomeElsewhere(this.#lane, key, policy)
        ? this.#tryReadLocal(rowKey, plan, policy, false, isBrief)
        : this.#tryReadCopy(key, policy);
    if (row !== undefined) this.#lane.node.counters.reads++;
    if (options.isUntouched !== true) touch(this.#lane, rowKey, row);
    return row;
  }

  /** Like `#tryReadLocal`, at a node that is not a replica. */
  #tryReadCopy(key: ByteString, policy: Policy): Row | null | undefined {
    const row = this.copies.find(key, policy);
    if (row === undefined || row === null) return row;
    if (isSiblingsRow(row)) return undefined;
    return isRowLive(row, rowExpireAt(row) === 0 ? 0 : this.#lane.node.wall()) ? row : null;
  }

  /**
   * Fast path for when the local replica is a quorum by itself. Returns the live row, null if there is none,
   * or undefined if the path does not apply.
   * @param raw also return a tombstone or an expired row
   */
  #tryReadLocal(
    rowKey: RowKey,
    plan: Plan,
    policy: Policy,
    raw: boolean,
    isBrief = false,
  ): Row | null | undefined {
    const lane = this.#lane;
    const { length } = plan.replicas;
    if (!plan.selfIsReplica || (policy.r > 1 && length > 1)) return undefined;
    if (hasStrictQuorumOverlap(policy, Math.min(length, lane.n)) && !isSoleMember(lane)) return undefined;
    if (lane.node.replica.hasUnpersistedChange(rowKey)) return undefined;
    const { readiness } = lane.node;
    if (!readiness.mayServeRead(rowKeySlot(rowKey), false)) return undefined;
    let row: Row | undefined;
    try {
      row = lane.node.replica.peek(rowKey, isBrief);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
    if (row !== undefined && isSiblingsRow(row)) return undefined;
    if (row === undefined || (!raw && isTombstone(row))) return null;
    // Read the clock only if the row can expire.
    if (!raw && rowExpireAt(row) !== 0 && !isRowLive(row, lane.node.wall())) return null;
    if (row.length > LARGE_BYTES) this.#lane.large.recordLargeRow();
    return row;
  }

  /** Runs an admitted read without a leader. */
  route(key: ByteString, policy: Policy, deadline: number, options: ReadOptions, done: ReadDone): void {
    // Release the budget for large values first. A forwarded read waits for its coordinator's budget, which may be held by
    // reads that the coordinator has forwarded to this node. If both kept their budgets, each would wait for the other.
    options.releaseBudget?.();
    const lane = this.#lane;
    const rowKey = rowKeyOf(key);
    const request: Routable = {
      route: 'read',
      key,
      policy,
      deadline,
      isReadOnly: true,
      writeBody: (writer) => writeReadCall(writer, options.isSmallOnly === true),
      runHere: (until, _, onDone) =>
        this.#readByQuorum(rowKey, lane.plans.of(rowKeySlot(rowKey)), policy, until, (error, row) =>
          onDone(error, null, undefined, row),
        ),
    };
    new RoutedRequest(lane, request, (error, _reply, _progress, row) => done(error, row)).start();
  }
}
