/**
 * The state machine of a quorum read, without messages or time (after `riak_kv_get_core` in Riak). It
 * reconciles replies, and reports which replicas are stale and how many hold the reconciled row.
 */

import type { NodeId } from '../ports/transport.ts';
import type { RowKey } from '../rows/key.ts';
import { mergeRows } from '../rows/merge.ts';
import { compareTimestamps, type Row, rowTimestamp, TIMESTAMP_NONE, type Timestamp } from '../rows/row.ts';
import { isDerivedTimestamp, isSiblingsRow } from '../rows/siblings.ts';

interface Answer {
  readonly from: NodeId;
  timestamp: Timestamp;
  /** True if the replica has restarted since it replied, and so may have lost the row. */
  hasRestarted: boolean;
}

export class ReadCore {
  /** The number of replies that form a quorum: R. */
  needed: number;
  /** The greatest timestamp seen, or that of the merged siblings. All zero before the first reply. */
  timestamp: Timestamp = TIMESTAMP_NONE;
  /** The reconciled row; undefined if the key is absent or flushed. */
  row: Row | undefined = undefined;
  readonly #answers: Answer[] = [];

  readonly #rowKey: RowKey;

  constructor(needed: number, rowKey: RowKey) {
    this.needed = needed;
    this.#rowKey = rowKey;
  }

  /**
   * Adds a replica's reply. A timestamp without a row is a flush mark or belongs to a row that is already
   * known. The synthetic timestamp of a row with siblings adds nothing to what has been merged, however great
   * it is.
   */
  add(from: NodeId, timestamp: Timestamp, row: Row | undefined): void {
    this.#answers.push({ from, timestamp, hasRestarted: false });
    const current = this.row;
    if (row === undefined && current !== undefined && isDerivedTimestamp(timestamp)) return;
    if (row !== undefined && current !== undefined && (isSiblingsRow(row) || isSiblingsRow(current))) {
      this.row = mergeRows(this.#rowKey, current, row);
      this.timestamp = rowTimestamp(this.row);
    } else if (compareTimestamps(timestamp, this.timestamp) > 0) {
      this.timestamp = timestamp;
      this.row = row;
    }
  }

  get hasQuorum(): boolean {
    return this.#answers.length >= this.needed;
  }

  get answers(): number {
    return this.#answers.length;
  }

  /**
   * Returns the replicas that replied with something other than the reconciled row, or may have lost it
   * since.
   */
  staleReplicas(): NodeId[] {
    const stale: NodeId[] = [];
    for (const answer of this.#answers) {
      if (answer.hasRestarted || compareTimestamps(answer.timestamp, this.timestamp) !== 0)
        stale.push(answer.from);
    }
    return stale;
  }

  /**
   * Counts the replicas that are known to hold the reconciled row durably.
   * @param among count only these
   */
  holders(among?: readonly NodeId[]): number {
    let holders = 0;
    for (const answer of this.#answers) {
      if (answer.hasRestarted || compareTimestamps(answer.timestamp, this.timestamp) !== 0) continue;
      if (among === undefined || among.includes(answer.from)) holders++;
    }
    return holders;
  }

  /** Returns true if a node has replied or has been repaired. */
  hasAnswered(from: NodeId): boolean {
    return this.#answers.some((answer) => answer.from === from);
  }

  /** Records that a stale or silent replica now holds the reconciled row. */
  repaired(from: NodeId): void {
    const answer = this.#answers.find((one) => one.from === from);
    if (answer === undefined) this.#answers.push({ from, timestamp: this.timestamp, hasRestarted: false });
    else {
      answer.timestamp = this.timestamp;
      answer.hasRestarted = false;
    }
  }

  /**
   * Records that a replica has restarted. Its reply still counts towards the read quorum, but it no longer
   * counts as a holder.
   * @returns true if it was a holder
   */
  onRestart(from: NodeId): boolean {
    const answer = this.#answers.find((one) => one.from === from);
    if (answer === undefined || answer.hasRestarted) return false;
    answer.hasRestarted = true;
    return compareTimestamps(answer.timestamp, this.timestamp) === 0;
  }
}
