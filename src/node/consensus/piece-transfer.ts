/**
 * Sends the rows of a large record to its acceptors ahead of ACCEPT, one piece per round trip, so that no node copies or
 * stores many megabytes in one event-loop iteration. See "Large records" in docs/internals/consensus.md.
 *
 * The transfer decides nothing. An acceptor that misses a piece gets the whole record with its ACCEPT.
 */

import type { CodedError } from '../../base/errors.ts';
import type { Steps } from '../../base/steps.ts';
import type { NodeId } from '../../ports/transport.ts';
import { RECEIPTS_PROTOCOL } from '../../replica/consensus-record.ts';
import type { Piece } from '../../replica/record-pieces.ts';
import { piecesOf, type RecordRow } from '../../replica/record-rows.ts';
import type { StoredWaiter } from '../../replica/write-batch.ts';
import { markLane } from '../../wire/messages.ts';
import type { NodeContext } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import { type PiecesName, writePiece } from './codec.ts';
import type { Leadership } from './leadership.ts';

export interface SentPieces extends PiecesName {
  /** The acceptors that have stored all of them. */
  readonly holders: readonly NodeId[];
}

/**
 * @param rows the last rows of the leadership's next record
 * @param deadline returns the batch's current one
 */
export function* sendPieces(
  context: NodeContext,
  leadership: Leadership,
  rows: readonly RecordRow[],
  deadline: () => number,
): Steps<SentPieces> {
  const { slot, ballot } = leadership;
  const transfer = { slot, ballot, number: ++leadership.transferCount };
  let holders = context.plans.of(slot).targets;
  let offset = 0;
  for (const pieceRows of piecesOf(rows, context.records.pieceBytes)) {
    const piece = { transfer, offset, rows: pieceRows };
    offset += pieceRows.length;
    yield (resume) => {
      const done = (stored: readonly NodeId[]): void => {
        holders = stored;
        resume();
      };
      new PieceRequest(context, deadline(), done).start(piece, holders);
    };
  }
  return { number: transfer.number, rowCount: rows.length, holders };
}

/** Waits until each acceptor has stored one piece, or has failed. */
class PieceRequest extends InFlightRequest implements StoredWaiter {
  readonly #context: NodeContext;
  readonly #done: (holders: readonly NodeId[]) => void;
  readonly #waiting: Set<NodeId> = new Set();
  readonly #holders: NodeId[] = [];

  constructor(context: NodeContext, deadline: number, done: (holders: readonly NodeId[]) => void) {
    super(deadline);
    this.#context = context;
    this.#done = done;
  }

  start(piece: Piece, acceptors: readonly NodeId[]): void {
    const { inFlight, links, records, self, now } = this.#context;
    inFlight.add(this);
    for (const id of acceptors) {
      const link = links.get(id);
      const writer = link?.live && link.version >= RECEIPTS_PROTOCOL ? links.writer(link) : undefined;
      if (writer !== undefined) writePiece(markLane(writer, this.#context), this.id, piece);
      if (writer !== undefined || id === self) this.#waiting.add(id);
    }
    if (this.#waiting.has(self)) records.pieces.add(piece, now(), this);
    else if (this.#waiting.size === 0) this.#end();
  }

  #onReply(id: NodeId, isStored: boolean): void {
    if (!this.#waiting.delete(id)) return;
    if (isStored) this.#holders.push(id);
    if (this.#waiting.size === 0) this.#end();
  }

  #end(): void {
    this.#context.inFlight.remove(this);
    this.#done(this.#holders);
  }

  stored(error: CodedError | undefined): void {
    this.#onReply(this.#context.self, error === undefined);
  }

  override storedBy(peer: NodeId): void {
    this.#onReply(peer, true);
  }

  override refusedBy(peer: NodeId): void {
    this.#onReply(peer, false);
  }

  override peerLost(peer: NodeId): void {
    this.#onReply(peer, false);
  }

  override framesLost(peer: NodeId): void {
    this.#onReply(peer, false);
  }

  override peerRestarted(peer: NodeId): void {
    this.#onReply(peer, false);
  }

  override expire(): void {
    for (const id of [...this.#waiting]) this.#onReply(id, false);
  }
}
