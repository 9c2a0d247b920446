/**
 * How an update batch reads and commits the keys of its slot. There are two implementations:
 *
 * - `quorum-path.ts` reads and writes each key with its own quorum. Updates are atomic only while nodes agree
 *   on the coordinator.
 * - `leader-path.ts`, runs on the slot's leader and commits the batch atomically as one consensus record, with
 *   the receipts of its requests.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Steps } from '../../../base/steps.ts';
import type { Policy } from '../../../coordinator/policy.ts';
import type { Attempt } from '../../../wire/request-messages.ts';
import type { UpdateReply, WriteProgress } from '../../api/api.ts';
import type { PartReader } from '../../shared/collections.ts';
import type { NodeContext } from '../../shared/context.ts';
import type { Loans } from '../wide/loans.ts';
import { KeyState, type KeyWriteResult, type TransactionView } from './transaction-view.ts';

/** The batch that a path works for. */
export interface PathListener {
  /** Monotonic milliseconds. It moves while the batch makes progress with long work. */
  readonly deadline: number;
  /**
   * Runs work that may be long, and calls `done` with its result or what it threw.
   * @param done `isStale` is true if the work paused, and the batch's reads have become stale meanwhile
   */
  runSteps<T>(
    steps: Steps<T>,
    done: (thrown: unknown, result: T | undefined, isStale: boolean) => void,
  ): void;
  /** Called when `CommitPath.begin` has completed. */
  begun(error: CodedError | undefined): void;
  /**
   * Called when the `outcome` of `CommitPath.commit` is known, or `CommitPath.validateReads` has completed.
   * @param failure `retry` if nothing was written and the batch must restart; an error only from `validateReads`
   */
  ended(failure: CodedError | 'retry' | undefined): void;
}

/** A transaction that has run, or whose reply was found in a receipt. */
export interface Executed {
  readonly attempt: Attempt | undefined;
  readonly reply: UpdateReply;
  /** Undefined if the reply is that of an earlier attempt. */
  readonly view: TransactionView | undefined;
}

export interface CommitPath {
  /** Set after `commit` if all transactions share one outcome. Otherwise each key has its own. */
  readonly outcome: KeyWriteResult | undefined;
  /** True if the slot was lent to the wide leader when the batch began. */
  readonly isSlotLent: boolean;
  begin(): void;
  /** Returns false if the attempt must be returned to its origin. */
  admits(attempt: Attempt): boolean;
  /** Returns the encoded reply of an earlier attempt that wrote: empty if it was not kept. */
  replyOf(attempt: Attempt): Uint8Array | undefined;
  /** Returns the quorums with which a key under `policy` is read. */
  readPolicyOf(policy: Policy): Policy;
  /** Returns true if the key may be written without being read. */
  allowsBlindWrite(state: KeyState): boolean;
  /**
   * Loads the key's row into `state` if that takes no waiting. It may be the local row, which `validateReads` or
   * `commit` validates later.
   * @param isDeclared false if a transaction is running, which a wait would make run again
   */
  tryRead(state: KeyState, isDeclared: boolean): boolean;
  /** Loads the key's row after `tryRead` has returned false. */
  read(state: KeyState, done: (error: CodedError | undefined) => void): void;
  /** Like `read`, but returns a row that needs no later validation. */
  readQuorum(state: KeyState, done: (error: CodedError | undefined) => void): void;
  /**
   * Validates the reads of a batch that wrote nothing.
   * @param forceRecord also supersede the slot's untruncated records (`UnappliedRecords.finishRecord`)
   */
  validateReads(forceRecord: boolean): void;
  commit(states: readonly KeyState[], executed: readonly Executed[]): void;
  /** Changes the loan number that the batch's record will have, and returns it. Only a leader can. */
  changeLoan?(change: (loan: number) => number): number;
  /** The wide leader's loans. */
  readonly loans?: Loans | undefined;
}

/** Loads all parts of a large collection, so that transactions can run on it. */
export function openParts(
  context: NodeContext,
  path: CommitPath,
  batch: PathListener,
  state: KeyState,
  done: (error: CodedError | undefined) => void,
): void {
  const { key, policy } = state;
  const readPolicy = path.readPolicyOf(policy);
  const read: PartReader['read'] = (rowKey, replicasMin, onRead) => {
    const part = new KeyState(
      key,
      rowKey,
      replicasMin > readPolicy.r ? { ...policy, r: replicasMin } : policy,
    );
    path.readQuorum(part, (error) => onRead(error, part.row));
  };
  const reader = { policy: readPolicy, deadline: () => batch.deadline, read };
  context.collections.open(state, state.pending, reader, done);
}

/**
 * Combines the outcomes of several rows. Progress is that of the slowest row, and a partial failure is an
 * unknown outcome.
 * @param hasWritten false if the caller only read the rows, which other transactions wrote
 */
export function combineOutcomes(outcomes: readonly KeyWriteResult[], hasWritten = true): KeyWriteResult {
  if (outcomes.length === 1) return outcomes[0]!;
  const failures = outcomes.flatMap(({ error }) => error ?? []);
  const error = failures.find(({ outcome }) => outcome === 'unknown') ?? failures[0];
  const isPartial = hasWritten && error !== undefined && failures.length < outcomes.length;
  if (isPartial) return { error: new CodedError(error.code, 'unknown', error.message), progress: undefined };
  const all = outcomes.flatMap(({ progress }) => progress ?? []);
  if (error !== undefined || all.length < 2) return { error, progress: all[0] };
  const progress: WriteProgress = {
    get acknowledgements() {
      return all.reduce((least, { acknowledgements }) => Math.min(least, acknowledgements), Infinity);
    },
    get settled() {
      return all.every(({ settled }) => settled);
    },
    expedite() {
      for (const each of all) each.expedite?.();
    },
  };
  return { error, progress };
}
