/**
 * Coordinates FLUSHALL and FLUSHDB. See docs/internals/flushes.md.
 *
 * A flush is one timestamp, the flush mark. Every row of the database at or below it is dead, wherever and
 * whenever it appears. There are two phases:
 *
 * 1. Collect the members' clocks, so that the mark lies above all of them. Otherwise a node with a slow
 *    clock could pick a mark below a row that it has never seen. If so many members are down that they alone
 *    may hold an acknowledged write, first wait out the clock offset, as Spanner's commit wait does.
 * 2. Send the mark. The flush succeeds when all but N-W members hold it durably, so that every read quorum
 *    includes one. W is the greatest among the policies with R+W>N. Other live members are awaited until the
 *    deadline, and slow ones for a second; unavailable ones learn the mark from heartbeats and reads.
 *
 * These counts are of machines, since no replica set has two members on one. A machine counts once all its members do.
 *
 * Between the phases, the logs choose the mark (`flush-requests.ts`). Its commit there is the whole flush for linearizable keys.
 * The phases serve the other keys, and the scans and counts, which do not go through a log.
 *
 * A node whose clock disagrees with most peers, or was set back, refuses to flush. Its peers would reject a
 * mark that is too far ahead, while it would treat all their writes as dead until their clocks caught up.
 */

import type { ByteWriter } from '../../../base/bytes.ts';
import { CodedError as Coded, type CodedError, type ErrorCode } from '../../../base/errors.ts';
import { quorumOf } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { scopesOfFlush } from '../../../replica/flush-marks.ts';
import type { StoredWaiter } from '../../../replica/replica.ts';
import { DATABASE_COUNT } from '../../../ring/databases.ts';
import { machineCountOf } from '../../../ring/machines.ts';
import { compareTimestamps, TIMESTAMP_NONE, type Timestamp } from '../../../rows/row.ts';
import { writeFlushedUpTo, writeReadTimestamp } from '../../../wire/messages.ts';
import type { Flush, FlushDone } from '../../api/api.ts';
import { adoptFlushMark, checkFlushMark } from '../../cluster/identity/peer-flush-marks.ts';
import {
  clockSkewError,
  observeTimestamp,
  type TimestampContext,
} from '../../cluster/identity/timestamps.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { refuse } from '../../cluster/peers/replies.ts';
import { hasWaitedForSlow } from '../../cluster/peers/slow-waits.ts';
import { PendingAcknowledgement } from '../../leaderless/quorum/pending-acknowledgement.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError } from '../../runtime/request-errors.ts';
import type { KeyspaceLane } from './dependencies.ts';

/** Returns true if the members that are down suffice to have acknowledged a write. */
function mayMissWrites({ n, node: { links } }: KeyspaceLane, wLeast: number): boolean {
  const down = [...links.all()].filter((link) => !link.live).map(({ member }) => member);
  return machineCountOf(down) >= quorumOf(wLeast, n);
}

/** Returns the number of machines whose members are all among `ids`. */
function machinesAmong({ topology: { members } }: KeyspaceLane, ids: readonly NodeId[]): number {
  return machineCountOf(members) - machineCountOf(members.filter(({ id }) => !ids.includes(id)));
}

/**
 * Logs a flush. It ends by itself, with an error that says whether the flush may take effect.
 * @param onFlush called before `done`, unless nothing is known to be flushed. `isComplete` says that no key depends on the second
 *   phase, whose failure must then not hide that the flush has taken effect.
 */
export type LogFlush = (
  deadline: number,
  onFlush: (flush: Flush, isComplete: boolean) => void,
  done: FlushDone,
) => void;

export class ClusterFlush extends InFlightRequest implements StoredWaiter {
  readonly #lane: KeyspaceLane;
  /** The number of machines that must hold the mark. */
  #needed: number;
  #done: FlushDone | undefined;
  #waiting: NodeId[] = [];
  #storedBy: NodeId[] = [];
  /** Undefined until local storage has answered. */
  #storedHere: boolean | undefined = undefined;
  #isLogged = false;
  /** True once enough members hold the mark that every linearizable read includes one. */
  #hasQuorum = false;
  readonly #wMost: number;
  readonly #wLeast: number;
  readonly #log: LogFlush;
  #flush: Flush | undefined = undefined;
  /** True in phase 1. */
  #isCollectingClocks = true;
  /** The members whose clocks have been collected, including this one. */
  #clocksOf: NodeId[] = [];
  /**
   * All machines but the smallest W minus 1, so that every acknowledged write is on one that answered; and at
   * least `#needed`.
   */
  #clocksNeeded = 1;
  /** From this monotonic time on, this node's clock is above that of any member when the flush arrived. */
  readonly #offsetPassedAt: number;
  #isAwaitingOffset = false;
  #markSentAt = 0;

  /**
   * @param wMost the greatest W among the policies
   * @param wLeast the smallest W among the policies
   * @param deadline is extended by the clock offset if the flush has to wait for that
   */
  constructor(
    lane: KeyspaceLane,
    log: LogFlush,
    wMost: number,
    wLeast: number,
    deadline: number,
    done: FlushDone,
  ) {
    const { clockOffsetMaxMs } = lane.node.limits;
    super(deadline + (mayMissWrites(lane, wLeast) ? clockOffsetMaxMs : 0));
    this.#offsetPassedAt = lane.node.now() + clockOffsetMaxMs;
    this.#log = log;
    this.#lane = lane;
    this.#wMost = wMost;
    this.#wLeast = wLeast;
    this.#needed = this.#neededNow();
    this.#done = done;
  }

  /**
   * Returns how many machines must hold the mark under the current topology, so that every read quorum
   * includes one.
   */
  #neededNow(): number {
    const { topology } = this.#lane;
    const { read, other } = topology;
    let tolerated = Number.POSITIVE_INFINITY;
    // R and W refer to a site. A witness has no clients.
    const tables = (other === undefined ? [read] : [read, other]).flatMap((table) => {
      const full = table.sites.filter(({ role }) => role === 'full');
      return full.length === 0 ? [table] : full.map(({ name }) => table.ofSite(name)!);
    });
    for (const { listLength } of tables) {
      tolerated = Math.min(tolerated, listLength - quorumOf(this.#wMost, listLength));
    }
    return Math.max(1, machineCountOf(topology.members) - tolerated);
  }

  start(): void {
    const lane = this.#lane;
    if (lane.node.links.isClockSkewed(lane.node.now(), lane.node.wall())) {
      this.#answer(clockSkewError(lane.node, 'flushed'));
      return;
    }
    lane.node.inFlight.add(this);
    this.#collectClocks();
  }

  override tick(now: number): void {
    if (this.#isAwaitingOffset && now >= this.#offsetPassedAt) this.#collectClocks();
    if (!this.#hasQuorum || this.answered) return;
    if (hasWaitedForSlow(this.#lane.node.links, this.#waiting, now - this.#markSentAt, 'patient'))
      this.expire();
  }

  /** Phase 1: asks the members for their clocks. */
  #collectClocks(): void {
    const lane = this.#lane;
    const live = [...lane.node.links.all()].filter((link) => link.live);
    const machines = machineCountOf(lane.topology.members);
    const have = machinesAmong(lane, [lane.node.self, ...live.map(({ member }) => member.id)]);
    if (have < this.#needed) {
      const message = `only ${have} of ${machines} nodes can be reached and a flush needs ${this.#needed}; nothing was flushed`;
      this.#end(new Coded('quorum-unreachable', 'fail', message));
      return;
    }
    this.#isAwaitingOffset = lane.node.now() < this.#offsetPassedAt && mayMissWrites(lane, this.#wLeast);
    if (this.#isAwaitingOffset) return;
    const least = quorumOf(this.#wLeast, lane.n) - 1;
    const wanted = Math.max(this.#needed, machines - least);
    this.#clocksNeeded = Math.min(wanted, have);
    this.#clocksOf = [lane.node.self];
    for (const link of live) {
      const writer = lane.node.links.writer(link);
      if (writer === undefined) continue;
      this.#waiting.push(link.member.id);
      this.#writeRequest(writer);
    }
    this.#advanceCollection();
  }

  /** On a new epoch, includes new members, stops waiting for removed ones, and recomputes the quorum. */
  override topologyChanged(): void {
    const lane = this.#lane;
    const { topology } = lane;
    const { links } = lane.node;
    if (this.#isCollectingClocks) {
      this.#waiting = [];
      this.#needed = this.#neededNow();
      this.#collectClocks();
      return;
    }
    this.#needed = this.#neededNow();
    if (this.#flush === undefined) return;
    this.#storedBy = this.#storedBy.filter((id) => topology.has(id));
    const waited = this.#waiting.filter((id) => topology.has(id));
    this.#waiting = [];
    for (const { id } of topology.members) {
      if (id === lane.node.self || this.#storedBy.includes(id)) continue;
      const writer = links.isLive(id) && !waited.includes(id) ? links.writerTo(id) : undefined;
      if (writer !== undefined) this.#writeRequest(writer);
      if (writer !== undefined || waited.includes(id)) this.#waiting.push(id);
    }
    this.#advance();
  }

  /** Handles a member's clock. The mark must exceed every timestamp that the member has seen. */
  override readTimestamp(peer: NodeId, timestamp: Timestamp): void {
    if (!this.#isCollectingClocks || !this.#stopWaitingFor(peer)) return;
    observeTimestamp(this.#lane.node, timestamp);
    this.#clocksOf.push(peer);
    this.#advanceCollection();
  }

  #advanceCollection(): void {
    if (!this.#isCollectingClocks) return;
    if (machinesAmong(this.#lane, this.#clocksOf) >= this.#clocksNeeded) {
      this.#isCollectingClocks = false;
      this.#waiting = [];
      this.#logFlush();
    } else if (machinesAmong(this.#lane, [...this.#clocksOf, ...this.#waiting]) < this.#clocksNeeded) {
      const { topology } = this.#lane;
      const { links } = this.#lane.node;
      const live = topology.members.map(({ id }) => id).filter((id) => links.isLive(id));
      const liveMachines = machinesAmong(this.#lane, live);
      if (this.#needed <= liveMachines && liveMachines < this.#clocksNeeded) {
        // The flush can do without the lost members, as if they had been down when it began.
        this.#waiting = [];
        this.#collectClocks();
        return;
      }
      const message =
        'too many nodes became unreachable while the flush was reading their clocks; nothing was flushed';
      this.#end(new Coded('quorum-unreachable', 'fail', message));
    }
  }

  /** The time in the logs does not count, because a transaction may take long, and has a deadline of its own. */
  #logFlush(): void {
    const { deadline } = this;
    const lane = this.#lane;
    const leftMs = deadline - lane.node.now();
    this.deadline = Number.POSITIVE_INFINITY;
    const onFlush = (flush: Flush, isComplete: boolean): void => {
      if (this.answered) return;
      this.#hasQuorum = isComplete;
      this.deadline = lane.node.now() + leftMs;
      this.#sendMark(flush);
    };
    this.#log(deadline, onFlush, (error) => {
      if (error !== undefined || this.#flush === undefined) this.#end(error);
      else {
        this.#isLogged = true;
        this.#advance();
      }
    });
  }

  #end(error: CodedError | undefined): void {
    this.#answer(error);
    this.#lane.node.inFlight.remove(this);
  }

  #sendMark(flush: Flush): void {
    const lane = this.#lane;
    lane.node.identity.observe(flush.mark);
    this.#flush = flush;
    this.#markSentAt = lane.node.now();
    for (const link of lane.node.links.all()) {
      const writer = link.live ? lane.node.links.writer(link) : undefined;
      if (writer === undefined) continue;
      this.#waiting.push(link.member.id);
      this.#writeRequest(writer);
    }
    const scopes = scopesOfFlush(flush.databases);
    for (const [at, database] of scopes.entries())
      lane.node.replica.flushes.raise(flush.mark, database, at === scopes.length - 1 ? this : undefined);
  }

  /** Writes the current phase's request. A member stores all its marks together, so it acknowledges only the last. */
  #writeRequest(writer: ByteWriter): void {
    const mark = this.#flush?.mark ?? TIMESTAMP_NONE;
    const scopes = this.#flush === undefined ? [undefined] : scopesOfFlush(this.#flush.databases);
    for (const [at, database] of scopes.entries())
      writeFlushedUpTo(writer, at === scopes.length - 1 ? this.id : 0, mark, database);
  }

  stored(error: CodedError | undefined): void {
    this.#storedHere = error === undefined;
    this.#advance();
  }

  override storedBy(peer: NodeId): void {
    if (this.#isCollectingClocks || !this.#stopWaitingFor(peer)) return;
    this.#storedBy.push(peer);
    this.#advance();
  }

  /** Resends the mark to a member that acknowledged it and then restarted, as `QuorumWrite` does. */
  override peerRestarted(peer: NodeId): void {
    const at = this.#storedBy.indexOf(peer);
    if (at < 0) return;
    this.#storedBy.splice(at, 1);
    const { links } = this.#lane.node;
    const writer = links.isLive(peer) ? links.writerTo(peer) : undefined;
    this.#waiting.push(peer);
    if (writer === undefined) this.peerLost(peer);
    else this.#writeRequest(writer);
  }

  /** Repeats the current phase's message, because its reply may have been lost. */
  override framesLost(peer: NodeId): void {
    if (!this.#waiting.includes(peer)) return;
    const writer = this.#lane.node.links.writerTo(peer);
    if (writer === undefined) this.peerLost(peer);
    else this.#writeRequest(writer);
  }

  override refusedBy(peer: NodeId, _code: ErrorCode): void {
    this.peerLost(peer);
  }

  override peerLost(peer: NodeId): void {
    // `topologyChanged` handles removed members.
    if (!this.#lane.topology.has(peer) || !this.#stopWaitingFor(peer)) return;
    if (this.#isCollectingClocks) this.#advanceCollection();
    else this.#advance();
  }

  #stopWaitingFor(peer: NodeId): boolean {
    const at = this.#waiting.indexOf(peer);
    if (at < 0) return false;
    this.#waiting.splice(at, 1);
    return true;
  }

  #advance(): void {
    if (!this.#isLogged) return;
    const lane = this.#lane;
    const holders = this.#storedHere === true ? [...this.#storedBy, lane.node.self] : this.#storedBy;
    const awaited = this.#storedHere === undefined ? [...this.#waiting, lane.node.self] : this.#waiting;
    if (machinesAmong(lane, holders) >= this.#needed) this.#hasQuorum = true;
    // Wait for the other live members too: one that lacks the mark may timestamp a write below it, unless the
    // write takes the log.
    if (this.#hasQuorum && this.#waiting.length === 0) this.#answer(undefined);
    else if (!this.#hasQuorum && machinesAmong(lane, [...holders, ...awaited]) < this.#needed) {
      const message =
        'too many nodes became unreachable or timed out during the flush; it may take effect, possibly in part; flush again';
      this.#answer(new Coded('quorum-unreachable', 'unknown', message));
    }
    if (awaited.length === 0) lane.node.inFlight.remove(this);
  }

  override expire(): void {
    const late = deadlineError(this.#lane.node, 'flush', this.#isCollectingClocks ? 'fail' : 'unknown');
    this.#answer(this.#hasQuorum ? undefined : late);
    this.#lane.node.inFlight.remove(this);
  }

  #answer(error: CodedError | undefined): void {
    const done = this.#done;
    this.#done = undefined;
    this.#lane.node.inFlight.markAnswered(this);
    done?.(error);
  }
}

/** The other members' side: reports the clock in phase 1, and stores the mark in phase 2. An `id` of 0 asks for no acknowledgement. */
export function answerFlush(
  node: TimestampContext,
  link: Link,
  id: number,
  timestamp: Timestamp,
  database: number | undefined,
): void {
  if (compareTimestamps(timestamp, TIMESTAMP_NONE) === 0) {
    const writer = node.links.writer(link);
    if (writer !== undefined) writeReadTimestamp(writer, id, node.identity.highest());
    return;
  }
  checkFlushMark(timestamp);
  if (database !== undefined && database >= DATABASE_COUNT)
    throw new Coded('protocol', 'none', `a flush of database ${database}, which does not exist`);
  const waiter = id === 0 ? undefined : new PendingAcknowledgement(node, link, id);
  if (!adoptFlushMark(node, timestamp, database, waiter)) refuse(node.links, link, id, 'clock-offset');
}
