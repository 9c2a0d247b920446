/**
 * Reads keys of several groups as one snapshot, without loans. A *collect* reads each key linearizably, so no row that it finds
 * had been replaced before the collect began. If each row was also committed before then, all existed together at that moment.
 *
 * Usually the replica that supplies a row can confirm that it is that old, because its slot has not changed since the collect
 * began. Otherwise the origin collects the keys again, and a version that the previous collect has also found is old enough
 * (double collect: Afek et al. 1993). A group of one member counts a change before it is committed. That is safe, because the
 * member serves no read of the earlier version from then on.
 *
 * An absent key has no version to compare: it may have been written and then flushed between two collects. A third collect
 * rules that out, because after a flush it would no longer find the same rows for the other keys.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { makeRowKey, type RowKey } from '../../../rows/key.ts';
import { compareRowTimestamps, ROW_HEADER_BYTES, type Row } from '../../../rows/row.ts';
import type { UpdateDone, UpdateReply } from '../../api/api.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { RowReceiver, SharedReads } from './shared-reads.ts';
import { runOnSnapshot } from './snapshot-reads.ts';

/** If this number of collects yields no snapshot, because the keys keep changing, the read runs at the wide leader. */
const collectsMax = 4;

/** Reads one key with a request of its own. */
export type ReadAlone = (key: ByteString, done: UpdateDone) => void;

/** Without an error and a reply, the wide leader must execute the transaction. */
export type CollectDone = (error: CodedError | undefined, reply: UpdateReply | undefined) => void;

export class DoubleCollect implements RowReceiver {
  readonly #lane: LoggedLane;
  readonly #transaction: Transaction;
  readonly #rowKeys: readonly RowKey[];
  /** The source of rows that shares requests with other reads. Without it, each key gets a request of its own. */
  readonly #shared: SharedReads | undefined;
  readonly #readAlone: ReadAlone;
  readonly #done: CollectDone;
  /** The number of collects that have begun. */
  #count = 0;
  /** The latest row of each key, in the order of the keys. After a collect of headers, a changed row is only a header. */
  readonly #rows: (Row | null)[];
  /** True while the current collect has found only rows that were committed before it began. */
  #isSnapshot = false;
  /** Whether the current collect has so far found the same versions as the previous one, and whether that one did too. */
  #isSame = false;
  #wasSame = false;
  /** The wall-clock times at which the current collect and the one before began. Keys expire as of the snapshot's time. */
  #wall = 0;
  #previousWall = 0;
  #left = 0;
  #failure: CodedError | undefined = undefined;

  constructor(
    lane: LoggedLane,
    transaction: Transaction,
    shared: SharedReads | undefined,
    readAlone: ReadAlone,
    done: CollectDone,
  ) {
    this.#lane = lane;
    this.#transaction = transaction;
    this.#rowKeys = transaction.keys.map(makeRowKey);
    this.#rows = new Array(transaction.keys.length).fill(null);
    this.#shared = shared;
    this.#readAlone = readAlone;
    this.#done = done;
  }

  /** The second collect, and one after two equal ones, usually only confirms the versions, so it reads only row headers. */
  get #isHeaderEnough(): boolean {
    return this.#count === 2 || this.#wasSame;
  }

  collect(): void {
    const lane = this.#lane;
    const transaction = this.#transaction;
    const { keys } = transaction;
    this.#wasSame = this.#isSame;
    this.#isSame = ++this.#count > 1;
    this.#previousWall = this.#wall;
    this.#wall = lane.node.wall();
    this.#isSnapshot = true;
    this.#left = keys.length;
    const isHeaderEnough = this.#isHeaderEnough;
    for (let position = 0; position < keys.length; position++) {
      const key = keys[position]!;
      const wanted = { lane, rowKey: this.#rowKeys[position]!, isHeaderEnough, receiver: this, position };
      if (!this.#shared?.add(wanted, key, transaction.policyOf(key)))
        this.receive(position, undefined, false);
    }
  }

  receive(position: number, row: Row | null | undefined, isOld: boolean): void {
    if (row !== undefined) {
      const isSame = this.#count > 1 && isSameVersion(row, this.#rows[position]!);
      this.#isSame &&= isSame;
      // A version that the previous collect has also found was committed before this one began. For an absent key or a new version,
      // only the replica can confirm that (`isOld`). A new version must also be read whole, because a command cannot run on a header.
      this.#isSnapshot &&= isSame ? isOld || row !== null : isOld && !this.#isHeaderEnough;
      // A header is copied, because the engine reuses its memory.
      if (!this.#isHeaderEnough) this.#rows[position] = row;
      else if (!isSame) this.#rows[position] = row && Uint8Array.from(row.subarray(0, ROW_HEADER_BYTES));
      if (--this.#left === 0) this.#compare();
      return;
    }
    this.#readAlone(this.#transaction.keys[position]!, (error, reply) => {
      this.#failure ??= error;
      this.receive(position, reply as Row | null, false);
    });
  }

  #compare(): void {
    const failure = this.#failure;
    if (failure !== undefined) this.#done(failure, undefined);
    else if (this.#isSnapshot) this.#run(this.#wall);
    else if (this.#isSame && this.#wasSame) this.#run(this.#previousWall);
    else if (this.#count < collectsMax) this.collect();
    else this.#done(undefined, undefined);
  }

  #run(wall: number): void {
    const rows = this.#rows;
    const { keys } = this.#transaction;
    // A command usually reads its keys in the order in which it declares them, and then needs no map.
    let next = 0;
    let positions: Map<ByteString, number> | undefined;
    const positionOf = (key: ByteString): number | undefined => {
      if (keys[next] === key) return next++;
      positions ??= new Map(keys.map((each, at) => [each, at]));
      return positions.get(key);
    };
    const result = runOnSnapshot(this.#transaction, wall, ({ key, rowKey }) => {
      const position = positionOf(key);
      if (position === undefined) return 'unknown';
      const row = rows[position] ?? undefined;
      // This node has learned of a flush since the snapshot. Its mark would hide the elements of collections, but no string.
      return row !== undefined && this.#lane.node.replica.isFlushed(rowKey, row) ? 'unknown' : row;
    });
    if (result instanceof CodedError) this.#done(result, undefined);
    else this.#done(undefined, result);
  }
}

function isSameVersion(a: Row | null, b: Row | null): boolean {
  return a === null || b === null ? a === b : compareRowTimestamps(a, b) === 0;
}
