/**
 * Tracks one on-demand repair. It counts pairs of partition and peer until each is equal or has used up its
 * attempts.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { RepairDone, RepairProgress } from '../../api/repair.ts';
import type { PartitionOutcome } from './outcome.ts';

/** Maximum comparisons per pair, since a pair under continuous writes may never be equal. */
const attemptsMax = 5;

export class RepairRun implements RepairProgress {
  pairs = 0;
  equal = 0;
  failed = 0;
  rowsDiffering = 0;
  rowsSent = 0;
  rowsTaken = 0;
  rowsDropped = 0;
  bytes = 0;
  rowBytes = 0;
  failure = '';
  readonly beganAt: number;
  readonly #progress: (progress: RepairProgress) => void;
  readonly #done: RepairDone;
  readonly #upTo: number;
  #error: CodedError | undefined = undefined;
  #begun = false;
  #ended = false;

  /**
   * @param upTo the timestamp time up to which writes must converge; later writes may keep arriving
   *   indefinitely
   */
  constructor(now: number, upTo: number, progress: (progress: RepairProgress) => void, done: RepairDone) {
    this.beganAt = now;
    this.#upTo = upTo;
    this.#progress = progress;
    this.#done = done;
  }

  /** Adds a pair. */
  add(): void {
    this.pairs++;
  }

  /** Called once all pairs have been added. */
  begin(): void {
    this.#begun = true;
    this.#report();
  }

  mayRetry(attempt: number): boolean {
    return attempt + 1 < attemptsMax;
  }

  /**
   * Returns true if the pair differed only in writes made since the repair began, and all differences were
   * resolved.
   */
  isDone(outcome: PartitionOutcome): boolean {
    const { compared, unresolved, damaged, horizonOurs, horizonTheirs, oldestDifferenceTime } = outcome;
    const isComplete = compared && unresolved === 0 && damaged === 0 && horizonOurs === horizonTheirs;
    return isComplete && outcome.differing > 0 && oldestDifferenceTime > this.#upTo;
  }

  /** Counts a finished comparison, successful or not. */
  exchanged(outcome: PartitionOutcome, bytes: number): void {
    this.rowsDiffering += outcome.differing;
    this.rowsSent += outcome.rowsSent;
    this.rowsTaken += outcome.rowsTaken;
    this.rowsDropped += outcome.rowsDropped;
    this.rowBytes += outcome.rowBytesSent + outcome.rowBytesTaken;
    this.bytes += bytes;
  }

  /** Counts a pair as equal. */
  pairEqual(): void {
    this.equal++;
    this.#report();
  }

  /** Counts a pair that could not be synchronized. */
  pairFailed(error: CodedError): void {
    this.failed++;
    this.failure = error.message;
    this.#error = error;
    if (this.#begun) this.#report();
  }

  /** Returns a plain copy, suitable for JSON. */
  snapshot(): RepairProgress {
    const { pairs, equal, failed, rowsDiffering, rowsSent, rowsTaken, rowsDropped } = this;
    const { bytes, rowBytes, failure, beganAt } = this;
    const rows = { rowsDiffering, rowsSent, rowsTaken, rowsDropped };
    return { pairs, equal, failed, ...rows, bytes, rowBytes, failure, beganAt };
  }

  #report(): void {
    if (this.#ended) return;
    if (this.equal + this.failed < this.pairs) {
      this.#progress(this.snapshot());
      return;
    }
    this.#ended = true;
    this.#done(this.#error, this.snapshot());
  }
}
