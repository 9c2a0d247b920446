/** Per-target hint accounting: size, age and damaged hints. */

import type { NodeId } from '../../../ports/transport.ts';
import { SlotAdmission } from '../../../replica/slot-admission.ts';
import type { RowKey } from '../../../rows/key.ts';
import { OldestTime } from './oldest-time.ts';

/**
 * A target's role in a slot: a replica that `stays`, a replica that `goes` when the current change completes,
 * or `none`. A hint is *misdirected* unless its target stays.
 */
export type TargetRole = 'stays' | 'goes' | 'none';

/** Maximum damaged hints tracked per target. Others are found again later. */
export const UNREADABLE_MAX = 1000;

/** A hinted row that was found to fail its checksum in this run. */
export class UnreadableHint {
  /** Timestamp time of the first check, in milliseconds; 0 before it. */
  since = 0;
  /** Monotonic time of the next check against the replicas. */
  checkAt = 0;
  isChecking = false;
}

export class HintTarget {
  readonly id: NodeId;
  /** Number of hints, and the size of their keys and values. */
  rows = 0;
  bytes = 0;
  /** Applies the quota to hinted rows. */
  readonly admission: SlotAdmission = new SlotAdmission();
  /** Timestamp times of the hinted rows, and of the first missed write of each reference hint. */
  readonly full: OldestTime = new OldestTime();
  readonly references: OldestTime = new OldestTime();
  /** Hinted rows known to fail their checksum. They are included in `rows`. */
  readonly unreadable: Map<RowKey, UnreadableHint> = new Map();
  /** Some hints may be misdirected and have not been scanned yet: see `hint-forwarder.ts`. */
  isMisdirected = false;
  /** All misdirected hints have been forwarded to their future replicas. */
  isForwarded = false;
  /** Called when a hint changes, so that a delivery in flight does not delete it. */
  onChanged: ((rowKey: RowKey) => void) | undefined = undefined;

  constructor(id: NodeId) {
    this.id = id;
  }

  markMisdirected(): void {
    this.isMisdirected = true;
    this.isForwarded = false;
  }

  clear(): void {
    this.rows = 0;
    this.bytes = 0;
    this.full.clear();
    this.references.clear();
    this.unreadable.clear();
  }

  /** Number of hints not known to be damaged. */
  get rowsReadable(): number {
    return Math.max(0, this.rows - this.unreadable.size);
  }

  /**
   * Returns the timestamp time of the oldest hint in milliseconds, up to a few seconds early, or undefined if
   * there is none.
   */
  oldestTime(): number | undefined {
    const full = this.full.oldest();
    const reference = this.references.oldest();
    if (full === undefined || reference === undefined) return full ?? reference;
    return Math.min(full, reference);
  }
}
