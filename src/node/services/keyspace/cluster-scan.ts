/**
 * Cluster-wide scans (SCAN) and counts (DBSIZE).
 *
 * A scan cursor is a position on the ring: slot * 2^32 + Murmur3 of the key. It is a plain number and needs
 * no state on any node, and a key that exists throughout a scan is returned regardless of other changes.
 *
 * For each page, R replicas list their keys from the cursor on, and report how far their lists reach. The
 * shortest reach becomes the next cursor. A key's newest timestamp determines whether it is live; with
 * siblings, any live version suffices, and the key is reported as disputed.
 *
 * A replica that is lost or refuses is replaced by another, and so is a slow one if possible. A page or count fails only if none is left.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { isLinearizablePolicy, type Policy, quorumOf, readQuorumOf } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { policyIn } from '../../../quorum/plan.ts';
import { mayListAll } from '../../../replica/partition-readiness.ts';
import { databaseOf, databaseSlot, slotOfCountPosition } from '../../../ring/databases.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import type { Table } from '../../../ring/table.ts';
import { compareTimestamps } from '../../../rows/row.ts';
import { isDerivedTimestamp } from '../../../rows/siblings.ts';
import type { ScanRow } from '../../../wire/messages.ts';
import { writeCount, writeScan } from '../../../wire/messages.ts';
import type { CountDone, ScanDone, ScanEntry } from '../../api/api.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { KeyspaceLane } from './dependencies.ts';
import type { LocalScanDone, LocalScans } from './local-scans.ts';
import { HASH_SPAN } from './slot-order.ts';

/** The most runs of slots that one page covers. A run is a range of slots with the same replicas. */
const runsMax = 64;
/** A page ends after this many bytes of keys. */
const pageKeyBytesMax = 4 * 1024 * 1024;

/** Returns how many replicas of a slot a read needs. With sites, those of a linearizable key are a majority of all sites'. */
function readQuorumAt({ plans, n }: KeyspaceLane, policy: Policy, slot: number): number {
  const plan = plans.of(slot);
  const { length } = plan.replicas;
  return quorumOf(readQuorumOf(policyIn(plan, policy, length), n), length);
}

/** Returns true if one replica's entry for a key takes precedence over another's. */
function takesPrecedence(row: ScanRow, known: ScanRow): boolean {
  const order = compareTimestamps(row.timestamp, known.timestamp);
  // Of two replicas with the same row, one may know that it was flushed or has expired.
  if (order === 0) return !row.live;
  // A row with siblings does not supersede one with a lesser timestamp. Their merge may be live, and a live
  // key must be listed.
  return isDerivedTimestamp(order > 0 ? row.timestamp : known.timestamp) ? row.live : order > 0;
}

function isDisputed(one: ScanRow, other: ScanRow): boolean {
  return (
    one.live !== other.live && (isDerivedTimestamp(one.timestamp) || isDerivedTimestamp(other.timestamp))
  );
}

function hasDiverged({ timestamp: one }: ScanRow, { timestamp: other }: ScanRow): boolean {
  return (isDerivedTimestamp(one) || isDerivedTimestamp(other)) && compareTimestamps(one, other) !== 0;
}

export class ClusterScan extends InFlightRequest {
  /** Keys that one replica lists as live and another as dead, where only the merged row can decide. */
  readonly disputed: Set<ByteString> = new Set();
  /** Keys of the database whose rows differ and must be merged, so that their type and expiry are uncertain too. */
  readonly diverged: Set<ByteString> = new Set();
  readonly #lane: KeyspaceLane;
  readonly #local: LocalScans;
  readonly #count: number;
  readonly #policy: Policy;
  #r = 1;
  readonly #done: ScanDone;
  /** The database to list; undefined for all. */
  readonly #database: number | undefined;
  readonly #lockedAt: number | undefined;
  /** The exclusive end position. */
  readonly #end: number;
  #cursor: number;
  #slotEnd = 0;
  #entries: ScanEntry[] = [];
  #keyBytes = 0;
  #runs = 0;
  /** The number of reachable replicas that may not list this run. */
  #notReady = 0;
  /** For the current run: the replies, the replicas asked, and those whose reply is outstanding. */
  #pages: { cursorNext: number; rows: readonly ScanRow[] }[] = [];
  #asked: NodeId[] = [];
  #waiting: NodeId[] = [];
  #finished = false;
  /** Counts the runs requested, so that late local results for an earlier run are discarded. */
  #runsAsked = 0;

  /**
   * @param policy its read quorum is the number of replicas to merge for each page
   * @param lockedAt set if the database is locked: the wall-clock time as of which keys expire
   */
  constructor(
    lane: KeyspaceLane,
    local: LocalScans,
    cursor: number,
    count: number,
    policy: Policy,
    deadline: number,
    done: ScanDone,
    database: number | undefined,
    lockedAt?: number,
  ) {
    super(deadline);
    this.#lockedAt = lockedAt;
    this.#lane = lane;
    this.#local = local;
    this.#database = database;
    const slot = database === undefined || database === 0 ? undefined : databaseSlot(database);
    this.#cursor = slot === undefined ? cursor : Math.max(cursor, slot * HASH_SPAN);
    this.#end = (slot === undefined ? SLOT_COUNT : slot + 1) * HASH_SPAN;
    this.#count = count;
    this.#policy = policy;
    this.#done = done;
  }

  start(): void {
    this.#lane.inFlight.add(this);
    if (this.#cursor < this.#end) this.#askRun();
    else this.#finishAll();
  }

  /** Requests the run at the cursor: the longest range of slots with the same replicas. */
  #askRun(): void {
    const slot = Math.floor(this.#cursor / HASH_SPAN);
    const replicas = this.#table.preferenceList(slot);
    this.#slotEnd = this.#runEnd(slot, replicas);
    this.#r = readQuorumAt(this.#lane, this.#policy, slot);
    this.#runsAsked++;
    this.#pages = [];
    this.#asked = [];
    this.#waiting = [];
    this.#notReady = 0;
    this.#askEnough();
    // Requests wait for a locked database, so its scan must not wait for a replica that is not yet known to be slow.
    while (this.#lockedAt !== undefined && !this.#finished) {
      const peer = this.#nextReplica();
      if (peer === undefined) break;
      this.#askAnother(peer);
    }
  }

  /** The table that currently serves reads. */
  get #table(): Table {
    return this.#lane.topology.read;
  }

  /** Restarts the current run at the cursor, with the new epoch's replicas. */
  override topologyChanged(): void {
    if (this.#finished) return;
    this.#lane.inFlight.renumber(this);
    this.#askRun();
  }

  /** Asks further replicas, each once per run, until R replies are possible. Fails if there are too few. */
  #askEnough(): void {
    while (!this.#finished && this.#pages.length + this.#waiting.length < this.#r) {
      const peer = this.#nextReplica();
      if (peer === undefined) {
        const have = this.#pages.length + this.#waiting.length;
        this.#finish(quorumError(this.#lane, 'read', have, this.#r, 'none', this.#notReady));
        return;
      }
      this.#askAnother(peer);
    }
  }

  /** Returns the nearest replica that has not been asked for this run, and a slow one only as the last. */
  #nextReplica(): NodeId | undefined {
    const { plans, links, self } = this.#lane;
    const { selfIsReplica, remotesLive } = plans.of(Math.floor(this.#cursor / HASH_SPAN));
    const replicas = selfIsReplica ? [self, ...remotesLive] : remotesLive;
    const left = replicas.filter((id) => !this.#asked.includes(id));
    return left.find((id) => !links.isSlow(id)) ?? left[0];
  }

  #askAnother(peer: NodeId): void {
    this.#asked.push(peer);
    this.#waiting.push(peer);
    this.#ask(peer);
  }

  /** Asks one more replica in place of one that has become slow. */
  override tick(): void {
    const { links } = this.#lane;
    if (this.#pages.length + this.#waiting.filter((id) => !links.isSlow(id)).length >= this.#r) return;
    const peer = this.#nextReplica();
    if (peer !== undefined) this.#askAnother(peer);
  }

  #ask(peer: NodeId): void {
    const lane = this.#lane;
    if (peer === lane.self) {
      if (!lane.readiness.mayList(Math.floor(this.#cursor / HASH_SPAN), this.#slotEnd)) {
        this.refusedBy(peer, 'unavailable');
        return;
      }
      const run = this.#runsAsked;
      const wanted = (): boolean => !this.#finished && this.#runsAsked === run;
      const done: LocalScanDone = (error, cursorNext, rows) => {
        if (!wanted()) return;
        if (error === undefined) this.scanReply(lane.self, cursorNext, rows);
        else this.refusedBy(lane.self, error.code);
      };
      this.#local.scan(this.#cursor, this.#slotEnd, this.#count, wanted, done, this.#lockedAt);
      return;
    }
    const writer = lane.links.writerTo(peer);
    const timeoutMs = this.deadline - lane.now();
    const wall = lane.links.hasOlderMember ? undefined : this.#lockedAt;
    if (writer === undefined) this.peerLost(peer);
    else writeScan(writer, this.id, timeoutMs, this.#cursor, this.#slotEnd, this.#count, wall);
  }

  /** Returns the end of the run of slots from `slot` that have the same replicas, in any order. */
  #runEnd(slot: number, replicas: readonly NodeId[]): number {
    const step = SLOT_COUNT / this.#table.partitionCount;
    const last = this.#end / HASH_SPAN;
    let end = Math.floor(slot / step) * step + step;
    while (end < last) {
      const next = this.#table.preferenceList(end);
      if (next !== replicas && !next.every((id) => replicas.includes(id))) break;
      end += step;
    }
    return Math.min(end, last);
  }

  override scanReply(peer: NodeId, cursorNext: number, rows: readonly ScanRow[]): void {
    const at = this.#waiting.indexOf(peer);
    if (this.#finished || at < 0) return;
    // Ignore a duplicate or invalid reply.
    if (cursorNext <= this.#cursor || cursorNext > this.#slotEnd * HASH_SPAN) return;
    this.#waiting.splice(at, 1);
    this.#pages.push({ cursorNext, rows });
    if (this.#pages.length === this.#r) this.#mergePages();
  }

  #mergePages(): void {
    let reach = Number.POSITIVE_INFINITY;
    for (const page of this.#pages) reach = Math.min(reach, page.cursorNext);
    assert(reach > this.#cursor, 'a scan makes progress');
    const { flushes } = this.#lane.replica;
    const newest: Map<ByteString, ScanRow> = new Map();
    for (const page of this.#pages) {
      for (const row of page.rows) {
        if (row.position < this.#cursor || row.position >= reach) continue;
        const known = newest.get(row.key);
        if (known === undefined || takesPrecedence(row, known)) newest.set(row.key, row);
        if (known !== undefined && isDisputed(row, known)) this.disputed.add(row.key);
        if (known !== undefined && hasDiverged(row, known) && this.#isListed(row.key))
          this.diverged.add(row.key);
      }
    }
    for (const row of newest.values()) {
      if (!row.live || !this.#isListed(row.key)) continue;
      // A replica may not know of an earlier flush. Without a lock, the flush may also be later than the page, and have written
      // the key again.
      if (
        this.#lockedAt !== undefined &&
        compareTimestamps(row.timestamp, flushes.ofDatabase(databaseOf(row.key))) <= 0
      )
        continue;
      this.#entries.push({ key: row.key, kind: row.kind });
      this.#keyBytes += row.key.length;
    }
    this.#cursor = reach;
    this.#runs++;
    if (reach >= this.#end) this.#finishAll();
    else if (
      this.#entries.length >= this.#count ||
      this.#keyBytes >= pageKeyBytesMax ||
      this.#runs >= runsMax
    ) {
      this.#finish(undefined);
    } else {
      this.#askRun();
    }
  }

  #isListed(key: ByteString): boolean {
    return this.#database === undefined || databaseOf(key) === this.#database;
  }

  #finishAll(): void {
    this.#cursor = 0;
    this.#finish(undefined);
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (code === 'unavailable' && this.#waiting.includes(peer)) this.#notReady++;
    this.peerLost(peer);
  }

  override peerLost(peer: NodeId): void {
    const at = this.#waiting.indexOf(peer);
    // For a removed member, `topologyChanged` follows and restarts the run.
    if (this.#finished || at < 0 || !this.#lane.topology.has(peer)) return;
    this.#waiting.splice(at, 1);
    this.#askEnough();
  }

  override framesLost(peer: NodeId): void {
    if (!this.#finished && this.#waiting.includes(peer)) this.#ask(peer);
  }

  override expire(): void {
    this.#finish(deadlineError(this.#lane, 'scan', 'none'));
  }

  #finish(error: CodedError | undefined): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#lane.inFlight.remove(this);
    if (error !== undefined) this.#done(error, undefined);
    else this.#done(undefined, { cursor: this.#cursor, entries: this.#entries });
  }
}

/**
 * Counts the live keys of slots or databases (`slotOfCountPosition`). Each partition is counted by its first live
 * replica. If that is lost or refuses, a nested count asks the next. Under a linearizable policy a count fails without a live
 * read quorum, because the other replicas may have gone on without those that it reaches.
 */
export class ClusterCount extends InFlightRequest {
  readonly #lane: KeyspaceLane;
  readonly #local: LocalScans;
  #ranges: readonly number[];
  readonly #policy: Policy;
  readonly #excluded: readonly NodeId[];
  readonly #done: CountDone;
  /** The outstanding slot ranges, by the replica that counts them. */
  #shares: Map<NodeId, number[]> = new Map();
  /** The number of nested counts in progress. */
  #retries = 0;
  #timesAsked = 0;
  #sum = 0;
  #finished = false;

  /**
   * @param ranges sorted pairs of start and end
   * @param excluded the nodes not to ask
   */
  constructor(
    lane: KeyspaceLane,
    local: LocalScans,
    ranges: readonly number[],
    policy: Policy,
    excluded: readonly NodeId[],
    deadline: number,
    done: CountDone,
  ) {
    super(deadline);
    this.#lane = lane;
    this.#local = local;
    this.#ranges = ranges;
    this.#policy = policy;
    this.#excluded = excluded;
    this.#done = done;
  }

  start(): void {
    this.#lane.inFlight.add(this);
    this.#ask();
  }

  /** Reassigns the outstanding ranges to the new epoch's replicas. */
  override topologyChanged(): void {
    if (this.#finished || this.#shares.size === 0) return;
    // Replicas need sorted ranges. The ranges do not overlap, so sorting their bounds preserves the pairs.
    this.#ranges = [...this.#shares.values()].flat().sort((a, b) => a - b);
    this.#shares = new Map();
    this.#lane.inFlight.renumber(this);
    this.#ask();
  }

  #ask(): void {
    const lane = this.#lane;
    const asked = ++this.#timesAsked;
    const shares = this.#divide(this.#ranges);
    if (shares instanceof CodedError) {
      this.#finish(shares);
      return;
    }
    this.#shares = shares;
    const own = this.#shares.get(lane.self);
    for (const [peer, ranges] of [...this.#shares]) if (peer !== lane.self) this.#askPeer(peer, ranges);
    if (own !== undefined && !mayListAll(lane.readiness, own)) {
      this.refusedBy(lane.self, 'unavailable');
    } else if (own !== undefined) {
      const wanted = (): boolean => !this.#finished && this.#timesAsked === asked;
      this.#local.count(own, wanted, (error, count) => {
        if (!wanted()) return;
        if (error === undefined) this.countReply(lane.self, count);
        else this.refusedBy(lane.self, error.code);
      });
    }
    this.#checkDone();
  }

  #askPeer(peer: NodeId, ranges: readonly number[]): void {
    const writer = this.#lane.links.writerTo(peer);
    if (writer === undefined) this.peerLost(peer);
    else writeCount(writer, this.id, this.deadline - this.#lane.now(), ranges);
  }

  override framesLost(peer: NodeId): void {
    const share = this.#shares.get(peer);
    if (!this.#finished && share !== undefined) this.#askPeer(peer, share);
  }

  /** Assigns each range of slots to its first live replica that is not slow, if any. Returns an error if one has too few. */
  #divide(ranges: readonly number[]): Map<NodeId, number[]> | CodedError {
    const lane = this.#lane;
    const { topology, links } = lane;
    const needsQuorum = isLinearizablePolicy(this.#policy, lane.n);
    const { read } = topology;
    const shares: Map<NodeId, number[]> = new Map();
    const step = SLOT_COUNT / read.partitionCount;
    for (let i = 0; i + 1 < ranges.length; i += 2) {
      const slotTo = ranges[i + 1]!;
      for (let slot = ranges[i]!; slot < slotTo; ) {
        const end = slot < SLOT_COUNT ? Math.min(slotTo, Math.floor(slot / step) * step + step) : slot + 1;
        const live = read.preferenceList(slotOfCountPosition(slot)).filter((id) => links.isLive(id));
        const needed = needsQuorum ? readQuorumAt(lane, this.#policy, slotOfCountPosition(slot)) : 0;
        if (live.length < needed) return quorumError(lane, 'read', live.length, needed, 'none');
        const usable = live.filter((id) => !this.#excluded.includes(id));
        const counter = usable.find((id) => !links.isSlow(id)) ?? usable[0];
        // An excluded node that is still live must have refused.
        if (counter === undefined) return quorumError(lane, 'read', 0, 1, 'none', live.length);
        let share = shares.get(counter);
        if (share === undefined) {
          share = [];
          shares.set(counter, share);
        }
        if (share.at(-1) === slot) share[share.length - 1] = end;
        else share.push(slot, end);
        slot = end;
      }
    }
    return shares;
  }

  /** Takes the share of a replica that has become slow away from it, if others can count all of it. */
  override tick(): void {
    const { links } = this.#lane;
    for (const [peer, share] of this.#shares) {
      const counters = links.isSlow(peer) ? this.#divide(share) : undefined;
      if (counters instanceof Map && !counters.has(peer)) this.#countAgain(peer, share, this.#excluded);
    }
  }

  override countReply(peer: NodeId, count: number): void {
    if (this.#finished || !this.#shares.delete(peer)) return;
    this.#sum += count;
    this.#checkDone();
  }

  override refusedBy(peer: NodeId, _code: ErrorCode): void {
    this.peerLost(peer);
  }

  /** Passes the peer's share to the next replicas. Each retry excludes one more node, so this terminates. */
  override peerLost(peer: NodeId): void {
    const share = this.#shares.get(peer);
    // For a removed member, `topologyChanged` follows and reassigns its share.
    if (this.#finished || share === undefined || !this.#lane.topology.has(peer)) return;
    this.#countAgain(peer, share, [...this.#excluded, peer]);
  }

  #countAgain(peer: NodeId, share: readonly number[], excluded: readonly NodeId[]): void {
    this.#shares.delete(peer);
    this.#retries++;
    const counted: CountDone = (error, count) => {
      this.#retries--;
      this.#sum += count;
      if (error !== undefined) this.#finish(error);
      else this.#checkDone();
    };
    const { deadline } = this;
    new ClusterCount(this.#lane, this.#local, share, this.#policy, excluded, deadline, counted).start();
  }

  #checkDone(): void {
    if (this.#shares.size === 0 && this.#retries === 0) this.#finish(undefined);
  }

  override expire(): void {
    this.#finish(deadlineError(this.#lane, 'count', 'none'));
  }

  #finish(error: CodedError | undefined): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#lane.inFlight.remove(this);
    this.#done(error, this.#sum);
  }
}
