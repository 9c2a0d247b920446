/**
 * Finds out why a group's leader changed. It only informs the operator: no decision of the log depends on it.
 *
 * The winner of an election often cannot see the cause. Only the old leader knows why it handed over or stepped down, and the
 * member that found it silent may have asked another to campaign. So a replica notes what it learns about each member, and
 * adds an optional byte to two messages of the log. In `campaign`, the byte says why the owner of the ballot is replaced. In
 * `status`, it says why the sender does not lead.
 */

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { type Ballot, type Entry, type Member, type Message, ownerOf } from '../../../log/messages.ts';
import { type LeaderChangeReason, numberOfReason, reasonOfNumber } from '../../api/leader-changes.ts';

export interface Predecessor {
  /** The previous leader, or undefined in a group's first election. */
  readonly member: Member | undefined;
  readonly reason: LeaderChangeReason;
}

export class Succession {
  readonly #self: Member;
  /** For each member, the latest known reason why it would no longer lead. A message from a current leader clears them all. */
  readonly #causes: Map<Member, LeaderChangeReason> = new Map();
  /**
   * The leader that this member replaces, from its election until it serves. If it must win again first, the first record stays.
   */
  #predecessor: Predecessor | undefined = undefined;

  constructor(self: Member) {
    this.#self = self;
    this.#causes.set(self, 'restarted');
  }

  note(member: Member, cause: LeaderChangeReason): void {
    this.#causes.set(member, cause);
  }

  forget(member: Member): void {
    this.#causes.delete(member);
  }

  /** Call it for each message of a current leader. */
  leaderHeard(): void {
    if (this.#causes.size > 0) this.#causes.clear();
    this.#predecessor = undefined;
  }

  /** Call it when this member wins an election. @param last the ballot of the last entry before the winner's first */
  won(last: Ballot, isLive: (member: Member) => boolean): void {
    const member = ownerOf(last);
    const isPresent = member === this.#self || isLive(member);
    const reason = this.#causes.get(member) ?? (isPresent ? 'unknown' : 'down');
    this.#predecessor ??= last === 0 ? { member: undefined, reason: 'first' } : { member, reason };
    this.#causes.clear();
  }

  /** Call it when the winner begins to serve. */
  takePredecessor(): Predecessor {
    const predecessor = this.#predecessor ?? { member: undefined, reason: 'unknown' };
    this.#predecessor = undefined;
    return predecessor;
  }

  /** Appends the cause to a message, if one is known. Call it after writing the message's own fields. */
  writeCause(writer: ByteWriter, message: Message<Entry>): void {
    const member = subjectOf(message, this.#self);
    const cause = member === undefined ? undefined : this.#causes.get(member);
    if (cause !== undefined) writer.u8(numberOfReason(cause));
  }

  readCause(reader: ByteReader, message: Message<Entry>, from: Member): void {
    const member = subjectOf(message, from);
    if (member !== undefined && reader.remaining > 0) this.note(member, reasonOfNumber(reader.u8()));
  }
}

/** Returns the member about which a message may give a cause. */
function subjectOf(message: Message<Entry>, sender: Member): Member | undefined {
  if (message.type === 'campaign') return ownerOf(message.ballot);
  if (message.type !== 'status') return undefined;
  return message.hasLeader && ownerOf(message.promised) === sender ? undefined : sender;
}
