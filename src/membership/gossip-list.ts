/**
 * The gossiped member list: the latest entry of every member, and the choice of which entries to send next.
 *
 * A message holds a fixed number of entries, so its size does not grow with the cluster. Status updates go
 * into the next few messages. The remaining space goes to the members heard from most recently, then to those
 * mentioned least recently.
 */

import { assert } from '../base/assert.ts';
import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import {
  GossipHeader,
  MemberIndex,
  readEntry,
  readGossipHeader,
  readMember,
  writeEntry,
  writeGossipHeader,
  writeMember,
} from './codec.ts';
import {
  CHANGED_COUNTER,
  CHANGED_NOTHING,
  CHANGED_STATUS,
  copyEntry,
  copyReportedState,
  GossipEntry,
  type GossipStatus,
  mergeEntry,
  type ReportedState,
  STATUS_ALIVE,
  STATUS_LEFT,
} from './entry.ts';

/** An update is sent this many times log2 of the cluster size (SWIM's lambda log n). */
const retransmitFactor = 3;

/** Callbacks for the changes that a received message causes. */
export interface GossipEvents {
  /** A message from `from` changed the entry of `member` (CHANGED bits). Never called for the local node. */
  entryChanged(member: number, changed: number, from: number): void;
  /** This node refuted a suspicion, or an entry with a later incarnation of itself. */
  refuted(): void;
}

/** Limits on the entries per message, besides the sender's own. */
export interface GossipLimits {
  /** The maximum when many updates are pending. */
  readonly entriesMax: number;
  /** The number otherwise; at most `entriesMax`. */
  readonly entriesUsual: number;
}

export class GossipList {
  readonly index: MemberIndex;
  readonly self: number;
  readonly entries: readonly GossipEntry[];
  readonly #limits: GossipLimits;
  readonly #sendsPerUpdate: number;
  /** Members with a pending update, each at most once, and the number of sends left for each. */
  readonly #updates: number[] = [];
  readonly #sendsLeft: Uint8Array;
  /** A circular list of the members in sending order, with `self` as the sentinel. */
  readonly #next: Uint16Array;
  readonly #previous: Uint16Array;
  /** The list hash that each peer last sent; 0 if unknown. */
  readonly #hashOf: Float64Array;
  /**
   * 1 for a peer whose own entry was older than the local copy. It has lost state and must be sent that copy.
   */
  readonly #hasLostState: Uint8Array;
  readonly #picked: Uint16Array;
  readonly #scratch: GossipEntry = new GossipEntry();
  readonly #header: GossipHeader = new GossipHeader();

  /** @param incarnation for this process start, from `bootNumberOfStart` */
  constructor(self: string, members: readonly string[], incarnation: number, limits: GossipLimits) {
    this.index = new MemberIndex(members);
    const number = this.index.numberOf(self);
    assert(number !== undefined, 'a node is one of its members');
    this.self = number;
    const size = this.index.ids.length;
    this.entries = this.index.ids.map(() => new GossipEntry());
    this.own.incarnation = incarnation;
    this.#limits = limits;
    this.#sendsPerUpdate = retransmitFactor * Math.ceil(Math.log2(size + 1));
    this.#sendsLeft = new Uint8Array(size);
    this.#next = Uint16Array.from(this.entries, (_, number) => (number + 1) % size);
    this.#previous = Uint16Array.from(this.entries, (_, number) => (number + size - 1) % size);
    this.#hashOf = new Float64Array(size);
    this.#hasLostState = new Uint8Array(size);
    this.#picked = new Uint16Array(limits.entriesMax);
    this.#spread(this.self);
  }

  /**
   * Returns a list for a new set of members, renumbered. The state of the remaining members, including this
   * node, is kept; that of removed members is dropped.
   *
   * @param members must include this node
   */
  withMembers(members: readonly string[]): GossipList {
    const list = new GossipList(this.index.ids[this.self]!, members, 0, this.#limits);
    const numberOf = (old: number): number | undefined => list.index.numberOf(this.index.ids[old]!);
    for (const [old, entry] of this.entries.entries()) {
      const number = numberOf(old);
      if (number === undefined) continue;
      copyEntry(list.entries[number]!, entry);
      list.#hashOf[number] = this.#hashOf[old]!;
      list.#hasLostState[number] = this.#hasLostState[old]!;
    }
    for (const old of this.#updates) {
      const number = numberOf(old);
      if (number === undefined) continue;
      list.#updates.push(number);
      list.#sendsLeft[number] = this.#sendsLeft[old]!;
    }
    // Keep the sending order. New members, which have no state yet, go last.
    for (let old = this.#previous[this.self]!; old !== this.self; old = this.#previous[old]!) {
      const number = numberOf(old);
      if (number !== undefined) list.#moveFirst(number);
    }
    return list;
  }

  get own(): GossipEntry {
    return this.entries[this.self]!;
  }

  /** Increments this node's counter and sets its reported state. Called each round and on every change. */
  advanceOwn(state: ReportedState): void {
    this.own.counter++;
    copyReportedState(this.own, state);
  }

  /** Marks this node as having left. */
  leave(): void {
    this.own.status = STATUS_LEFT;
    this.#spread(this.self);
  }

  /** Records this node's own verdict on a member, which must be worse than its current status. */
  accuse(member: number, status: GossipStatus): void {
    const entry = this.entries[member]!;
    assert(member !== this.self && status > entry.status, 'an accusation worsens the status');
    entry.status = status;
    this.#spread(member);
  }

  /**
   * Appends a message for `peer`: this node's entry, the peer's if it needs refuting, updates, then other
   * entries.
   */
  write(writer: ByteWriter, peer: number): void {
    const { index, entries } = this;
    const numbered = this.#hashOf[peer] === index.hash;
    writeGossipHeader(writer, index, numbered);
    writeEntry(writer, this.own);
    const count = this.#pick(peer);
    writer.u8(count);
    for (let i = 0; i < count; i++) {
      const member = this.#picked[i]!;
      writeMember(writer, index, numbered, member);
      writeEntry(writer, entries[member]!);
    }
  }

  /**
   * Reads and merges a message from `peer`.
   *
   * @throws CodedError `protocol` if it is malformed; entries before the error stay merged
   */
  read(reader: ByteReader, peer: number, events: GossipEvents): void {
    const { index } = this;
    const header = this.#header;
    const entry = this.#scratch;
    readGossipHeader(reader, index, header);
    this.#hashOf[peer] = header.hash;
    readEntry(reader, entry);
    this.#merge(peer, entry, peer, events);
    const known = this.entries[peer]!;
    const older = entry.incarnation < known.incarnation;
    const isBehind = entry.incarnation === known.incarnation && entry.counter < known.counter;
    this.#hasLostState[peer] = older || isBehind ? 1 : 0;
    // The remaining indexes cannot be resolved. The reply uses full ids, after which the sender does too.
    if (header.isForeign) return;
    for (let left = reader.u8(); left > 0; left--) {
      const member = readMember(reader, index, header.numbered);
      readEntry(reader, entry);
      if (member !== -1) this.#merge(member, entry, peer, events);
    }
  }

  /** Forgets the peer's list hash, which must be learned again on a new connection. */
  forgetListHash(peer: number): void {
    this.#hashOf[peer] = 0;
  }

  #merge(member: number, entry: GossipEntry, from: number, events: GossipEvents): void {
    if (member === this.self) {
      this.#refute(entry, events);
      return;
    }
    const changed = mergeEntry(this.entries[member]!, entry);
    if (changed === CHANGED_NOTHING) return;
    if ((changed & CHANGED_STATUS) !== 0) this.#spread(member);
    if ((changed & CHANGED_COUNTER) !== 0) this.#moveFirst(member);
    events.entryChanged(member, changed, from);
  }

  /** Handles a received entry about this node, and refutes it unless it is outdated or accurate. */
  #refute(received: GossipEntry, events: GossipEvents): void {
    const own = this.own;
    if (own.status === STATUS_LEFT && received.incarnation <= own.incarnation) return;
    const older = received.incarnation < own.incarnation;
    const agrees = received.status === STATUS_ALIVE && received.counter <= own.counter;
    if (older || (received.incarnation === own.incarnation && agrees)) return;
    // A greater incarnation comes from a start that this node forgot when it lost its disk.
    own.incarnation = received.incarnation + 1;
    own.counter = 0;
    this.#spread(this.self);
    events.refuted();
  }

  #spread(member: number): void {
    // The local entry is in every message anyway.
    if (member === this.self) return;
    if (this.#sendsLeft[member] === 0) this.#updates.push(member);
    this.#sendsLeft[member] = this.#sendsPerUpdate;
  }

  /** Chooses the entries for `peer`, stores them in `#picked`, and returns their count. */
  #pick(peer: number): number {
    let count = 0;
    // A peer must see its own suspected or newer entry in order to refute it.
    if (this.entries[peer]!.status !== STATUS_ALIVE || this.#hasLostState[peer] === 1)
      this.#picked[count++] = peer;
    count = this.#pickUpdates(peer, count);
    let member = this.#next[this.self]!;
    const last = this.#previous[this.self]!;
    while (count < this.#limits.entriesUsual && member !== this.self) {
      const following = member === last ? this.self : this.#next[member]!;
      if (member !== peer && !this.#isPicked(member, count)) {
        this.#picked[count++] = member;
        this.#moveLast(member);
      }
      member = following;
    }
    return count;
  }

  #pickUpdates(peer: number, before: number): number {
    const updates = this.#updates;
    let count = before;
    for (let tries = updates.length; tries > 0 && count < this.#limits.entriesMax; tries--) {
      const member = updates.shift()!;
      if (member !== peer) {
        this.#picked[count++] = member;
        this.#sendsLeft[member]!--;
      }
      if (this.#sendsLeft[member]! > 0) updates.push(member);
    }
    return count;
  }

  #isPicked(member: number, count: number): boolean {
    for (let i = 0; i < count; i++) if (this.#picked[i] === member) return true;
    return false;
  }

  #moveFirst(member: number): void {
    this.#unlink(member);
    this.#linkAfter(this.self, member);
  }

  #moveLast(member: number): void {
    this.#unlink(member);
    this.#linkAfter(this.#previous[this.self]!, member);
  }

  #unlink(member: number): void {
    const next = this.#next[member]!;
    const previous = this.#previous[member]!;
    this.#next[previous] = next;
    this.#previous[next] = previous;
  }

  #linkAfter(before: number, member: number): void {
    const next = this.#next[before]!;
    this.#next[before] = member;
    this.#previous[member] = before;
    this.#next[member] = next;
    this.#previous[next] = member;
  }
}
