/**
 * Reads an opened snapshot as keys in row-key order. Several partitions are read ahead, one page each. The same code
 * runs in `dure backup`, inside a node for `redis-cli --rdb`, and in the simulation.
 */

import { CodedError } from '../../../base/errors.ts';
import type { StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { compareFeedPositions, type FeedPosition, POSITION_MAX } from '../../../rows/feed-position.ts';
import { isFeedRowKey } from '../../../rows/feed-rows.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import type { SnapshotKey } from '../../../rows/snapshot-key.ts';
import type { NodeFill, SnapshotChanges, SnapshotReader } from '../../api/snapshot.ts';
import { IncludedRecords } from './included-records.ts';
import { KeyAssembler, type PartStore } from './key-assembler.ts';
import type { OpenedSnapshot } from './opening.ts';
import { coverageError, PartitionReader, unreadableReason } from './partition-reader.ts';

/** How often the owner calls `renew`, in milliseconds. */
export const RENEW_INTERVAL_MS = 2000;
const partitionsAhead = 6;
const pageRowsDefault = 1024;

type KeysDone = Parameters<SnapshotReader['next']>[0];

/** A partition that is being read, with its next page once that has arrived. */
interface ReadAhead {
  readonly reader: PartitionReader;
  rows: readonly StorageEntry[] | undefined;
}

export class ClusterSnapshot implements SnapshotReader {
  readonly #opened: OpenedSnapshot;
  readonly #parts: PartStore;
  readonly #assembler: KeyAssembler;
  readonly #pageRows: number;
  readonly #included: IncludedRecords | undefined;
  /** Replicas that serve no reads of some partition, or that the reader did not know of. */
  readonly #unread: Map<NodeId, string> = new Map();
  readonly #ahead: ReadAhead[] = [];
  #nextPartition = 0;
  /** The page being assembled, and the index of its next row. */
  #rows: readonly StorageEntry[] = [];
  #at = 0;
  #waiting: KeysDone | undefined = undefined;
  #failure: CodedError | undefined = undefined;
  isClosed = false;
  /** The size of the merged rows so far. */
  bytesRead = 0;

  /** @param changesAfter see `SnapshotReader.changes` */
  constructor(
    opened: OpenedSnapshot,
    parts: PartStore,
    pageRows: number = pageRowsDefault,
    changesAfter?: FeedPosition,
  ) {
    this.#included = changesAfter && new IncludedRecords(changesAfter);
    this.#pageRows = pageRows;
    this.#opened = opened;
    this.#parts = parts;
    this.#assembler = new KeyAssembler(opened.wall, opened.flushes, parts, changesAfter !== undefined);
    for (const [partition, replicas] of opened.replicas.entries()) {
      this.#failure ??= coverageError(opened, partition);
      for (const node of replicas) {
        const reason = unreadableReason(opened, partition, node);
        if (reason !== undefined) this.#unread.set(node, reason);
      }
    }
  }

  get time(): number {
    return this.#opened.wall;
  }

  get changes(): SnapshotChanges | undefined {
    const changes = this.#included?.changes;
    if (changes === undefined) return undefined;
    const isListExact = [...this.#opened.views.values()].every(
      ({ hasLoads, feedFloor }) => !hasLoads && compareFeedPositions(feedFloor, changes.after) <= 0,
    );
    return isListExact ? changes : undefined;
  }

  get progress(): number {
    return this.#slot / SLOT_COUNT;
  }

  /** The fill of the node that has the least room under a size limit. */
  get fill(): NodeFill | undefined {
    const shareOf = ({ bytesMax, usedBytes }: NodeFill): number =>
      bytesMax === 0 ? -1 : usedBytes / bytesMax;
    const fills = [...this.#opened.views.values()].map(({ fill }) => fill);
    return fills.sort((a, b) => shareOf(b) - shareOf(a))[0];
  }

  /** The error that ended the snapshot. It is set from the start if too few replicas take part. */
  get failure(): CodedError | undefined {
    return this.#failure;
  }

  get missing(): ReadonlyMap<NodeId, string> {
    return new Map([...this.#unread, ...this.#opened.participants.dropped]);
  }

  /** The first slot that may still be read. */
  get #slot(): number {
    const [first] = this.#ahead;
    if (first !== undefined) return rowKeySlot(first.reader.from);
    return this.#nextPartition * (SLOT_COUNT / this.#opened.replicas.length);
  }

  next(done: KeysDone): void {
    if (this.#failure !== undefined) {
      done(this.#failure, undefined);
      return;
    }
    if (this.#at === this.#rows.length) {
      this.#readAhead();
      const [first] = this.#ahead;
      if (first === undefined && !this.#assembler.mustFinishBefore(undefined)) {
        done(undefined, undefined);
        return;
      }
      if (first !== undefined && first.rows === undefined) {
        // A read may have failed synchronously.
        if (this.#failure !== undefined) done(this.#failure, undefined);
        else this.#waiting = done;
        return;
      }
      if (first !== undefined) this.#take(first);
    }
    let keys: SnapshotKey[] | undefined;
    try {
      keys = this.#assemble();
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      this.#failure = error;
    }
    done(keys === undefined ? this.#failure : undefined, keys);
  }

  #readAhead(): void {
    while (this.#ahead.length < partitionsAhead && this.#nextPartition < this.#opened.replicas.length) {
      const ahead = {
        reader: new PartitionReader(
          this.#opened,
          this.#nextPartition++,
          this.#pageRows,
          this.#included?.after ?? POSITION_MAX,
        ),
        rows: undefined,
      };
      this.#ahead.push(ahead);
      this.#read(ahead);
    }
  }

  #read(ahead: ReadAhead): void {
    ahead.rows = undefined;
    ahead.reader.next((error, rows) => {
      if (error === undefined) ahead.rows = rows;
      else this.#failure ??= error;
      const waiting = this.#waiting;
      this.#waiting = undefined;
      if (waiting !== undefined) this.next(waiting);
    });
  }

  /** Makes the first partition's page the current one, and requests what follows. */
  #take(first: ReadAhead): void {
    this.#rows = first.rows!;
    this.#at = 0;
    for (const { key, value } of this.#rows)
      if (!isFeedRowKey(key)) this.bytesRead += key.length + value.length;
    if (first.reader.isDone) this.#ahead.shift();
    else this.#read(first);
    this.#readAhead();
  }

  /** Returns the keys of the current page. A large collection ends the result early, because the next one reuses its store. */
  #assemble(): SnapshotKey[] {
    const keys: SnapshotKey[] = [];
    const assembler = this.#assembler;
    const isLastPage = this.#ahead.length === 0;
    for (; this.#at < this.#rows.length; this.#at++) {
      const { key, value } = this.#rows[this.#at]!;
      if (assembler.mustFinishBefore(key)) break;
      if (isFeedRowKey(key)) this.#included?.add(value);
      else assembler.add(key, value, keys);
    }
    const following = this.#rows[this.#at]?.key;
    if ((following !== undefined || isLastPage) && assembler.mustFinishBefore(following))
      assembler.finishStep(keys);
    return keys;
  }

  /** Extends the nodes' leases. */
  renew(): void {
    this.#opened.participants.askAll({ type: 'renew' }, () => {});
  }

  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#failure ??= new CodedError('unavailable', 'none', 'the snapshot was closed');
    this.#parts.clear();
    this.#opened.participants.close();
  }
}
