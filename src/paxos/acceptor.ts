/**
 * The acceptor of single-decree Paxos (Lamport, "Paxos Made Simple", 2001, section 2.2). Its promise and its
 * vote must survive crashes.
 *
 * On `prepare`, it promises never to vote for a lower ballot, and reports its highest vote. On `accept`, it
 * votes unless it has promised a higher ballot. A reply must not be sent before the state is durable
 * (`mustStore`): a crash could otherwise break the promise, and two values could be chosen.
 *
 * An acceptor that may have lost its state must say so with each answer; see `quorum.ts`.
 */

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import { verifiedBody, withChecksum } from '../base/checksummed-record.ts';
import { CodedError } from '../base/errors.ts';
import { type Ballot, isBelow, readBallot, writeBallot } from './ballot.ts';

/** An accepted proposal. */
export interface Vote {
  readonly ballot: Ballot;
  readonly value: Uint8Array;
}

/** The acceptor's durable state. Immutable, including the bytes of the vote. */
export interface AcceptorState {
  /** The acceptor votes for no ballot below this one. */
  readonly promised: Ballot | undefined;
  /** The accepted proposal with the highest ballot. */
  readonly vote: Vote | undefined;
}

export type AcceptorAnswer =
  /** Phase 1b: `ballot` is promised. `vote` is the acceptor's last vote, if any. */
  | { readonly kind: 'promised'; readonly ballot: Ballot; readonly vote: Vote | undefined }
  /** Phase 2b: the proposal of `ballot` is accepted. */
  | { readonly kind: 'accepted'; readonly ballot: Ballot }
  /** The acceptor has promised a higher ballot, `promised`. */
  | { readonly kind: 'refused'; readonly ballot: Ballot; readonly promised: Ballot };

export interface AcceptorReply {
  readonly answer: AcceptorAnswer;
  /** The acceptor's new state. */
  readonly state: AcceptorState;
  /** If true, send the answer only once `state` or a later one is durable, and then call `stored(state)`. */
  readonly mustStore: boolean;
}

export const ACCEPTOR_NEW: AcceptorState = { promised: undefined, vote: undefined };

/** The size limit of a proposed value. */
export const VALUE_BYTES_MAX: number = 2 ** 23;

const format = 1;

export class Acceptor {
  #state: AcceptorState;
  #durable: AcceptorState;

  /** @param durable the stored state, or `ACCEPTOR_NEW` for an instance that is new to this node */
  constructor(durable: AcceptorState) {
    this.#state = durable;
    this.#durable = durable;
  }

  get state(): AcceptorState {
    return this.#state;
  }

  /** Handles phase 1a: promises `ballot` unless a higher one is promised. */
  prepare(ballot: Ballot): AcceptorReply {
    const { promised, vote } = this.#state;
    if (isBelow(ballot, promised)) return this.#refused(ballot, promised!);
    this.#update(ballot, vote);
    return { answer: { kind: 'promised', ballot, vote }, state: this.#state, mustStore: this.#mustStore };
  }

  /**
   * Handles phase 2a: accepts the proposal unless a higher ballot is promised. Retains `value` without
   * copying it.
   */
  accept(ballot: Ballot, value: Uint8Array): AcceptorReply {
    const { promised } = this.#state;
    if (isBelow(ballot, promised)) return this.#refused(ballot, promised!);
    this.#update(ballot, { ballot, value });
    return { answer: { kind: 'accepted', ballot }, state: this.#state, mustStore: this.#mustStore };
  }

  /** Records that a state returned with `mustStore`, and every earlier one, is durable. */
  stored(state: AcceptorState): void {
    this.#durable = state;
  }

  /**
   * Compares with the durable state, not the previous one: the reply to a duplicate request must also wait
   * for a write in progress.
   */
  get #mustStore(): boolean {
    return this.#state !== this.#durable;
  }

  #update(ballot: Ballot, vote: Vote | undefined): void {
    const { promised, vote: before } = this.#state;
    const isKnown = promised !== undefined && !isBelow(promised, ballot);
    // A ballot has one value, so a vote for the same ballot is the same vote.
    const isSameVote =
      vote === before || (isKnown && before !== undefined && !isBelow(before.ballot, ballot));
    if (isKnown && isSameVote) return;
    this.#state = { promised: isKnown ? promised : ballot, vote };
  }

  /** A refusal promises nothing, so it may be sent immediately. */
  #refused(ballot: Ballot, promised: Ballot): AcceptorReply {
    return { answer: { kind: 'refused', ballot, promised }, state: this.#state, mustStore: false };
  }
}

/** Encodes the state for storage, with a checksum. */
export function encodeAcceptor(state: AcceptorState): Uint8Array {
  const writer = new ByteWriter(128 + (state.vote?.value.length ?? 0));
  writer.u8(format);
  writer.u8((state.promised ? 1 : 0) | (state.vote ? 2 : 0));
  if (state.promised) writeBallot(writer, state.promised);
  if (state.vote) {
    writeBallot(writer, state.vote.ballot);
    writer.blob(state.vote.value);
  }
  return withChecksum(writer.view());
}

/**
 * Decodes a stored state. Corrupt bytes are an error, never an empty state, because an acceptor that has lost
 * its state must say so.
 * @throws CodedError `corrupt`
 */
export function decodeAcceptor(bytes: Uint8Array): AcceptorState {
  const body = verifiedBody(bytes);
  if (body === undefined || body[0] !== format) throw corrupt();
  try {
    const reader = new ByteReader(body, 1);
    const flags = reader.u8();
    if (flags > 3) throw corrupt();
    const promised = flags & 1 ? readBallot(reader) : undefined;
    const vote = flags & 2 ? { ballot: readBallot(reader), value: reader.blob().slice() } : undefined;
    if (reader.remaining > 0 || (vote?.value.length ?? 0) > VALUE_BYTES_MAX) throw corrupt();
    return { promised, vote };
  } catch (error) {
    throw error instanceof CodedError ? corrupt() : error;
  }
}

function corrupt(): CodedError {
  return new CodedError('corrupt', 'none', 'this node has a corrupt Paxos state');
}
