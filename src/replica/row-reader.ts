/**
 * Finds the local version of a row: in the open write batch, in the write batch in flight, or in storage. A row from a
 * persistent engine is verified against its checksum, and damage is reported.
 */

import { CodedError } from '../base/errors.ts';
import type { RowKey } from '../rows/key.ts';
import type { Row, Timestamp } from '../rows/row.ts';
import { compareRowTimestamp, isRowIntact, ROW_HEADER_BYTES, timestampTime } from '../rows/row.ts';
import type { ReplicaOptions } from './replica-options.ts';
import { peekHeader, peekStored } from './stored-bytes.ts';
import type { WritePipeline } from './write-pipeline.ts';

export class RowReader {
  /** Rows that failed their checksum on a read since startup. */
  rowsDamaged = 0;
  readonly #options: ReplicaOptions;
  readonly #pipeline: WritePipeline;

  constructor(options: ReplicaOptions, pipeline: WritePipeline) {
    this.#options = options;
    this.#pipeline = pipeline;
  }

  /**
   * Returns the latest version of the row, durable or not, even if it is dead.
   * @throws CodedError if storage has failed or the row is damaged
   */
  latest(rowKey: RowKey): Row | undefined {
    return this.#pipeline.pendingRow(rowKey) ?? this.stored(rowKey);
  }

  /**
   * Returns the row that storage holds, even if it is dead.
   * @param isBrief the caller uses the row only until the next write
   * @throws CodedError if storage has failed or the row is damaged
   */
  stored(rowKey: RowKey, isBrief = false): Row | undefined {
    if (this.#pipeline.failure !== undefined) throw this.#pipeline.failure;
    const row = this.#getStored(rowKey, isBrief);
    // The memory engine's rows were verified on arrival and never left this process.
    if (row === undefined || !this.#options.storage.durable) return row;
    if (!isRowIntact(rowKey, row)) {
      this.#damaged(rowKey);
      throw new CodedError('corrupt', 'none', 'a stored row fails its checksum on this node');
    }
    return row;
  }

  #getStored(rowKey: RowKey, isBrief: boolean): Uint8Array | undefined {
    try {
      return this.#options.storage.get(rowKey, isBrief);
    } catch (error) {
      if (error instanceof CodedError && error.code === 'corrupt') this.#damaged(rowKey);
      throw error;
    }
  }

  #damaged(rowKey: RowKey): void {
    if (this.#options.rowDamaged?.(rowKey) === false) return;
    this.rowsDamaged++;
    this.#options.log.write('alarm', 'row-damaged', {
      meaning: 'a stored row fails its checksum; it is not served, and another replica answers',
    });
  }

  /** Returns at least the header of the local row, without verifying its checksum. */
  currentHeader(rowKey: RowKey): Row | undefined {
    const { storage } = this.#options;
    const peek = storage.head === undefined ? peekStored : peekHeader;
    const current = this.#pipeline.pendingRow(rowKey) ?? peek(storage, rowKey);
    return current !== undefined && current.length >= ROW_HEADER_BYTES ? current : undefined;
  }

  /**
   * Returns true if the durable row has this timestamp, reading only its header. False is inconclusive: use
   * `latest` for a definite result or an error.
   */
  holdsTimestamp(rowKey: RowKey, timestamp: Timestamp): boolean {
    if (
      timestampTime(timestamp) === 0 ||
      this.#pipeline.failure !== undefined ||
      this.#pipeline.writeBatchOf(rowKey) !== undefined
    )
      return false;
    const header = peekHeader(this.#options.storage, rowKey);
    if (header === undefined || header.length < ROW_HEADER_BYTES) return false;
    return compareRowTimestamp(header, timestamp) === 0 && !this.#pipeline.flushes.covers(rowKey, header);
  }
}
