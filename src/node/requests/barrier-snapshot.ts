/**
 * The key space as this node's rows show it once a read barrier has passed. Read-only commands run on it in one synchronous step.
 * No entry is applied during that step, so all its reads see the same prefix of the log, and the barrier has shown that this
 * prefix holds every write that was acknowledged before the commands arrived.
 *
 * Every request completes at once. One that the local rows cannot answer fails, and makes the whole snapshot incomplete.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError, caught } from '../../base/errors.ts';
import { runWithin, type Steps } from '../../base/steps.ts';
import type { Policy } from '../../policy/policy.ts';
import { makeRowKey, type RowKey } from '../../rows/key.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { type Row, rowExpireAt, rowKind } from '../../rows/row.ts';
import { seriesNamedBy } from '../../rows/row-summary.ts';
import { isSiblingsRow } from '../../rows/siblings.ts';
import { collectionOf, type Values, valuesOfRow } from '../../rows/values.ts';
import type {
  CollectionDone,
  KeysSnapshot,
  ReadDone,
  RequestOptions,
  UpdateDone,
  ValuesDone,
  VersionsDone,
  WriteDone,
} from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { RequestGate } from '../cluster/policies/request-gate.ts';
import { touch } from '../execution/read-replies.ts';
import { visibleRow, visibleVersions } from '../execution/transactions/visible-value.ts';
import { rowBehindBarrier } from '../logged/origin/read-barriers.ts';
import type { RequestLane } from './dependencies.ts';
import { type LanePair, laneOfKey } from './lane-choice.ts';

const errorIncomplete = new CodedError('unavailable', 'none', 'the rows of this node cannot answer the read');

/** The time for the steps of all commands of one snapshot, in milliseconds. Slower ones become a request, which can pause. */
const stepsMsMax = 10;

/** Returns what a read makes of a stored row. */
type Decode<T> = (lane: RequestLane, rowKey: RowKey, row: Row | undefined, policy: Policy) => T | CodedError;

export class BarrierSnapshot implements KeysSnapshot {
  readonly isSnapshot = true;
  readonly eventClasses = 0;
  readonly #lanes: LanePair<RequestLane>;
  readonly #gate: RequestGate;
  readonly #options: RequestOptions;
  /** All keys expire by this one reading of the clock. Otherwise a read could find only one of two keys that expire together. */
  readonly #wall: number;
  #rowBytes = 0;
  #stepsDeadline: number | undefined = undefined;
  #isComplete = true;

  /** @param options those of the connection, with a barrier that has passed */
  constructor(lanes: LanePair<RequestLane>, gate: RequestGate, options: RequestOptions) {
    this.#lanes = lanes;
    this.#gate = gate;
    this.#options = options;
    this.#wall = lanes.clusterLane.node.wall();
  }

  get pairBytesMax(): number {
    return this.#lanes.clusterLane.node.limits.pairBytesMax;
  }

  get mayCrossSlots(): boolean {
    return this.#lanes.clusterLane.crossSlot === 'atomic';
  }

  wall(): number {
    return this.#wall;
  }

  end(): boolean {
    if (this.#isComplete) this.#lanes.clusterLane.node.counters.reads++;
    return this.#isComplete;
  }

  read(key: ByteString, options: RequestOptions, done: ReadDone): void {
    this.#answer(key, options, done, (lane, rowKey, row, policy) => {
      const visible = visibleRow(lane, rowKey, row, policy, this.#wall);
      const isChunked = visible instanceof Uint8Array && rowKind(visible) === KIND_CHUNKED;
      return isChunked && options.isValueUnused !== true ? errorIncomplete : visible;
    });
  }

  readVersions(key: ByteString, options: RequestOptions, done: VersionsDone): void {
    this.#answer(key, options, done, (lane, rowKey, row, policy) => {
      if (row !== undefined && isSiblingsRow(row)) return errorIncomplete;
      const versions = visibleVersions(lane, rowKey, row, policy);
      return row !== undefined && rowExpireAt(row) !== 0 && this.#hasClockMoved ? errorIncomplete : versions;
    });
  }

  /** A command of several keys does not start to load a large index, which it could hardly traverse in one step. */
  readCollection(key: ByteString, options: RequestOptions, done: CollectionDone): void {
    this.#answer(key, options, done, (lane, rowKey, row) => {
      const values = this.#valuesOf(lane, rowKey, row, LARGE_BYTES);
      return values instanceof CodedError ? values : collectionOf(values);
    });
  }

  readValues(key: ByteString, options: RequestOptions, done: ValuesDone): void {
    this.#answer(key, options, done, (lane, rowKey, row) => this.#valuesOf(lane, rowKey, row));
  }

  #valuesOf(lane: RequestLane, rowKey: RowKey, row: Row | undefined, bytesMax?: number): Values | CodedError {
    if (row !== undefined && rowKind(row) !== KIND_CHUNKED && seriesNamedBy(row).length > 0) {
      const view = lane.collections.view(rowKey, row, bytesMax);
      // The index has hidden the fields that have expired by now, which may be later than the snapshot.
      if (view !== undefined)
        return this.#hasClockMoved && view.mayHaveExpiringValues ? errorIncomplete : view;
    }
    const values = valuesOfRow(row, this.#wall, lane.node.replica.flushes.of(rowKey));
    return values.isClosed ? errorIncomplete : values;
  }

  get #hasClockMoved(): boolean {
    return this.#lanes.clusterLane.node.wall() !== this.#wall;
  }

  #answer<T>(
    key: ByteString,
    { isUntouched }: RequestOptions,
    done: (error: CodedError | undefined, answer: T | undefined) => void,
    decode: Decode<T | undefined>,
  ): void {
    const options = this.#options;
    const lane = laneOfKey(this.#lanes, key, options);
    const policy = lane.node.policies.of(key, options.policy);
    const rowKey = makeRowKey(key);
    const mayRead = this.#isComplete && !this.#gate.holds(key, options);
    const row = mayRead ? rowBehindBarrier(lane, rowKey, policy, options) : undefined;
    // Larger replies need the flow control of a request.
    this.#rowBytes += row?.length ?? 0;
    const answer =
      row === undefined || this.#rowBytes > LARGE_BYTES
        ? errorIncomplete
        : caught(() => decode(lane, rowKey, row ?? undefined, policy));
    if (answer instanceof CodedError) done(this.#fail(), undefined);
    else {
      if (isUntouched !== true) touch(lane, rowKey, row);
      done(undefined, answer);
    }
  }

  #fail(): CodedError {
    this.#isComplete = false;
    return errorIncomplete;
  }

  write(_key: ByteString, _body: unknown, _options: RequestOptions, done: WriteDone): void {
    done(this.#fail(), undefined);
  }

  /** A command sends itself to the leader in this way. */
  update(_key: ByteString, _name: string, _args: unknown, _options: RequestOptions, done: UpdateDone): void {
    done(this.#fail(), null, undefined);
  }

  runSteps(steps: Steps<void>): void {
    const { now } = this.#lanes.clusterLane.node;
    const deadline = this.#stepsDeadline ?? now() + stepsMsMax;
    this.#stepsDeadline = deadline;
    if (runWithin(steps, () => now() >= deadline).done !== true) this.#fail();
  }

  /** A read emits only `keymiss`, and a node that reports those makes no snapshots. */
  notifyKeyspaceEvent(): void {}
}
