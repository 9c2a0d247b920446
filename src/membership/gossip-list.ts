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
  GossipHead,
  MemberBook,
  readEntry,
  readGossipHead,
  readMember,
  writeEntry,
  writeGossipHead,
  writeMember,
} from './codec.ts';
import type { Facts } from './entry.ts';
import {
  CHANGED_COUNTER,
  CHANGED_NOTHING,
  CHANGED_STATUS,
  copyEntry,
  Entry,
  mergeEntry,
  STATUS_ALIVE,
  STATUS_LEFT,
  type Status,
} from './entry.ts';

/** An update is sent this many times log2 of the cluster size (SWIM's lambda log n). */
const newsShare = 3;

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
  readonly book: MemberBook;
  readonly self: number;
  readonly entries: readonly Entry[];
  readonly #limits: GossipLimits;
  readonly #newsSends: number;
  /** Members with a pending update, each at most once, and the number of sends left for each. */
  readonly #news: number[] = [];
  readonly #newsLeft: Uint8Array;
  /** A circular list of the members in sending order, with `self` as the sentinel. */
  readonly #next: Uint16Array;
  readonly #previous: Uint16Array;
  /** The list hash that each peer last sent; 0 if unknown. */
  readonly #hashOf: Float64Array;
  /**
   * 1 for a peer whose own entry was older than the local copy. It has lost state and must be sent that copy.
   */
  readonly #forgetful: Uint8Array;
  readonly #picked: Uint16Array;
  readonly #scratch: Entry = new Entry();
  readonly #head: GossipHead = new GossipHead();

  /** @param incarnation for this process start, from `bootNumberOfStart` */
  constructor(self: string, members: readonly string[], incarnation: number, limits: GossipLimits) {
    this.book = new MemberBook(members);
    const number = this.book.numberOf(self);
    assert(number !== undefined, 'a node is one of its members');
    this.self = number;
    const size = this.book.ids.length;
    this.entries = this.book.ids.map(() => new Entry());
    this.own.incarnation = incarnation;
    this.#limits = limits;
    this.#newsSends = newsShare * Math.ceil(Math.log2(size + 1));
    this.#newsLeft = new Uint8Array(size);
    this.#next = Uint16Array.from(this.entries, (_, place) => (place + 1) % size);
    this.#previous = Uint16Array.from(this.entries, (_, place) => (place + size - 1) % size);
    this.#hashOf = new Float64Array(size);
    this.#forgetful = new Uint8Array(size);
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
    const made = new GossipList(this.book.ids[this.self]!, members, 0, this.#limits);
    const placeOf = (old: number): number | undefined => made.book.numberOf(this.book.ids[old]!);
    for (const [old, entry] of this.entries.entries()) {
      const place = placeOf(old);
      if (place === undefined) continue;
      copyEntry(made.entries[place]!, entry);
      made.#hashOf[place] = this.#hashOf[old]!;
      made.#forgetful[place] = this.#forgetful[old]!;
    }
    for (const old of this.#news) {
      const place = placeOf(old);
      if (place === undefined) continue;
      made.#news.push(place);
      made.#newsLeft[place] = this.#newsLeft[old]!;
    }
    // Keep the sending order. New members, which have no state yet, go last.
    for (let old = this.#previous[this.self]!; old !== this.self; old = this.#previous[old]!) {
      const place = placeOf(old);
      if (place !== undefined) made.#moveFirst(place);
    }
    return made;
  }

  get own(): Entry {
    return this.entries[this.self]!;
  }

  /** Increments this node's counter and sets its reported state. Called each round and on every change. */
  raiseOwn(facts: Facts): void {
    const own = this.own;
    own.counter++;
    own.epoch = facts.epoch;
    own.settledEpoch = facts.settledEpoch;
    own.rebuildingSince = facts.rebuildingSince;
    own.hintsClosedUpTo = facts.hintsClosedUpTo;
  }

  /** Marks this node as having left. */
  leave(): void {
    this.own.status = STATUS_LEFT;
    this.#spread(this.self);
  }

  /** Records this node's own verdict on a member, which must be worse than its current status. */
  accuse(member: number, status: Status): void {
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
    const { book, entries } = this;
    const numbered = this.#hashOf[peer] === book.hash;
    writeGossipHead(writer, book, numbered);
    writeEntry(writer, this.own);
    const count = this.#pick(peer);
    writer.u8(count);
    for (let i = 0; i < count; i++) {
      const member = this.#picked[i]!;
      writeMember(writer, book, numbered, member);
      writeEntry(writer, entries[member]!);
    }
  }

  /**
   * Reads and merges a message from `peer`.
   *
   * @throws CodedError `protocol` if it is malformed; entries before the error stay merged
   */
  read(reader: ByteReader, peer: number, events: GossipEvents): void {
    const { book } = this;
    const head = this.#head;
    const entry = this.#scratch;
    readGossipHead(reader, book, head);
    this.#hashOf[peer] = head.hash;
    readEntry(reader, entry);
    this.#merge(peer, entry, peer, events);
    const known = this.entries[peer]!;
    const older = entry.incarnation < known.incarnation;
    const again = entry.incarnation === known.incarnation && entry.counter < known.counter;
    this.#forgetful[peer] = older || again ? 1 : 0;
    // The remaining indexes cannot be resolved. The reply uses full ids, after which the sender does too.
    if (head.isForeign) return;
    for (let left = reader.u8(); left > 0; left--) {
      const member = readMember(reader, book, head.numbered);
      readEntry(reader, entry);
      if (member !== -1) this.#merge(member, entry, peer, events);
    }
  }

  /** Forgets the peer's list hash, which must be learned again on a new connection. */
  forgetBook(peer: number): void {
    this.#hashOf[peer] = 0;
  }

  #merge(member: number, entry: Entry, from: number, events: GossipEvents): void {
    if (member === this.self) {
      this.#answer(entry, events);
      return;
    }
    const changed = mergeEntry(this.entries[member]!, entry);
    if (changed === CHANGED_NOTHING) return;
    if ((changed & CHANGED_STATUS) !== 0) this.#spread(member);
    if ((changed & CHANGED_COUNTER) !== 0) this.#moveFirst(member);
    events.entryChanged(member, changed, from);
  }

  /** Handles a received entry about this node, and refutes it unless it is outdated or accurate. */
  #answer(said: Entry, events: GossipEvents): void {
    const own = this.own;
    if (own.status === STATUS_LEFT && said.incarnation <= own.incarnation) return;
    const older = said.incarnation < own.incarnation;
    const agrees = said.status === STATUS_ALIVE && said.counter <= own.counter;
    if (older || (said.incarnation === own.incarnation && agrees)) return;
    // A greater incarnation comes from a start that this node forgot when it lost its disk.
    own.incarnation = said.incarnation + 1;
    own.counter = 0;
    this.#spread(this.self);
    events.refuted();
  }

  #spread(member: number): void {
    // The local entry is in every message anyway.
    if (member === this.self) return;
    if (this.#newsLeft[member] === 0) this.#news.push(member);
    this.#newsLeft[member] = this.#newsSends;
  }

  /** Chooses the entries for `peer`, stores them in `#picked`, and returns their count. */
  #pick(peer: number): number {
    let count = 0;
    // A peer must see its own suspected or newer entry in order to refute it.
    if (this.entries[peer]!.status !== STATUS_ALIVE || this.#forgetful[peer] === 1)
      this.#picked[count++] = peer;
    count = this.#pickNews(peer, count);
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

  #pickNews(peer: number, before: number): number {
    const news = this.#news;
    let count = before;
    for (let tries = news.length; tries > 0 && count < this.#limits.entriesMax; tries--) {
      const member = news.shift()!;
      if (member !== peer) {
        this.#picked[count++] = member;
        this.#newsLeft[member]!--;
      }
      if (this.#newsLeft[member]! > 0) news.push(member);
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
