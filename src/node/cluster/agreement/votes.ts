/**
 * This node's Paxos acceptor (`src/paxos/acceptor.ts`) for the current position, its metadata record, and its memory.
 *
 * The record is fsynced before each answer. A process still cannot trust it, because the disk may be an image from before an earlier
 * process voted. So each process draws a random *run* number, and its answers count for less (`src/paxos/quorum.ts`) until a chosen
 * decree contains that number. All later positions came into being after this process had started, so no earlier one has voted in them.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import { CodedError } from '../../../base/errors.ts';
import {
  ACCEPTOR_NEW,
  Acceptor,
  type AcceptorAnswer,
  type AcceptorState,
  decodeAcceptor,
  encodeAcceptor,
} from '../../../paxos/acceptor.ts';
import type { Ballot } from '../../../paxos/ballot.ts';
import type { Memory } from '../../../paxos/quorum.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage } from '../../../ports/storage.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import type { AgreementContext } from './dependencies.ts';
import { comparePositions, type Position } from './position.ts';

export const votesKey: ByteString = `${META_PREFIX}votes`;

/** Returns a random number of 48 bits other than 0. */
export function drawNonce(random: Random): number {
  return (random.u32() & 0xffff) * 0x1_0000_0000 + random.u32() || 1;
}

export class Votes {
  readonly #context: AgreementContext;
  readonly #random: Random;
  /** The latest position at which this node has answered. */
  #position: Position = { epoch: 0, revision: 0 };
  #acceptor: Acceptor = new Acceptor(ACCEPTOR_NEW);
  memory: Memory = 'restarted';
  /** The number that a decree must contain to make `memory` intact. */
  run: number;

  constructor(context: AgreementContext, random: Random) {
    this.#context = context;
    this.#random = random;
    this.run = drawNonce(random);
  }

  /** @throws CodedError for a storage error other than damage */
  load(storage: Storage): void {
    const stored = readMetadata(storage, votesKey);
    if (stored === undefined) return;
    const record = decodeVotes(stored, this.#context.topology.epoch);
    if (record === undefined) {
      const meaning =
        "the stored votes of this node are damaged: changes need the other members' votes for a moment";
      this.#context.log.write('alarm', 'votes-damaged', { meaning });
    } else {
      this.#position = record.position;
      this.#acceptor = new Acceptor(record.state);
    }
    if (record?.isLost !== false) this.memory = 'lost';
  }

  /** Records that the disk has lost more than its last writes. That is durable with this iteration's write batch. */
  markLost(): void {
    this.memory = 'lost';
    this.run = drawNonce(this.#random);
    this.#store(() => {});
  }

  /** Like `markLost`, for a node whose state is damaged, and which may therefore have to vote at earlier positions again. */
  forget(): void {
    this.#position = { epoch: 0, revision: 0 };
    this.#acceptor = new Acceptor(ACCEPTOR_NEW);
    this.markLost();
  }

  /** Call it once this node is at the position after a decree that contains `run`. */
  confirm(): void {
    const wasLost = this.memory === 'lost';
    this.memory = 'intact';
    if (wasLost) this.#store(() => {});
  }

  /** Returns the highest ballot that this node has promised at a position, if any. */
  promisedAt(position: Position): Ballot | undefined {
    return comparePositions(position, this.#position) === 0 ? this.#acceptor.state.promised : undefined;
  }

  /** Returns the value that this node has accepted at a position, if any. */
  votedAt(position: Position): Uint8Array | undefined {
    return comparePositions(position, this.#position) === 0 ? this.#acceptor.state.vote?.value : undefined;
  }

  /**
   * Handles PREPARE, or ACCEPT if there is a value. Calls `done` once the answer may be sent, or never if its state cannot be stored.
   */
  answer(
    position: Position,
    ballot: Ballot,
    value: Uint8Array | undefined,
    done: (answer: AcceptorAnswer) => void,
  ): void {
    const order = comparePositions(position, this.#position);
    // The node is behind its own votes, because its topology was damaged. An answer would overwrite those votes.
    if (order < 0) return;
    if (order > 0) {
      this.#position = position;
      this.#acceptor = new Acceptor(ACCEPTOR_NEW);
    }
    const acceptor = this.#acceptor;
    const { answer, state, mustStore } =
      value === undefined ? acceptor.prepare(ballot) : acceptor.accept(ballot, value);
    if (!mustStore) {
      done(answer);
      return;
    }
    this.#store((error) => {
      if (error !== undefined || acceptor !== this.#acceptor) return;
      acceptor.stored(state);
      done(answer);
    });
  }

  #store(stored: (error: CodedError | undefined) => void): void {
    const record = { position: this.#position, isLost: this.memory === 'lost', state: this.#acceptor.state };
    this.#context.replica.writeMetadata(votesKey, encodeVotes(record), { stored }, true);
  }
}

interface VotesRecord {
  readonly position: Position;
  readonly isLost: boolean;
  readonly state: AcceptorState;
}

const votesFormat = 1;
const lostForGood = 0xffff_ffff;

/**
 * u8 format · u32 the epoch plus one · u32 `lostAt` · blob acceptor · u32 revision, which the records of release 0.5.0 lack.
 *
 * `lostAt` is 0 or `lostForGood`. A record of release 0.5.0 may have an epoch there; its node regains its vote two epochs later.
 */
function encodeVotes({ position, isLost, state }: VotesRecord): Uint8Array {
  const writer = new ByteWriter(256 + (state.vote?.value.length ?? 0));
  writer.u8(votesFormat);
  writer.u32(position.epoch + 1);
  writer.u32(isLost ? lostForGood : 0);
  writer.blob(encodeAcceptor(state));
  writer.u32(position.revision);
  return withChecksum(writer.view());
}

/** Returns undefined if the record is damaged. */
function decodeVotes(record: Uint8Array, currentEpoch: number): VotesRecord | undefined {
  const body = verifiedBody(record);
  if (body?.[0] !== votesFormat) return undefined;
  try {
    const reader = new ByteReader(body, 1);
    const epoch = reader.u32() - 1;
    const lostAt = reader.u32();
    const state = decodeAcceptor(reader.blob());
    const revision = reader.remaining === 0 ? 0 : reader.u32();
    return { position: { epoch, revision }, isLost: lostAt !== 0 && currentEpoch <= lostAt + 1, state };
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}
