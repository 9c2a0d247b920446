/**
 * Opens a snapshot of the cluster at one instant. Every reachable node stops submitting write batches and starts a
 * local snapshot. When all have done so, they resume. If none resumed early, the local snapshots show the disks as they
 * all were at the moment when the last node stopped. Otherwise the attempt is repeated.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Random } from '../../../ports/random.ts';
import type { StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { FlushMarks } from '../../../replica/flush-marks.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { slotStart } from '../../../rows/key.ts';
import { decodePage, decodeView, type NodeView, SNAPSHOT_ID_BYTES } from './codec.ts';
import { HOLD_MS_MAX, ROUND_TRIP_MS_MAX } from './local-snapshots.ts';
import { HighestTails, LOG_TAILS_PREFIX } from './log-tails.ts';
import { Participants, type SnapshotSend } from './participants.ts';

const attemptsMax = 6;
const rowsPerPage = 4096;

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
  /** Rows of log entries, in key order. They may be committed and not yet applied anywhere. */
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
          describe(participants, views, (opened) => {
            if (opened !== undefined) {
              done(undefined, opened);
              return;
            }
            participants.close();
            if (number < attemptsMax) attempt(options, participants.dropped, number + 1, done);
            else done(errorFlushInDoubt, undefined);
          });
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

const errorFlushInDoubt = new CodedError(
  'unavailable',
  'none',
  `a transaction with a flush was not committed during ${attemptsMax} attempts to start a snapshot; try again`,
);

/**
 * @param done gets undefined if a log has a transaction with a flush that no node knows to be committed. With its rows alone, the
 *   snapshot would hold half of it. With its mark too, it would lack the whole database, although the entry may never commit.
 */
function describe(
  participants: Participants,
  views: ReadonlyMap<NodeId, NodeView>,
  done: (opened: OpenedSnapshot | undefined) => void,
): void {
  const all = [...views.values()];
  const { replicas } = all.reduce((latest, view) => (view.epoch > latest.epoch ? view : latest));
  const wall = all.map((view) => view.wall).sort((a, b) => a - b)[(all.length - 1) >> 1]!;
  const flushes = FlushMarks.from(all.flatMap((view) => view.flushes));
  const tails = new HighestTails();
  const to = slotStart(SLOT_COUNT);
  const nodes = participants.remaining;
  let left = nodes.length;
  const readFrom = (node: NodeId, from: ByteString): void =>
    participants.ask(
      [[node, { type: 'read', prefix: LOG_TAILS_PREFIX, from, to, limit: rowsPerPage }]],
      ([reply]) => {
        const page = reply === undefined ? undefined : decodePage(reply);
        read.get(node)!.push(...(page?.entries ?? []));
        if (page !== undefined && page.end !== to) return readFrom(node, page.end);
        // Use a node's log tails only if all their pages have arrived. A transaction's rows may span two pages, and the
        // snapshot would otherwise contain only some of them.
        if (page !== undefined) for (const { value } of read.get(node)!) tails.add(value);
        if (--left > 0) return;
        if (tails.hasFlushBeyond(flushes)) done(undefined);
        else done({ participants, views, replicas, wall, flushes, pendingRows: tails.rows });
      },
    );
  const read = new Map(nodes.map((node): [NodeId, StorageEntry[]] => [node, []]));
  for (const node of nodes) readFrom(node, slotStart(0));
}
