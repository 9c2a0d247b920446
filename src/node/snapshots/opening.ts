/**
 * Opens a snapshot of the cluster at one instant. Every reachable node stops submitting write batches and starts a
 * local snapshot. When all have done so, they resume. If none resumed early, the local snapshots show the disks as they
 * all were at the moment when the last node stopped. Otherwise the attempt is repeated.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Random } from '../../ports/random.ts';
import type { StorageEntry } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import { type ConsensusRecord, compareRecords } from '../../replica/consensus-record.ts';
import { FlushMarks, isLaterFlush } from '../../replica/flush-marks.ts';
import { decodeSlotEntry } from '../../replica/record-entries.ts';
import { RECORD_RANGES } from '../../replica/record-snapshot.ts';
import { databaseOf } from '../../ring/databases.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { rowKeySlot, slotStart } from '../../rows/key.ts';
import { mergeRows } from '../../rows/merge.ts';
import type { Row } from '../../rows/row.ts';
import { decodePage, decodeView, type NodeView, SNAPSHOT_ID_BYTES } from './codec.ts';
import { HOLD_MS_MAX, ROUND_TRIP_MS_MAX } from './local-snapshots.ts';
import { Participants, type SnapshotSend } from './participants.ts';

const attemptsMax = 6;
const recordsPerPage = 4096;

export interface OpeningOptions {
  /** All members. */
  readonly nodes: readonly NodeId[];
  readonly send: SnapshotSend;
  readonly random: Pick<Random, 'u32'>;
}

export interface OpenedSnapshot {
  readonly participants: Participants;
  readonly views: ReadonlyMap<NodeId, NodeView>;
  /** Each partition's replicas in the latest epoch. They hold every write acknowledged in the one before. */
  readonly replicas: NodeView['replicas'];
  /** The median of the nodes' wall clocks, so that one wrong clock expires nothing. */
  readonly wall: number;
  readonly flushes: FlushMarks;
  /** Rows of consensus records, in key order. They may be committed and not yet applied anywhere. */
  readonly pendingRows: readonly StorageEntry[];
}

type OpenDone = (error: CodedError | undefined, opened: OpenedSnapshot | undefined) => void;

export function openSnapshot(options: OpeningOptions, done: OpenDone): void {
  attempt(options, new Map(), 1, done);
}

/** @param excluded nodes that failed during an earlier hold, and so made it too long for the others */
function attempt(
  options: OpeningOptions,
  excluded: ReadonlyMap<NodeId, string>,
  number: number,
  done: OpenDone,
): void {
  const { nodes, send, random } = options;
  const id: ByteString = String.fromCharCode(
    ...Array.from({ length: SNAPSHOT_ID_BYTES }, () => random.u32() & 0xff),
  );
  const participants = new Participants(id, nodes, send);
  for (const [node, reason] of excluded) participants.dropped.set(node, reason);
  // Connections are made, dead nodes found and the round trip measured, before any write is held back.
  participants.askAll({ type: 'ping' }, () => {
    participants.askAll({ type: 'open', holdMs: HOLD_MS_MAX }, () => {
      participants.askAll({ type: 'resume' }, (replies) => {
        const isConsistent = [...replies.values()].every((reply) => reply.length > 0);
        if (isConsistent && replies.size > 0) {
          const views = new Map([...replies].map(([node, reply]) => [node, decodeView(reply)]));
          describe(participants, views, done);
          return;
        }
        participants.close();
        if (replies.size > 0 && number < attemptsMax)
          attempt(options, participants.dropped, number + 1, done);
        else done(openingError(participants, replies.size), undefined);
      });
    });
  });
}

function openingError({ dropped }: Participants, answered: number): CodedError {
  const message =
    answered === 0
      ? `no node started a snapshot (${[...dropped].map(([node, reason]) => `${node}: ${reason}`).join('; ')})`
      : `the nodes did not all start a snapshot within ${HOLD_MS_MAX} ms plus one round trip, in ${attemptsMax} attempts; a node is overloaded, or its round trip exceeds ${ROUND_TRIP_MS_MAX} ms`;
  return new CodedError('unavailable', 'none', message);
}

function describe(participants: Participants, views: ReadonlyMap<NodeId, NodeView>, done: OpenDone): void {
  const all = [...views.values()];
  const { replicas } = all.reduce((latest, view) => (view.epoch > latest.epoch ? view : latest));
  const wall = all.map((view) => view.wall).sort((a, b) => a - b)[(all.length - 1) >> 1]!;
  const flushes = new FlushMarks();
  for (const view of all)
    for (const { timestamp, database } of view.flushes) flushes.raise(timestamp, database);
  const isReplica = (node: NodeId, slot: number): boolean =>
    replicas[Math.floor((slot * replicas.length) / SLOT_COUNT)]!.includes(node);
  // Each site has a log of its own, beside that of the whole cluster.
  const bySite = Map.groupBy(participants.remaining, (node) => views.get(node)!.site);
  bySite.delete('');
  const logs = [participants.remaining, ...bySite.values()];
  const rows: Map<ByteString, Row> = new Map();
  let left = logs.length;
  for (const [at, nodes] of logs.entries()) {
    readRecords(participants, nodes, RECORD_RANGES[Math.min(at, 1)]!, isReplica, (records) => {
      for (const { key, value } of rowsOf(records, flushes))
        rows.set(key, rows.has(key) ? mergeRows(key, rows.get(key)!, value) : value);
      if (--left > 0) return;
      const pendingRows = [...rows]
        .map(([key, value]) => ({ key, value }))
        .sort((a, b) => (a.key < b.key ? -1 : 1));
      done(undefined, { participants, views, replicas, wall, flushes, pendingRows });
    });
  }
}

/** Finds each slot's highest record, which contains every committed row that a write quorum may lack. */
function readRecords(
  participants: Participants,
  nodes: readonly NodeId[],
  prefix: ByteString,
  isReplica: (node: NodeId, slot: number) => boolean,
  done: (records: ReadonlyMap<number, ConsensusRecord>) => void,
): void {
  const records: Map<number, ConsensusRecord> = new Map();
  const to = slotStart(SLOT_COUNT);
  let left = nodes.length;
  const readFrom = (node: NodeId, from: ByteString): void => {
    const request = {
      type: 'read',
      prefix,
      from,
      to,
      limit: recordsPerPage,
    } as const;
    participants.ask([[node, request]], ([reply]) => {
      const page = reply === undefined ? undefined : decodePage(reply);
      for (const { key, value } of page?.entries ?? []) {
        const slot = rowKeySlot(key);
        if (!isReplica(node, slot)) continue;
        const record = decodeSlotEntry(value);
        if (record === undefined) participants.dropped.set(node, 'a consensus record fails its checksum');
        else if (isLater(record, records.get(slot))) records.set(slot, record);
      }
      if (page !== undefined && page.end !== to) readFrom(node, page.end);
      else if (--left === 0) done(records);
    });
  };
  for (const node of nodes) readFrom(node, slotStart(0));
}

/** Of two copies of one record, one may be truncated. Its rows are needed if the nodes that applied them fail. */
function isLater(record: ConsensusRecord, other: ConsensusRecord | undefined): boolean {
  return (compareRecords(record, other) || record.rows.length - other!.rows.length) > 0;
}

/** Returns the records' rows without those computed before a flush, as a new leader would recover them. */
function rowsOf(records: ReadonlyMap<number, ConsensusRecord>, flushes: FlushMarks): StorageEntry[] {
  const rows: StorageEntry[] = [];
  for (const [slot, record] of records) {
    const flushed = flushes.ofSlot(slot).filter((mark) => isLaterFlush(mark, record.flushes));
    for (const { rowKey: key, row: value } of record.rows)
      if (!flushed.some(({ database }) => database === databaseOf(key, 2))) rows.push({ key, value });
  }
  return rows;
}
