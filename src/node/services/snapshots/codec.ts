/**
 * The requests that a snapshot's reader sends to a node, and their replies. They travel as opaque bytes, in
 * DURE.SNAPSHOT or in a peer message. Each starts with the format version, its type and the snapshot's id.
 *
 * | Request | Effect | Reply |
 * |---|---|---|
 * | `ping` | starts to time the reader's round trip | empty |
 * | `open` | starts the snapshot, and holds back write batches for at most `holdMs` plus that round trip | empty |
 * | `resume` | lets write batches continue | `NodeView`, or empty if the hold had ended early |
 * | `read` | | a page of rows, hinted rows or rows of log entries |
 * | `digest` | | the digest of a page of rows; empty if it has more than `limit` |
 * | `renew` | extends the lease | empty |
 * | `close` | ends the snapshot | empty |
 */

import { ByteReader, type ByteString, ByteWriter, readU32 } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type FlushMark, readFlushMarks, writeFlushMarks } from '../../../replica/flush-marks.ts';
import type { FeedPosition } from '../../../rows/feed-position.ts';
import { ROW_HEADER_BYTES } from '../../../rows/row.ts';
import type { NodeFill } from '../../api/snapshot.ts';

const formatVersion = 1;
export const SNAPSHOT_ID_BYTES = 8;
const types = ['ping', 'open', 'resume', 'read', 'digest', 'renew', 'close'] as const;

export interface RangeRequest {
  readonly type: 'read' | 'digest';
  /** The storage prefix of the range: empty for rows. Keys in requests and replies omit it. */
  readonly prefix: ByteString;
  readonly from: ByteString;
  readonly to: ByteString;
  readonly limit: number;
}

export type SnapshotRequest =
  | { readonly type: 'ping' | 'resume' | 'renew' | 'close' }
  | { readonly type: 'open'; readonly holdMs: number }
  | RangeRequest;

export function encodeRequest(id: ByteString, request: SnapshotRequest): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u8(formatVersion);
  writer.u8(types.indexOf(request.type));
  writer.text(id);
  if (request.type === 'open') writer.u16(request.holdMs);
  else if (request.type === 'read' || request.type === 'digest') {
    for (const text of [request.prefix, request.from, request.to]) writer.text(text);
    writer.u16(request.limit);
  }
  return writer.take();
}

export function isOpenRequest(bytes: Uint8Array): boolean {
  return types[bytes[1]!] === 'open';
}

/** @throws CodedError if the request is malformed */
export function decodeRequest(bytes: Uint8Array): {
  readonly id: ByteString;
  readonly request: SnapshotRequest;
} {
  const reader = new ByteReader(bytes);
  const type = reader.u8() === formatVersion ? types[reader.u8()] : undefined;
  const id = type === undefined ? '' : reader.text();
  if (type === undefined || id.length !== SNAPSHOT_ID_BYTES)
    throw new CodedError(
      'invalid',
      'none',
      "not a snapshot request of this release; use the nodes' own dure",
    );
  if (type === 'open') return { id, request: { type, holdMs: reader.u16() } };
  if (type !== 'read' && type !== 'digest') return { id, request: { type } };
  const request = {
    type,
    prefix: reader.text(),
    from: reader.text(),
    to: reader.text(),
    limit: reader.u16(),
  };
  return { id, request };
}

/** A node's state when its snapshot began. */
export interface NodeView {
  readonly wall: number;
  readonly epoch: number;
  /** Its site; empty in a cluster without sites. */
  readonly site: string;
  /** For each partition, the replicas that serve reads. */
  readonly replicas: readonly (readonly NodeId[])[];
  /** For each partition, whether this node may serve reads: it is not starting or rebuilding. */
  readonly isReady: readonly boolean[];
  readonly flushes: readonly FlushMark[];
  /** The members for which this node may hold hinted rows. */
  readonly hintTargets: readonly NodeId[];
  readonly fill: NodeFill;
  /** True if it shows a collection that is being loaded with its previous value. */
  readonly hasLoads: boolean;
  /** It may have deleted the rows of the change feed up to here. */
  readonly feedFloor: FeedPosition;
}

export function encodeView({
  wall,
  epoch,
  site,
  replicas,
  isReady,
  flushes,
  hintTargets,
  fill,
  hasLoads,
  feedFloor,
}: NodeView): Uint8Array {
  const writer = new ByteWriter(16 * 1024);
  const writeIds = (ids: readonly NodeId[]): void => {
    writer.u16(ids.length);
    for (const id of ids) writer.text(id);
  };
  writer.u48(Math.floor(wall));
  writer.u48(epoch);
  writeFlushMarks(writer, flushes);
  writeIds(hintTargets);
  writer.u16(replicas.length);
  for (const [partition, ids] of replicas.entries()) {
    writer.u8(isReady[partition] ? 1 : 0);
    writeIds(ids);
  }
  writer.text(site);
  writer.u48(Math.min(fill.bytesMax, 2 ** 48 - 1));
  writer.u48(fill.usedBytes);
  writer.u8(Number(hasLoads));
  writer.u48(feedFloor.time);
  writer.f64(feedFloor.sequence);
  return writer.take();
}

export function decodeView(bytes: Uint8Array): NodeView {
  const reader = new ByteReader(bytes);
  const readIds = (): NodeId[] => Array.from({ length: reader.u16() }, () => reader.text());
  const wall = reader.u48();
  const epoch = reader.u48();
  const flushes = readFlushMarks(reader);
  const hintTargets = readIds();
  const replicas: NodeId[][] = [];
  const isReady: boolean[] = [];
  for (let left = reader.u16(); left > 0; left--) {
    isReady.push(reader.u8() === 1);
    replicas.push(readIds());
  }
  const site = reader.text();
  const fill = { bytesMax: reader.u48(), usedBytes: reader.u48() };
  const hasLoads = reader.u8() === 1;
  const feedFloor = { time: reader.u48(), sequence: reader.f64() };
  return { wall, epoch, site, replicas, isReady, flushes, hintTargets, fill, hasLoads, feedFloor };
}

/** Consecutive entries. The range is covered up to `end`, exclusive. */
export interface Page {
  readonly entries: readonly StorageEntry[];
  readonly end: ByteString;
}

export function encodePage({ entries, end }: Page, prefixLength: number): Uint8Array {
  let bytes = end.length + 2;
  for (const { key, value } of entries) bytes += key.length + value.length + 6;
  const writer = new ByteWriter(bytes);
  writer.text(end.slice(prefixLength));
  for (const { key, value } of entries) {
    writer.text(key.slice(prefixLength));
    writer.blob(value);
  }
  return writer.view();
}

/** The values are views of `bytes`. */
export function decodePage(bytes: Uint8Array): Page {
  const reader = new ByteReader(bytes);
  const end = reader.text();
  const entries: StorageEntry[] = [];
  while (reader.remaining > 0) entries.push({ key: reader.text(), value: reader.blob() });
  return { entries, end };
}

/** Returns a 64-bit digest of rows. A row's header suffices: it has the timestamp and a checksum of key and value. */
export function digestOf(entries: readonly StorageEntry[]): Uint8Array {
  let high = entries.length;
  let low = 1;
  for (const { value } of entries) {
    for (let at = 0; at + 4 <= Math.min(value.length, ROW_HEADER_BYTES); at += 4) {
      const word = readU32(value, at);
      high = Math.imul(high ^ word, 0x9e37_79b1);
      high ^= high >>> 15;
      low = Math.imul(low + word, 0x85eb_ca77);
      low ^= low >>> 13;
    }
  }
  const writer = new ByteWriter(8);
  writer.u32(high >>> 0);
  writer.u32(low >>> 0);
  return writer.view();
}
