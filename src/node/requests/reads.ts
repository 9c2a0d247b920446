/** The reads of one key. Each fetches the stored row, and answers with its value, its versions or its collection. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { CodedError, caught } from '../../base/errors.ts';
import { runToEnd } from '../../base/steps.ts';
import type { Policy } from '../../policy/policy.ts';
import { Collection } from '../../rows/collection.ts';
import { serializeCollection } from '../../rows/collection-bytes.ts';
import { makeRowKey, type RowKey, rowKeyOf } from '../../rows/key.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { isRowLive, liveBody, type Row, rowExpireAt, rowKind } from '../../rows/row.ts';
import { seriesNamedBy } from '../../rows/row-summary.ts';
import { isSiblingsRow, lazyVersionsOfRow } from '../../rows/siblings.ts';
import { valuesOfRow } from '../../rows/values.ts';
import type {
  CollectionDone,
  PreparedTransaction,
  ReadDone,
  RequestOptions,
  UpdateReply,
  ValuesDone,
  VersionsDone,
} from '../api/api.ts';
import { LARGE_BYTES, type ReadOptions } from '../api/large-values.ts';
import type { ReadBarrier } from '../api/read-barrier.ts';
import { readOperation, updateOperation } from '../execution/operation.ts';
import { answerWith, replyingWithRow, touch } from '../execution/read-replies.ts';
import {
  decodeFetchedCollection,
  FETCH_COLLECTION_NAME,
  fetchCollectionArguments,
} from '../execution/transactions/fetch-collection.ts';
import { FETCH_STRING_NAME } from '../execution/transactions/fetch-string.ts';
import { Transaction } from '../execution/transactions/transaction.ts';
import { readVisibility, visibleVersions } from '../execution/transactions/visible-value.ts';
import type { ForwardedOptions } from '../leaderless/forwarding/forwarded-options.ts';
import type { LeaderlessReads } from '../leaderless/reads.ts';
import { mayReadCommittedRow } from '../logged/committed-rows.ts';
import { rowBehindBarrier } from '../logged/origin/read-barriers.ts';
import { runOnSnapshot } from '../logged/origin/snapshot-reads.ts';
import type { RequestLane } from './dependencies.ts';
import type { PathChoice } from './path-choice.ts';
import type { Updates } from './updates.ts';

/** See `ReadOptions.isSmallOnly`. */
const errorChunked = new CodedError('pair-too-large', 'none', 'the string is large');

const localRead: RequestOptions = { isReadOnly: true, spansSlots: true };

export class Reads {
  readonly #lane: RequestLane;
  readonly #paths: PathChoice;
  readonly #leaderless: LeaderlessReads;
  readonly #updates: Updates;

  constructor(lane: RequestLane, paths: PathChoice, leaderless: LeaderlessReads, updates: Updates) {
    this.#lane = lane;
    this.#paths = paths;
    this.#leaderless = leaderless;
    this.#updates = updates;
  }

  /**
   * Reads a key's live row. Siblings are resolved to one value as the policy specifies.
   * @param raw return the stored row, live or not, with all siblings: for forwarded reads and for
   *   `readVersions`
   */
  read(
    key: ByteString,
    options: ReadOptions & ForwardedOptions,
    forwarded: boolean,
    done: ReadDone,
    raw: boolean = forwarded,
  ): void {
    const lane = this.#lane;
    const policy = lane.admission.policyOf(key, options, forwarded);
    if (options.barrier !== undefined && this.#readBehindBarrier(key, policy, options, raw, done)) return;
    if (forwarded || !this.#paths.readsThroughLog(key, policy, options)) {
      this.#leaderless.read(key, options, forwarded, done, raw);
      return;
    }
    const refusal = lane.admission.refusal(key, false);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    lane.node.counters.reads++;
    const onRow = replyingWithRow(lane, rowKeyOf(key), policy, raw, options.isUntouched !== true, done);
    lane.groups.router.submit(lane, readOperation(key, policy), options, (error, row) =>
      onRow(error, (row ?? undefined) as Row | undefined),
    );
  }

  /** See `NodeApi.joinBarrier`. A timeout of the caller's own would have to include the wait for the barrier. */
  joinBarrier(key: ByteString, options: RequestOptions): ReadBarrier | undefined {
    const lane = this.#lane;
    const policy = lane.node.policies.of(key, options.policy);
    if (options.timeoutMs !== undefined || !this.#paths.readsThroughLog(key, policy, options))
      return undefined;
    return lane.admission.refusal(key, false) === undefined
      ? lane.groups.router.joinBarrier(lane, key, policy)
      : undefined;
  }

  /** Returns false if the read must become a request after all. */
  #readBehindBarrier(
    key: ByteString,
    policy: Policy,
    options: ReadOptions,
    raw: boolean,
    done: ReadDone,
  ): boolean {
    const lane = this.#lane;
    const rowKey = rowKeyOf(key);
    const row = rowBehindBarrier(lane, rowKey, policy, options);
    if (row === undefined) return false;
    lane.node.counters.reads++;
    replyingWithRow(
      lane,
      rowKey,
      policy,
      raw,
      options.isUntouched !== true,
      done,
    )(undefined, row ?? undefined);
    return true;
  }

  /** Like `#readBehindBarrier`, for `readNow`. */
  #liveRowBehindBarrier(key: ByteString, policy: Policy, options: RequestOptions): Row | null | undefined {
    const lane = this.#lane;
    const rowKey = makeRowKey(key);
    const row = rowBehindBarrier(lane, rowKey, policy, options);
    if (row === undefined || (row !== null && isSiblingsRow(row))) return undefined;
    lane.node.counters.reads++;
    if (options.isUntouched !== true) touch(lane, rowKey, row);
    // Read the clock only if the row can expire.
    return row !== null && isRowLive(row, rowExpireAt(row) === 0 ? 0 : lane.node.wall()) ? row : null;
  }

  /** See `NodeApi.runBehindBarrier`. */
  runBehindBarrier(
    key: ByteString,
    run: PreparedTransaction['run'],
    options: RequestOptions,
    mayRead: (key: ByteString) => boolean,
  ): UpdateReply | CodedError | undefined {
    const lane = this.#lane;
    const { policies, counters } = lane.node;
    const operation = updateOperation(key, policies.of(key, options.policy), 'read', [], localRead);
    const transaction = new Transaction(lane, policies, operation, 'log', { keysOf: () => [], run });
    transaction.isUntouched = options.isUntouched === true;
    let rowBytes = 0;
    const reply = runOnSnapshot(transaction, lane.node.wall(), (state) => {
      const row = mayRead(state.key)
        ? rowBehindBarrier(lane, state.rowKey, state.policy, options)
        : undefined;
      // Larger replies need the flow control of a request.
      rowBytes += row?.length ?? 0;
      return row === undefined || rowBytes > LARGE_BYTES ? 'unknown' : (row ?? undefined);
    });
    if (reply !== undefined) counters.reads++;
    return reply;
  }

  /** See `NodeApi.readNow`. */
  readNow(
    key: ByteString,
    options: RequestOptions,
    isBrief: boolean,
    mayBlock: boolean,
  ): Row | null | undefined {
    const { admission, n } = this.#lane;
    const { policies } = this.#lane.node;
    const policy = policies.of(key, options.policy);
    if (options.barrier !== undefined) return this.#liveRowBehindBarrier(key, policy, options);
    if ((policy.r > 1 && n > 1) || admission.refusal(key, false) !== undefined) return undefined;
    if (this.#paths.readsThroughLog(key, policy, options)) return undefined;
    return this.#leaderless.readNow(key, policy, options, isBrief, mayBlock);
  }

  /** See `NodeApi.readVersions`. */
  readVersions(key: ByteString, options: RequestOptions, done: VersionsDone): void {
    const rowKey = rowKeyOf(key);
    const policy = this.#lane.node.policies.of(key, options.policy);
    const onRow: ReadDone = (error, row) => {
      if (error !== undefined) done(error, undefined);
      else answerWith(done, () => visibleVersions(this.#lane, rowKey, row, policy));
    };
    this.read(key, options, false, onRow, true);
  }

  /** See `NodeApi.read`. Unlike `read`, it fetches the value of a chunked string. */
  readWhole(key: ByteString, options: ReadOptions, done: ReadDone): void {
    this.read(key, options, false, (error, row) => {
      if (row === undefined || rowKind(row) !== KIND_CHUNKED || options.isValueUnused === true)
        done(error, row);
      else if (options.isSmallOnly === true) done(errorChunked, undefined);
      else this.#fetchString(key, options, done);
    });
  }

  /**
   * Like `readWhole`, for `readVersions`. The value of a chunked string may be newer than the context. A write that
   * requires this context then fails, as it would if the key had changed just after the read.
   */
  readWholeVersions(key: ByteString, options: RequestOptions, done: VersionsDone): void {
    this.readVersions(key, options, (error, read) => {
      const head = read?.versions[0];
      if (read === undefined || head?.kind !== KIND_CHUNKED || options.isValueUnused === true) {
        done(error, read);
        return;
      }
      this.#fetchString(key, options, (failure, row) => {
        const body = liveBody(row, 0);
        const versions = body === undefined ? [] : [{ ...body, time: head.time }];
        done(failure, failure === undefined ? { versions, context: read.context } : undefined);
      });
    });
  }

  #fetchString(key: ByteString, options: RequestOptions, done: ReadDone): void {
    const readOnly = { ...options, isReadOnly: true };
    this.#updates.update(key, FETCH_STRING_NAME, [bytesOf(key)], readOnly, false, (error, row) =>
      done(error, (row ?? undefined) as Row | undefined),
    );
  }

  /** See `NodeApi.readCollection`. */
  readCollection(key: ByteString, options: RequestOptions, done: CollectionDone, mayBeClosed = false): void {
    const lane = this.#lane;
    const deadline = this.#lane.admission.deadline(options);
    const rowKey = rowKeyOf(key);
    const policy = lane.node.policies.of(key, options.policy);
    const decode = (bytes: Uint8Array): void =>
      lane.node.steps.run(decodeFetchedCollection(bytes, lane.node.limits.parts, done));
    const onCollection: CollectionDone = (error, found) => {
      if (found?.isClosed !== true || mayBeClosed) done(error, found);
      else {
        const timeout =
          options.timeoutMs === undefined ? {} : { timeoutMs: Math.max(0, deadline - lane.node.now()) };
        const left = { ...options, ...timeout, isReadOnly: true };
        this.#updates.update(
          key,
          FETCH_COLLECTION_NAME,
          fetchCollectionArguments(key),
          left,
          false,
          (failure, reply) => {
            if (failure !== undefined) done(failure, undefined);
            else decode(reply as Uint8Array);
          },
        );
      }
    };
    const onRow: ReadDone = (error, row) => {
      const copy = error !== undefined || mayBeClosed ? undefined : this.#serializedView(rowKey, row, policy);
      if (error !== undefined) onCollection(error, undefined);
      else if (copy !== undefined) decode(copy);
      else {
        const visibility = readVisibility(lane, rowKey, row, policy);
        answerWith(onCollection, () => new Collection(lazyVersionsOfRow(row), visibility));
      }
    };
    this.read(key, options, false, onRow, true);
  }

  /** Returns this node's index of a large collection; see `Collections.view`. A higher R demands a comparison of the parts. */
  #view(rowKey: RowKey, row: Row | undefined, policy: Policy, bytesMax?: number): Collection | undefined {
    const lane = this.#lane;
    if (row === undefined || seriesNamedBy(row).length === 0 || !mayReadCommittedRow(lane, policy))
      return undefined;
    return rowKind(row) === KIND_CHUNKED ? undefined : lane.collections.view(rowKey, row, bytesMax);
  }

  /** Like `#view`, for a caller that keeps the collection. Returns what `FETCH_COLLECTION` would. */
  #serializedView(rowKey: RowKey, row: Row | undefined, policy: Policy): Uint8Array | undefined {
    const bytes = caught(() => {
      const view = this.#view(rowKey, row, policy, LARGE_BYTES);
      return view && runToEnd(serializeCollection(view));
    });
    return bytes instanceof CodedError ? undefined : bytes;
  }

  /** See `NodeApi.readValues`. */
  readValues(key: ByteString, options: RequestOptions, done: ValuesDone): void {
    const lane = this.#lane;
    const rowKey = rowKeyOf(key);
    const policy = this.#lane.node.policies.of(key, options.policy);
    const onRow: ReadDone = (error, row) => {
      if (error !== undefined) done(error, undefined);
      else
        answerWith(
          done,
          () =>
            this.#view(rowKey, row, policy) ?? valuesOfRow(row, readVisibility(lane, rowKey, row, policy)),
        );
    };
    const copy = this.#leaderless.copyOf(key, rowKey, policy);
    if (copy === undefined) this.read(key, options, false, onRow, true);
    else {
      lane.node.counters.reads++;
      if (options.isUntouched !== true) touch(this.#lane, rowKey, copy);
      onRow(undefined, copy ?? undefined);
    }
  }
}
