/**
 * A flush of a database, or of all, in flight: its stamp on its way to every member.
 *
 * A flush is one stamp; every row of that database not above it is dead, wherever it turns up and however late. The
 * flush is done when so many members hold it durably that each read quorum of every key meets one:
 * all but N-W, by the greatest W of the policies for which R+W>N. Other live members are waited for while its time lasts;
 * who is away learns it from heartbeats and from reads.
 *
 * A flush that is stamped too far ahead would be refused by all others and hold here all the same: this node
 * would take all that is written from then on for dead, until the others' clocks have got there. So a clock that
 * most others contradict, or that was ahead and went back, flushes nothing.
 *
 * It goes in two rounds. The members are asked for their clocks first, and the flush is stamped above
 * all of them: a node with a slow clock that never met a row would else stamp its flush below it. Between the two they give no
 * votes for strict writes (`open-flushes.ts`), and only those count that voted for none above the stamp.
 */

import type { CodedError, ErrorCode } from '../../../base/errors.ts';
import { CodedError as Coded } from '../../../base/errors.ts';
import { quorumOf } from '../../../coordinator/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { StoredWaiter } from '../../../replica/replica.ts';
import type { Stamp, StampParts } from '../../../rows/row.ts';
import { encodeStamp, STAMP_NONE } from '../../../rows/row.ts';
import { writeFlushedUpTo } from '../../../wire/messages.ts';
import type { FlushDone } from '../../api/api.ts';
import type { Link } from '../../peers/links.ts';
import type { NodeContext } from '../../shared/context.ts';
import { clockDoubtedError, deadlineError, observeStamp } from '../../shared/context.ts';
import { Flight } from '../../shared/in-flight-requests.ts';
import { nextStamp } from '../quorum/quorum-write.ts';

export class FlushFlight extends Flight implements StoredWaiter {
  readonly #context: NodeContext;
  /** So many members must hold the stamp. */
  #needed: number;
  #done: FlushDone | undefined;
  #waiting: NodeId[] = [];
  #storedBy: NodeId[] = [];
  /** Started anew before they held the stamp. They do not count: with a disk they may have lost what they voted for. */
  readonly #reborn: NodeId[] = [];
  /** Undefined while the own disk has not answered. */
  #storedHere: boolean | undefined = undefined;
  #isOvertakenHere = false;
  /** So many hold the stamp that each linearizable read meets one of them. */
  #isEnough = false;
  readonly #wMost: number;
  readonly #wLeast: number;
  #stamp: Stamp = STAMP_NONE;
  readonly #database: number | undefined;
  /** First the clocks are asked for, then the stamp is sent. */
  #learning = true;
  /** Our own clock, and those that answered. */
  #clocks = 1;
  /** All but the least W-1: then each acknowledged write is on a node that was asked. And those that must hold the stamp. */
  #clocksNeeded = 1;

  /**
   * @param database all if left out
   * @param wMost acknowledgements a write waits for, under the policy for which these are most
   * @param wLeast the same, where they are fewest
   */
  constructor(
    context: NodeContext,
    database: number | undefined,
    wMost: number,
    wLeast: number,
    deadline: number,
    done: FlushDone,
  ) {
    super(deadline);
    this.#database = database;
    this.#context = context;
    this.#wMost = wMost;
    this.#wLeast = wLeast;
    this.#needed = this.#neededNow();
    this.#done = done;
  }

  /** By the members and the lists of owners of now. So many may miss the flush stamp as any read quorum leaves out less. */
  #neededNow(): number {
    const { topology } = this.#context;
    const { read, other } = topology;
    const members = topology.members.length;
    let bearable = Number.POSITIVE_INFINITY;
    for (const { listLength } of other === undefined ? [read] : [read, other]) {
      bearable = Math.min(bearable, listLength - quorumOf(this.#wMost, listLength));
    }
    return Math.max(1, members - bearable);
  }

  start(): void {
    const context = this.#context;
    if (context.links.isClockDoubted(context.now(), context.wall())) {
      this.#answer(clockDoubtedError(context, 'flushed'));
      return;
    }
    const live = [...context.links.all()].filter((link) => link.live);
    if (1 + live.length < this.#needed) {
      const have = 1 + live.length;
      const message = `only ${have} of ${context.topology.members.length} nodes can be reached and a flush needs ${this.#needed}; nothing was flushed`;
      this.#answer(new Coded('quorum-unreachable', 'fail', message));
      return;
    }
    context.flights.add(this);
    context.openFlushes.open(context.self, this.id, context.now());
    this.#learn();
  }

  /** Asks the members for their clocks. */
  #learn(): void {
    const context = this.#context;
    const live = [...context.links.all()].filter((link) => link.live);
    const least = quorumOf(this.#wLeast, context.n) - 1;
    // Whoever is down cannot be asked; what only those hold above our clock outlives the flush.
    const wanted = Math.max(this.#needed, context.topology.members.length - least);
    this.#clocksNeeded = Math.min(wanted, 1 + live.length);
    for (const link of live) {
      const writer = context.links.writer(link);
      if (writer === undefined) continue;
      this.#waiting.push(link.member.id);
      writeFlushedUpTo(writer, this.id, STAMP_NONE);
    }
    this.#advanceLearning();
  }

  /** Another epoch is in force: who came is told too, who went is not waited for, and others are enough. */
  override topologyChanged(): void {
    const context = this.#context;
    const { links, topology } = context;
    if (this.#learning) {
      this.#waiting = [];
      this.#clocks = 1;
      this.#needed = this.#neededNow();
      this.#learn();
      return;
    }
    this.#needed = this.#neededNow();
    this.#storedBy = this.#storedBy.filter((id) => topology.has(id));
    const waited = this.#waiting.filter((id) => topology.has(id));
    this.#waiting = [];
    for (const { id } of topology.members) {
      if (id === context.self || this.#storedBy.includes(id)) continue;
      const writer = links.isLive(id) && !waited.includes(id) ? links.writerTo(id) : undefined;
      if (writer !== undefined) writeFlushedUpTo(writer, this.id, this.#stamp, this.#database);
      if (writer !== undefined || waited.includes(id)) this.#waiting.push(id);
    }
    this.#advance();
  }

  /** A member's clock: the flush must be stamped above everything it has seen. */
  override readStamp(link: Link, stamp: Stamp): void {
    if (!this.#learning || !this.#heard(link.member.id)) return;
    observeStamp(this.#context, stamp);
    this.#clocks++;
    this.#advanceLearning();
  }

  #advanceLearning(): void {
    if (!this.#learning) return;
    if (this.#clocks >= this.#clocksNeeded) {
      this.#learning = false;
      this.#waiting = [];
      this.#send();
    } else if (this.#clocks + this.#waiting.length < this.#clocksNeeded) {
      const message = 'too many nodes were lost while a flush asked for their clocks; nothing was flushed';
      this.#refuse(new Coded('quorum-unreachable', 'fail', message));
    }
  }

  /** Ends the flight before anything was sent. */
  #refuse(error: CodedError): void {
    const { flights, openFlushes, self } = this.#context;
    this.#answer(error);
    flights.remove(this);
    openFlushes.close(self, this.id);
  }

  #send(): void {
    const context = this.#context;
    let parts: StampParts;
    try {
      parts = nextStamp(context, 'flushes nothing', 'flushed');
    } catch (error) {
      if (!(error instanceof Coded)) throw error;
      this.#refuse(error);
      return;
    }
    const stamp = encodeStamp(parts);
    this.#stamp = stamp;
    for (const link of context.links.all()) {
      const writer = link.live ? context.links.writer(link) : undefined;
      if (writer === undefined) continue;
      this.#waiting.push(link.member.id);
      writeFlushedUpTo(writer, this.id, stamp, this.#database);
    }
    this.#isOvertakenHere = context.openFlushes.isOvertaken(stamp);
    context.replica.flushUpTo(stamp, this, this.#database);
    context.openFlushes.close(context.self, this.id);
  }

  stored(error: CodedError | undefined): void {
    this.#storedHere = error === undefined && !this.#isOvertakenHere;
    this.#advance();
  }

  override storedBy(peer: NodeId): void {
    if (this.#learning || !this.#heard(peer)) return;
    if (!this.#reborn.includes(peer)) this.#storedBy.push(peer);
    this.#advance();
  }

  /** The flush stamp goes out again to a member that acknowledged it and was started anew: see `WriteFlight`. */
  override peerReborn(peer: NodeId): void {
    const at = this.#storedBy.indexOf(peer);
    if (at < 0) {
      this.#reborn.push(peer);
      return;
    }
    this.#storedBy.splice(at, 1);
    const { links } = this.#context;
    const writer = links.isLive(peer) ? links.writerTo(peer) : undefined;
    this.#waiting.push(peer);
    if (writer === undefined) this.peerLost(peer);
    else writeFlushedUpTo(writer, this.id, this.#stamp, this.#database);
  }

  override overtakenAt(peer: NodeId): void {
    if (!this.#learning) this.peerLost(peer);
  }

  override refusedBy(peer: NodeId, _code: ErrorCode): void {
    this.peerLost(peer);
  }

  override peerLost(peer: NodeId): void {
    // Who is no member any more: that is told at once by `topologyChanged`.
    if (!this.#context.topology.has(peer) || !this.#heard(peer)) return;
    if (this.#learning) this.#advanceLearning();
    else this.#advance();
  }

  #heard(peer: NodeId): boolean {
    const at = this.#waiting.indexOf(peer);
    if (at < 0) return false;
    this.#waiting.splice(at, 1);
    return true;
  }

  #advance(): void {
    const holders = this.#storedBy.length + (this.#storedHere === true ? 1 : 0);
    const awaited = this.#waiting.length + (this.#storedHere === undefined ? 1 : 0);
    if (holders >= this.#needed) this.#isEnough = true;
    // The other live members are waited for: one that has not heard of it may stamp a write below it, unless the key is linearizable.
    if (this.#isEnough && this.#waiting.length === 0) this.#answer(undefined);
    else if (holders + awaited < this.#needed) {
      const message =
        'too many nodes were lost or late while the flush was under way; it may take effect, also in part; flush again';
      this.#answer(new Coded('quorum-unreachable', 'unknown', message));
    }
    if (awaited === 0) this.#context.flights.remove(this);
  }

  override expire(): void {
    const late = deadlineError(this.#context, 'flush', this.#learning ? 'fail' : 'unknown');
    this.#answer(this.#isEnough ? undefined : late);
    this.#context.flights.remove(this);
  }

  #answer(error: CodedError | undefined): void {
    const done = this.#done;
    this.#done = undefined;
    this.#context.flights.noteAnswered(this);
    done?.(error);
  }
}
