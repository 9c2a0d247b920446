/**
 * The responder of an anti-entropy session. It is stateless: each request is answered from the current leaves
 * and rows, so nothing needs cleaning up if the initiator disappears.
 *
 * A request's body is decoded completely before any asynchronous work, because its frame is valid only during
 * the call.
 */

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import { foldTime } from '../../../merkle/row-hash.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { type Row, rowTime } from '../../../rows/row.ts';
import {
  REPAIR_BUSY,
  REPAIR_ENTRIES,
  REPAIR_ENTRIES_REPLY,
  REPAIR_FAILED,
  REPAIR_FETCH,
  REPAIR_NODES,
  REPAIR_NODES_REPLY,
  REPAIR_OK,
  REPAIR_PUSH,
  REPAIR_PUSHED,
  REPAIR_ROOTS,
  REPAIR_ROOTS_REPLY,
  REPAIR_ROWS,
  type RepairHeader,
  readRepairHeader,
  readShortHash,
  writeBits,
} from '../../../wire/repair-messages.ts';
import type { Baseline, BucketDiff } from './codec.ts';
import {
  ALL_KEYS,
  ENTRIES_MAX,
  FAR_BUCKETS_MAX,
  FETCH_ALL,
  type FetchAll,
  horizonFingerprint,
  malformed,
  NODES_MAX,
  PAGE_BYTES_MAX,
  readBaseline,
  readBucketPart,
  readCount,
  readEqualNodeHash,
  readFetchAll,
  readRow,
  readTreeNode,
  versionHashOf,
  writeBaseline,
  writeBucketDiff,
  writeHash,
  writeRow,
} from './codec.ts';
import type { LocalEntry, RequestedBucket, RequestedRoot } from './decoded-requests.ts';
import { compareWithBucket, readRequestedBucket, readRequestedRoots } from './decoded-requests.ts';
import type { RowTraffic } from './outcome.ts';
import type { CopiedRow, LocalRows, ScanOptions } from './ports.ts';
import {
  ascending,
  childCount,
  childOf,
  isInnerNode,
  isInPart,
  nodeFirst,
  nodeLevel,
  partitionOfLeaf,
  partitionRoot,
  rootHashOf,
  ShortHasher,
  slotsOfNode,
  slotsOfNodes,
} from './tree.ts';

/** Deadline for hashing roots, in milliseconds. The reply contains those that are ready by then. */
const rootsWithinMs = 3000;

/** Sends a reply, now or later. `write` appends its body. */
export type RepairReply = (type: number, status: number, write?: (writer: ByteWriter) => void) => void;

export type ComparedByPeer = (peer: NodeId, partition: number, equal: boolean) => void;

export class Responder {
  readonly stats: RowTraffic = {
    rowsSent: 0,
    rowsTaken: 0,
    rowsDropped: 0,
    rowBytesSent: 0,
    rowBytesTaken: 0,
  };
  readonly #local: LocalRows;
  readonly #scanTimeoutMs: number;
  readonly #compared: ComparedByPeer;

  /**
   * @param scanTimeoutMs timeout for a storage scan, in milliseconds
   * @param compared called for each partition whose root a peer compared, or that it reports as caught up
   */
  constructor(local: LocalRows, scanTimeoutMs: number, compared: ComparedByPeer) {
    this.#local = local;
    this.#scanTimeoutMs = scanTimeoutMs;
    this.#compared = compared;
  }

  /** Handles a request. @throws CodedError `protocol` if it is malformed. */
  handle(peer: NodeId, type: number, reader: ByteReader, answer: RepairReply): void {
    const header = readRepairHeader(reader);
    switch (type) {
      case REPAIR_ROOTS:
        this.#roots(peer, header, reader, answer);
        return;
      case REPAIR_NODES:
        this.#nodes(header, reader, answer);
        return;
      case REPAIR_ENTRIES:
        this.#entries(header, reader, answer);
        return;
      case REPAIR_FETCH:
        this.#fetch(header, reader, answer);
        return;
      case REPAIR_PUSH:
        this.#push(peer, header, reader, answer);
        return;
      default:
        throw malformed(`a request of unknown type ${type}`);
    }
  }

  #scanOptions(header: RepairHeader, withinMs: number = this.#scanTimeoutMs): ScanOptions {
    const now = this.#local.now();
    const { exact, urgent, rescan } = header;
    return {
      since: now - header.ageMs,
      rescan,
      readsFullRows: exact || rescan,
      urgent,
      until: now + withinMs,
    };
  }

  #roots(peer: NodeId, header: RepairHeader, reader: ByteReader, answer: RepairReply): void {
    let baseline = header.exact && reader.u8() === 1 ? readBaseline(reader) : undefined;
    const requested = readRequestedRoots(reader, header.exact, this.#local.partitionCount);
    for (const { partition, horizon } of requested) {
      if (horizon <= this.#local.horizonOf(partition)) continue;
      // The fence rose, and a late write may have arrived since hashing began, so take a new baseline.
      if (this.#local.raiseFence(partition, horizon)) baseline = undefined;
    }
    const [first] = requested;
    if (!header.exact || first === undefined || baseline !== undefined) {
      this.#hashRoots(peer, header, requested, baseline, answer);
      return;
    }
    // Read the token before waiting for the write batches, so that every row it counts is in storage when
    // hashing begins.
    const token = this.#local.token(first.partition, peer);
    this.#local.refresh([], this.#scanOptions(header), () => {
      // Round as on the wire, so that a repeated request accepts the same hashes.
      this.#hashRoots(peer, header, requested, { token, since: Math.ceil(this.#local.now()) }, answer);
    });
  }

  #hashRoots(
    peer: NodeId,
    header: RepairHeader,
    requested: readonly RequestedRoot[],
    baseline: Baseline | undefined,
    answer: RepairReply,
  ): void {
    const within = this.#scanOptions(header, Math.min(rootsWithinMs, this.#scanTimeoutMs));
    const scan = { ...within, since: baseline?.since ?? within.since };
    let done = 0;
    const next = (error: CodedError | undefined): void => {
      if (error === undefined && done < requested.length) {
        const { partition } = requested[done]!;
        if (!this.#local.isReplica(partition) || (header.exact && !this.#local.mayBeCompared(partition)))
          answer(REPAIR_ROOTS_REPLY, REPAIR_FAILED);
        else {
          const slots = slotsOfNode(partitionRoot(partition, this.#local.partitionCount));
          this.#local.refresh([slots], scan, (failure) => {
            if (failure === undefined) done++;
            next(failure);
          });
        }
        return;
      }
      // Reply with the roots hashed in time. The initiator requests the rest again, and hashing resumes where
      // it stopped.
      if (error !== undefined && error.code !== 'deadline-exceeded')
        reject(answer, REPAIR_ROOTS_REPLY, error);
      else this.#answerRoots(peer, header, requested.slice(0, done), baseline, answer);
    };
    next(undefined);
  }

  #answerRoots(
    peer: NodeId,
    header: RepairHeader,
    requested: readonly RequestedRoot[],
    baseline: Baseline | undefined,
    answer: RepairReply,
  ): void {
    const local = this.#local;
    const differs = requested.map((root) => {
      const own = rootHashOf(this.#local, root.partition);
      if (header.exact) {
        const same = own.a === root.a && own.b === root.b;
        return !same || local.horizonOf(root.partition) !== root.horizon;
      }
      const [a, b] = foldTime(own.a, own.b, local.horizonOf(root.partition));
      return a !== root.a || b !== root.b;
    });
    requested.forEach(({ partition }, i) => {
      this.#compared(peer, partition, !differs[i]);
    });
    answer(REPAIR_ROOTS_REPLY, REPAIR_OK, (writer) => {
      writer.u16(requested.length);
      writeBits(writer, differs);
      if (baseline !== undefined) writeBaseline(writer, baseline);
      requested.forEach(({ partition }, i) => {
        if (!differs[i]) return;
        writer.u48(local.horizonOf(partition));
        if (header.exact) writeHash(writer, rootHashOf(this.#local, partition));
      });
    });
  }

  /**
   * Returns true if this node replicates the leaf's partition. It may have deleted orphaned rows of other
   * partitions, which a comparison would mistake for client deletions.
   */
  #isOurs(leaf: number): boolean {
    return this.#local.isReplica(partitionOfLeaf(leaf, this.#local.partitionCount));
  }

  #nodes(header: RepairHeader, reader: ByteReader, answer: RepairReply): void {
    const short = new ShortHasher(header.exact, header.salt);
    const count = reader.u16();
    if (count > NODES_MAX) throw malformed('too many nodes');
    const nodes: number[] = [];
    const equal: ReturnType<typeof readEqualNodeHash>[][] = [];
    for (let left = count; left > 0; left--) {
      const node = readTreeNode(reader);
      if (!isInnerNode(node)) throw malformed('a node that has no children');
      nodes.push(node);
      equal.push(Array.from({ length: childCount(node) }, () => readEqualNodeHash(reader, short)));
    }
    if (!nodes.every((node) => this.#isOurs(nodeFirst(node)))) {
      answer(REPAIR_NODES_REPLY, REPAIR_BUSY);
      return;
    }
    this.#local.refresh(slotsOfNodes(nodes), this.#scanOptions(header), (error) => {
      if (error !== undefined) {
        reject(answer, REPAIR_NODES_REPLY, error);
        return;
      }
      const differs = nodes.flatMap((node, i) =>
        equal[i]!.map((isEqual, child) => {
          const at = childOf(node, child);
          return !isEqual(this.#local.sum(nodeFirst(at), 2 ** nodeLevel(at)));
        }),
      );
      answer(REPAIR_NODES_REPLY, REPAIR_OK, (writer) => writeBits(writer, differs));
    });
  }

  #entries(header: RepairHeader, reader: ByteReader, answer: RepairReply): void {
    const short = new ShortHasher(header.exact, header.salt);
    const theirHorizon = header.exact ? reader.u48() : 0;
    const count = reader.u16();
    if (count > FAR_BUCKETS_MAX) throw malformed('too many buckets');
    const requested: RequestedBucket[] = [];
    for (let left = count; left > 0; left--) requested.push(readRequestedBucket(reader, short));
    const areOurs = (): boolean => requested.every(({ item }) => this.#isOurs(item.leaf));
    if (!areOurs()) {
      answer(REPAIR_ENTRIES_REPLY, REPAIR_BUSY);
      return;
    }
    const byLeaf = Map.groupBy(requested, ({ item }) => item.leaf);
    let visited = 0;
    this.#local.collect(
      ascending(byLeaf.keys()),
      header.range,
      this.#scanOptions(header),
      (leaf, hash, rowKey, row) => {
        if (header.range !== undefined && ++visited > ENTRIES_MAX) return false;
        const full = short.keyFull(hash);
        for (const bucket of byLeaf.get(leaf)!) {
          if (!isInPart(full, bucket.item.partsLog, bucket.item.part)) continue;
          // Skip a damaged row; a quorum read repairs it.
          if (row === undefined) bucket.indices.set(short.key(full), -1);
          else
            this.#compareRow(
              bucket,
              { key: short.key(full), version: versionHashOf(hash, short), rowKey, row },
              theirHorizon,
            );
          if (row === undefined) bucket.damaged++;
        }
        return true;
      },
      (error, end) => {
        if (error !== undefined || !areOurs()) {
          reject(answer, REPAIR_ENTRIES_REPLY, error);
          return;
        }
        const diffs = requested.map((bucket) => this.#bucketDiff(bucket));
        answer(REPAIR_ENTRIES_REPLY, REPAIR_OK, (writer) => {
          if (header.range !== undefined) writer.text(end);
          diffs.forEach((one, i) => {
            writeBucketDiff(writer, short, requested[i]!.versions.length, one);
          });
        });
      },
    );
  }

  /**
   * Compares a local row with the initiator's entries. @param theirHorizon rows at or below it that the
   * initiator lacks were deleted
   */
  #compareRow(bucket: RequestedBucket, entry: LocalEntry, theirHorizon: number): void {
    const horizon = this.#local.horizonOf(partitionOfLeaf(bucket.item.leaf, this.#local.partitionCount));
    const isBehindPeerHorizon = theirHorizon > horizon && rowTime(entry.row) <= theirHorizon;
    compareWithBucket(bucket, entry, isBehindPeerHorizon);
  }

  #bucketDiff(bucket: RequestedBucket): BucketDiff {
    const { others, only, drops } = bucket;
    const split = only.length + others.length > ENTRIES_MAX;
    const wants: number[] = [];
    if (!split) {
      for (const [, index] of bucket.indices) if (index >= 0 && !bucket.found[index]) wants.push(index);
    }
    let dropped = 0;
    if (drops.length > 0) {
      dropped = this.#local.drop(drops);
      this.stats.rowsDropped += dropped;
    }
    const unresolved = drops.length - dropped;
    return { split, wants, others, only, dropped, unresolved, damaged: bucket.damaged };
  }

  #fetch(header: RepairHeader, reader: ByteReader, answer: RepairReply): void {
    const short = new ShortHasher(header.exact, header.salt);
    const wanted = new Map<number, Set<number>>();
    const count = reader.u16();
    if (count === FETCH_ALL) {
      this.#fetchAll(header, readFetchAll(reader, this.#local.partitionCount), answer);
      return;
    }
    for (let left = count; left > 0; left--) {
      const { item } = readBucketPart(reader);
      const keys = wanted.getOrInsertComputed(item.leaf, () => new Set<number>());
      for (let keysLeft = readCount(reader); keysLeft > 0; keysLeft--) {
        keys.add(readShortHash(reader, short.keyBytes));
      }
    }
    if (![...wanted.keys()].every((leaf) => this.#isOurs(leaf))) {
      answer(REPAIR_ROWS, REPAIR_BUSY);
      return;
    }
    // Rows are copied, since their bytes are valid only during the visit.
    const rows: { rowKey: RowKey; row: Row }[] = [];
    let bytes = 0;
    this.#local.collect(
      ascending(wanted.keys()),
      header.range,
      this.#scanOptions(header),
      (leaf, hash, rowKey, row) => {
        if (row === undefined || !wanted.get(leaf)!.has(short.key(short.keyFull(hash)))) return true;
        if (bytes > 0 && bytes + rowKey.length + row.length > this.#local.messageBytesMax) return false;
        bytes += rowKey.length + row.length;
        rows.push({ rowKey, row: row.slice() });
        return true;
      },
      (error, end) => {
        if (error !== undefined) reject(answer, REPAIR_ROWS, error);
        else this.#sendRows(header, rows, end < (header.range ?? ALL_KEYS).to, answer, end);
      },
    );
  }

  /** Serves a page of a bulk copy: the partition's rows after a key. */
  #fetchAll(header: RepairHeader, { partition, after }: FetchAll, answer: RepairReply): void {
    const isOurs = (): boolean => this.#local.isReplica(partition);
    if (!isOurs()) answer(REPAIR_ROWS, REPAIR_BUSY);
    else {
      this.#local.page(partition, after, PAGE_BYTES_MAX, header.urgent, (error, rows, more) => {
        if (error !== undefined || !isOurs()) reject(answer, REPAIR_ROWS, error);
        else this.#sendRows(header, rows, more, answer);
      });
    }
  }

  #sendRows(
    header: RepairHeader,
    rows: readonly CopiedRow[],
    more: boolean,
    answer: RepairReply,
    end: RowKey = '',
  ): void {
    const bytes = rows.reduce((sum, { rowKey, row }) => sum + rowKey.length + row.length, 0);
    this.#local.throttle.whenAllowed(header.urgent, bytes, () => {
      this.stats.rowsSent += rows.length;
      this.stats.rowBytesSent += bytes;
      answer(REPAIR_ROWS, REPAIR_OK, (writer) => {
        if (header.range !== undefined) writer.text(end);
        writer.u8(more ? 1 : 0);
        writer.u16(rows.length);
        for (const { rowKey, row } of rows) writeRow(writer, rowKey, row);
      });
    });
  }

  #push(peer: NodeId, header: RepairHeader, reader: ByteReader, answer: RepairReply): void {
    const settle =
      reader.u8() === 1 ? { partition: reader.u16(), horizon: reader.u48(), token: reader.u32() } : undefined;
    if (settle !== undefined && settle.partition >= this.#local.partitionCount)
      throw malformed('an invalid partition');
    let areOurs = settle === undefined || this.#local.isReplica(settle.partition);
    const rows: { rowKey: RowKey; row: Row | undefined; source: 'sync' | 'request' }[] = [];
    for (let partitions = readCount(reader); partitions > 0; partitions--) {
      const partition = reader.u16();
      if (partition >= this.#local.partitionCount) throw malformed('an invalid partition');
      const own = this.#local.horizonOf(partition);
      const isBehind = header.exact ? reader.u48() < own : reader.u16() !== horizonFingerprint(own);
      for (let left = readCount(reader); left > 0; left--) {
        const { rowKey, row } = readRow(reader);
        const at = partitionOfLeaf(rowKeySlot(rowKey) * 16, this.#local.partitionCount);
        if (at !== partition) throw malformed('a row of another partition');
        areOurs &&= this.#local.isReplica(partition);
        rows.push({ rowKey, row, source: isBehind ? 'request' : 'sync' });
      }
    }
    while (reader.remaining > 0) {
      const caughtUp = reader.u16();
      if (caughtUp >= this.#local.partitionCount) throw malformed('an invalid partition');
      this.#compared(peer, caughtUp, true);
    }
    if (!areOurs) {
      answer(REPAIR_PUSHED, REPAIR_BUSY);
      return;
    }
    let left = 1;
    let stored = 0;
    let rejected = 0;
    const one = (error: CodedError | undefined, counted: number): void => {
      if (error === undefined) stored += counted;
      else rejected += counted;
      if (--left > 0) return;
      this.stats.rowsTaken += stored;
      this.#settle(peer, settle, stored, rejected, answer);
    };
    for (const { rowKey, row, source } of rows) {
      left++;
      this.stats.rowBytesTaken += rowKey.length + (row?.length ?? 0);
      if (row === undefined) one(malformed('a row that is damaged'), 1);
      else this.#local.merge(peer, rowKey, row, source, (error) => one(error, 1));
    }
    one(undefined, 0);
  }

  #settle(
    peer: NodeId,
    settle: { readonly partition: number; readonly horizon: number; readonly token: number } | undefined,
    stored: number,
    rejected: number,
    answer: RepairReply,
  ): void {
    const reply = (settled: boolean): void =>
      answer(REPAIR_PUSHED, REPAIR_OK, (writer) => {
        writer.u16(stored);
        writer.u16(rejected);
        writer.u8(settled ? 1 : 0);
      });
    if (settle === undefined || rejected > 0) reply(false);
    else if (this.#local.token(settle.partition, peer) !== settle.token) reply(false);
    else this.#local.raiseHorizon(settle.partition, settle.horizon, (error) => reply(error === undefined));
  }
}

/** @param error undefined if the replica set changed during the scan */
function reject(answer: RepairReply, type: number, error: CodedError | undefined): void {
  const busy = error === undefined || error.code === 'overloaded' || error.code === 'deadline-exceeded';
  answer(type, busy ? REPAIR_BUSY : REPAIR_FAILED);
}
