/**
 * The keys of other slots that one batch of the wide leader reads (`leader-path.ts`). See "The wide leader" in
 * docs/internals/cross-slot.md.
 *
 * Transactions run before their slots are borrowed, on the local rows or on the guess that a key is absent. A run thus
 * finds all slots and keys that it needs, instead of one per round trip. Only what is read under a loan is valid.
 */

import { CodedError } from '../../../base/errors.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { StoredVersion } from '../../consensus/leadership.ts';
import { ReturnedRequest, returnedFor } from '../../shared/returned-request.ts';
import type { BorrowDone, Loans } from './loans.ts';

interface ReadVersion extends StoredVersion {
  readonly loan: object | undefined;
}

export class BorrowedKeys {
  readonly loans: Loans;
  /** The slots that the current run has read. */
  readonly #slots: Set<number> = new Set();
  /** The slots that this batch cannot use, each with the error for the transactions that need it. */
  readonly #errors: Map<number, CodedError> = new Map();
  /** The results of quorum reads. */
  readonly #versions: Map<RowKey, ReadVersion> = new Map();
  /** True if the current run has used a row that it did not read under a loan. */
  isSpeculative = false;
  /** True if the next run continues the search for this batch's keys, and may use the versions found so far. */
  isSearching = false;

  constructor(loans: Loans) {
    this.loans = loans;
    loans.inUse = this.#slots;
  }

  /** Call it when the batch restarts. */
  restart(): void {
    if (!this.isSearching) this.#versions.clear();
    this.#slots.clear();
    this.isSpeculative = this.isSearching = false;
  }

  /** Registers a read of the slot. Returns an error if the batch cannot use it. */
  add(slot: number): CodedError | undefined {
    const error = this.#errors.get(slot);
    if (error !== undefined) return error;
    this.#slots.add(slot);
    this.isSpeculative ||= this.loans.loanOf(slot) === undefined;
    return undefined;
  }

  /** Returns the version that a quorum returned to this batch under the current loan. */
  versionOf(rowKey: RowKey): StoredVersion | undefined {
    const version = this.#versions.get(rowKey);
    return version?.loan !== undefined && version.loan === this.loans.loanOf(rowKeySlot(rowKey))
      ? version
      : undefined;
  }

  onQuorumRead(rowKey: RowKey, { row, timestamp }: StoredVersion): void {
    this.#versions.set(rowKey, { row, timestamp, loan: this.loans.loanOf(rowKeySlot(rowKey)) });
  }

  /** Excludes a slot from the batch, and returns the error for its transactions. */
  exclude(slot: number, cause: CodedError): CodedError {
    const error = errorOfBorrowedSlot(slot, cause);
    this.#errors.set(slot, error);
    return error;
  }

  borrow(slot: number, done: BorrowDone): void {
    this.loans.borrow(slot, (error) => done(error && this.exclude(slot, error)));
  }

  /** Borrows all slots of the current run. If `areHeld` is false, the batch must run again without some. */
  borrowAll(done: (areHeld: boolean) => void): void {
    let left = 1;
    let areHeld = true;
    const onEach = (error: CodedError | undefined): void => {
      areHeld &&= error === undefined;
      if (--left > 0) return;
      this.isSearching = !areHeld;
      done(areHeld);
    };
    this.isSpeculative = true;
    for (const slot of this.#slots) {
      if (this.loans.loanOf(slot) !== undefined) continue;
      left++;
      this.borrow(slot, onEach);
    }
    onEach(undefined);
  }

  get areAllHeld(): boolean {
    for (const slot of this.#slots) if (this.loans.loanOf(slot) === undefined) return false;
    return true;
  }
}

/**
 * Returns the error for a transaction that cannot read a borrowed slot. Its origin must not try another wide leader,
 * which would fail too.
 */
export function errorOfBorrowedSlot(slot: number, cause: CodedError): CodedError {
  const { code, message } = cause;
  if (cause instanceof ReturnedRequest && cause.endsDoubt) return cause;
  if (code === 'quorum-unreachable' || code === 'storage-failed')
    return new ReturnedRequest('fail', 'slot-unavailable', slot);
  return code === 'unavailable' ? returnedFor('slot-busy') : new CodedError(code, 'fail', message);
}
