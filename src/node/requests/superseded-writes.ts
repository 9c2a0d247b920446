/**
 * Resolves the keys whose consensus record this replica replaced without applying it
 * (`ConsensusLog.superseded`). If that record was committed, a write quorum has applied it since, so a quorum
 * read that starts now finds the write, and read repair brings it here. Until then, the replica refuses
 * linearizable reads of the key, and delays other quorum reads. See "Reads" in docs/internals/consensus.md.
 */

import { CodedError } from '../../base/errors.ts';
import { policyFor } from '../../coordinator/policy.ts';
import type { RecordId } from '../../replica/consensus-record.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import { compareRowTimestamp, type Timestamp } from '../../rows/row.ts';
import type { NodeContext } from '../shared/context.ts';
import { backgroundConcurrency } from '../shared/in-flight-requests.ts';
import { QuorumRead } from './quorum/quorum-read.ts';

const readsInFlightMax = 256;
/** The pause between passes over the keys, in milliseconds. */
const passIntervalMs = 50;

export class SupersededWrites {
  readonly #context: NodeContext;
  readonly #reading: Set<RowKey> = new Set();
  #passAt = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  tick(now: number): void {
    const { records, plans, limits } = this.#context;
    if (records.superseded.size === 0 || now < this.#passAt) return;
    this.#passAt = now + passIntervalMs;
    const concurrency = backgroundConcurrency(readsInFlightMax, limits.requestsMax);
    // A read that fails at once frees its place, but still counts towards the work of this pass.
    let started = this.#reading.size;
    for (const [rowKey, record] of records.superseded) {
      if (started >= readsInFlightMax || this.#reading.size >= concurrency) return;
      if (this.#reading.has(rowKey)) continue;
      started++;
      if (plans.of(rowKeySlot(rowKey)).selfIsTarget) this.#read(rowKey, record, now);
      else records.resolveSuperseded(rowKey, record);
    }
  }

  #read(rowKey: RowKey, record: RecordId, now: number): void {
    const context = this.#context;
    const request = {
      rowKey,
      plan: context.plans.of(rowKeySlot(rowKey)),
      policy: policyFor('PC/EC', context.n),
      deadline: now + context.limits.requestTimeoutMs,
      // Only applied rows matter here, so replicas need not refuse because of their records.
      asLeader: true,
    };
    this.#reading.add(rowKey);
    new QuorumRead(context, request, (error, row, timestamp) => {
      this.#reading.delete(rowKey);
      // If the read repair has not reached the local row yet, the next pass finds it there.
      if (error === undefined && (row === undefined || this.#holds(rowKey, timestamp)))
        context.records.resolveSuperseded(rowKey, record);
    }).start();
  }

  /** Returns true if the durable local row is at least as new as `timestamp`. */
  #holds(rowKey: RowKey, timestamp: Timestamp): boolean {
    const { replica } = this.#context;
    try {
      const row = replica.current(rowKey);
      return (
        row !== undefined && !replica.hasUnpersistedChange(rowKey) && compareRowTimestamp(row, timestamp) >= 0
      );
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return false;
    }
  }
}
