/**
 * Reads one partition of a snapshot as pages of merged rows. One replica sends a page, and the others a digest of
 * the same range, or their own rows if it differs. Hinted rows and the rows of log entries are merged in.
 */

import { type ByteString, equalBytes } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { type FeedPosition, readingOf } from '../../../rows/feed-position.ts';
import { feedRowKeyOf, isFeedRowKey } from '../../../rows/feed-rows.ts';
import { type RowKey, rowKeySlot, slotStart } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import { isRowIntact, type Row } from '../../../rows/row.ts';
import { SnapshotOutdated } from '../../api/snapshot.ts';
import { hasLoadMark } from '../../execution/active-loads.ts';
import { hintKey } from '../../leaderless/handoff/hint-keys.ts';
import { isFullHint } from '../../leaderless/handoff/hint-value.ts';
import { decodePage, digestOf, type Page } from './codec.ts';
import type { OpenedSnapshot } from './opening.ts';
import type { Ask } from './participants.ts';

export type RowsDone = (error: CodedError | undefined, rows: readonly StorageEntry[]) => void;

/** A range of one node's storage that holds rows of the partition: its own, or hints for one member. */
interface Source {
  readonly node: NodeId;
  readonly prefix: ByteString;
}

export class PartitionReader {
  readonly #snapshot: OpenedSnapshot;
  readonly #partition: number;
  readonly #pageRows: number;
  readonly #to: RowKey;
  readonly #feedFrom: RowKey;
  readonly #pendingRows: readonly StorageEntry[];
  /** The first row key that has not been delivered. */
  from: RowKey;
  /**
   * The nodes that were read for the current slot, if their rows in it differed. A write in flight at the snapshot's
   * instant may be on only one of them, so the rest of the slot needs all of them.
   */
  #required: readonly NodeId[] = [];

  /** @param feedFrom the rows of the change feed before this position are not needed */
  constructor(snapshot: OpenedSnapshot, partition: number, pageRows: number, feedFrom: FeedPosition) {
    this.#snapshot = snapshot;
    this.#pageRows = pageRows;
    this.#partition = partition;
    const slots = SLOT_COUNT / snapshot.replicas.length;
    const from = slotStart(partition * slots);
    const to = slotStart((partition + 1) * slots);
    this.from = from;
    this.#to = to;
    this.#feedFrom = feedRowKeyOf(partition * slots, readingOf(feedFrom), 0);
    this.#pendingRows = snapshot.pendingRows.filter(({ key }) => key >= from && key < to);
  }

  get isDone(): boolean {
    return this.from === this.#to;
  }

  /** Reads the next page. Rows are intact and not flushed, but may be tombstones. */
  next(done: RowsDone): void {
    const { participants } = this.#snapshot;
    const replicas = readableReplicas(this.#snapshot, this.#partition);
    const error = coverageError(this.#snapshot, this.#partition) ?? this.#outdatedError();
    if (error !== undefined) {
      done(error, []);
      return;
    }
    const [first, ...others] = replicas;
    participants.ask(
      [this.#ask('read', { node: first!, prefix: '' }, this.#to, this.#pageRows)],
      ([reply]) => {
        if (reply === undefined) return this.next(done);
        const page = decodePage(reply);
        const asks = others.map((node) =>
          this.#ask('digest', { node, prefix: '' }, page.end, page.entries.length + 1),
        );
        const isIntact = page.entries.every(({ key, value }) => isRowIntact(key, value));
        participants.ask(asks, (digests) => {
          if (digests.includes(undefined)) return this.next(done);
          const digest = digestOf(page.entries);
          const differing = others.filter((_, at) => !isIntact || !equalBytes(digests[at]!, digest));
          this.#complete(page, isIntact, replicas, differing, done);
        });
      },
    );
  }

  #ask(type: 'read' | 'digest', { node, prefix }: Source, to: RowKey, limit: number): Ask {
    return [node, { type, prefix, from: this.from, to, limit }];
  }

  #outdatedError(): CodedError | undefined {
    const { dropped } = this.#snapshot.participants;
    const lost = this.#required.find((node) => dropped.has(node));
    if (lost === undefined) return undefined;
    return new SnapshotOutdated(
      `${lost} failed in the middle of slot ${rowKeySlot(this.from)} (${dropped.get(lost)})`,
    );
  }

  /** Reads the same range from the replicas that differ and from the holders of hints, and merges it all. */
  #complete(
    page: Page,
    isIntact: boolean,
    replicas: readonly NodeId[],
    differing: readonly NodeId[],
    done: RowsDone,
  ): void {
    const { participants, views } = this.#snapshot;
    const hints = participants.remaining.flatMap((node) =>
      views.get(node)!.hintTargets.map((target) => ({ node, prefix: hintKey(target, '') })),
    );
    const sources = [...differing.map((node) => ({ node, prefix: '' })), ...hints];
    const asks = sources.map((source) => this.#ask('read', source, page.end, 2 * this.#pageRows));
    participants.ask(asks, (replies) => {
      // A node may also have been dropped because of another partition.
      if (replies.includes(undefined) || this.#outdatedError() !== undefined) return this.next(done);
      const pages = [page, ...replies.map((reply) => decodePage(reply!))];
      const end = pages.map((each) => each.end).sort()[0]!;
      const inRange = ({ key }: StorageEntry): boolean => key >= this.from && key < end;
      const ofReplicas = pages.slice(0, 1 + differing.length).map(({ entries }) => entries.filter(inRange));
      const hinted = pages.slice(1 + differing.length).flatMap(({ entries }) => entries.filter(inRange));
      // The replicas show a key that is being loaded as it was before (`replaced-values.ts`).
      const extra = [
        ...hinted.filter(({ value }) => isFullHint(value)),
        ...this.#pendingRows.filter(inRange),
      ].filter(({ value }) => !hasLoadMark(value));
      const isUnanimous = isIntact && differing.length === 0 && extra.length === 0;
      const merged = isUnanimous
        ? {
            rows: page.entries.filter(
              ({ key, value }) => inRange({ key, value }) && !this.#snapshot.flushes.covers(key, value),
            ),
          }
        : this.#merge(ofReplicas, extra, replicas.length);
      if (merged instanceof CodedError) return done(merged, []);
      // A page that ends at a slot boundary has a key of exactly two bytes as its end.
      if (end.length === 2 || rowKeySlot(end) !== rowKeySlot(this.from)) this.#required = [];
      if (end.length > 2 && 'disputedSlot' in merged && merged.disputedSlot === rowKeySlot(end))
        this.#required = [...new Set([...this.#required, ...replicas, ...hints.map(({ node }) => node)])];
      this.from = isFeedRowKey(end) && end < this.#feedFrom ? this.#feedFrom : end;
      done(undefined, merged.rows);
    });
  }

  /**
   * Returns the merged rows, and the last slot in which the sources disagreed.
   * @param ofReplicas the distinct pages of the replicas; all of them if any row is damaged
   */
  #merge(
    ofReplicas: readonly (readonly StorageEntry[])[],
    extra: readonly StorageEntry[],
    replicaCount: number,
  ): { rows: StorageEntry[]; disputedSlot: number } | CodedError {
    const copies: Map<RowKey, Row[]> = new Map();
    const damaged: Map<RowKey, number> = new Map();
    const add = ({ key, value }: StorageEntry): void => {
      if (!this.#snapshot.flushes.covers(key, value)) copies.set(key, [...(copies.get(key) ?? []), value]);
    };
    for (const entry of ofReplicas.flat()) {
      if (isRowIntact(entry.key, entry.value)) add(entry);
      else damaged.set(entry.key, (damaged.get(entry.key) ?? 0) + 1);
    }
    for (const entry of extra) if (isRowIntact(entry.key, entry.value)) add(entry);
    const needed = replicasNeeded(this.#snapshot.replicas[this.#partition]!.length);
    for (const [rowKey, count] of damaged) {
      if (replicaCount - count >= needed) continue;
      const message = `a row in slot ${rowKeySlot(rowKey)} fails its checksum on ${count} of the ${replicaCount} readable replicas; run "dure repair" with all nodes up`;
      return new CodedError('corrupt', 'none', message);
    }
    const rows: StorageEntry[] = [];
    let disputedSlot = -1;
    for (const key of [...copies.keys()].sort()) {
      const versions = copies.get(key)!;
      const value = versions.reduce((one, other) => mergeRows(key, one, other));
      if (versions.length !== ofReplicas.length || versions.some((row) => !equalBytes(row, value)))
        disputedSlot = rowKeySlot(key);
      rows.push({ key, value });
    }
    return { rows, disputedSlot };
  }
}

/** Returns how many of N replicas include one of every majority. */
function replicasNeeded(n: number): number {
  return Math.ceil(n / 2);
}

/** Returns why a replica's rows of a partition cannot be read, or undefined if they can. */
export function unreadableReason(
  { views, participants }: OpenedSnapshot,
  partition: number,
  node: NodeId,
): string | undefined {
  const view = views.get(node);
  if (participants.dropped.has(node)) return participants.dropped.get(node);
  if (view === undefined) return 'it has just joined';
  return view.isReady[partition] ? undefined : 'it is starting or rebuilding';
}

function readableReplicas(snapshot: OpenedSnapshot, partition: number): NodeId[] {
  return snapshot.replicas[partition]!.filter(
    (node) => unreadableReason(snapshot, partition, node) === undefined,
  );
}

/** Returns an error if too few replicas of a partition can be read to find every write that a majority holds. */
export function coverageError(snapshot: OpenedSnapshot, partition: number): CodedError | undefined {
  const all = snapshot.replicas[partition]!;
  const readable = readableReplicas(snapshot, partition);
  const needed = replicasNeeded(all.length);
  if (readable.length >= needed) return undefined;
  const reasons = all
    .filter((node) => !readable.includes(node))
    .map((node) => `${node}: ${unreadableReason(snapshot, partition, node)}`);
  const message = `a snapshot needs ${needed} of the ${all.length} replicas of each partition, and only ${readable.length} of partition ${partition} can be read (${reasons.join('; ')})`;
  return new CodedError('quorum-unreachable', 'none', message);
}
