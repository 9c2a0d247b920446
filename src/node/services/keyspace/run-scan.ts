/**
 * Reads the first keys of one run for a page of `cluster-scan.ts`. A run is a range of slots with the same replicas.
 *
 * R replicas list their keys from a position on, and report how far their lists reach. The result ends at the shortest reach. A
 * key's newest timestamp determines whether it is live; with siblings, any live version suffices, and the key is reported as disputed.
 *
 * A replica lists only the scan's database, unless it runs release 0.6.0 or earlier. Each list has all rows of that database up to its
 * reach, so both kinds can be merged, and the keys of other databases are dropped here.
 *
 * A replica that is lost or refuses is replaced by another, and so is a slow one if possible. The read fails only if none is left.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { isLinearizablePolicy, type Policy, quorumOf, readQuorumOf } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { policyIn } from '../../../quorum/plan.ts';
import { databaseOf } from '../../../ring/databases.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT } from '../../../ring/slots.ts';
import type { Table } from '../../../ring/table.ts';
import { compareTimestamps } from '../../../rows/row.ts';
import { isDerivedTimestamp } from '../../../rows/siblings.ts';
import { PROTOCOL_VERSION_DATABASE_SCAN, type ScanRow, writeScan } from '../../../wire/messages.ts';
import type { ScanEntry } from '../../api/api.ts';
import type { Group } from '../../logged/layout.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { KeyspaceLane } from './dependencies.ts';
import type { LocalScanDone, LocalScans } from './local-scans.ts';
import { ReplicaSurvey } from './replica-survey.ts';

/** What the runs of one page have in common. */
export interface ScanScope {
  /** Its read quorum is the number of replicas to merge. */
  readonly policy: Policy;
  /** The database to list; undefined for all. */
  readonly database: number | undefined;
  readonly deadline: number;
  /** Set if the database is locked: the wall-clock time as of which keys expire. */
  readonly lockedAt?: number;
}

/** The keys that a scan has found. */
export interface FoundKeys {
  readonly entries: ScanEntry[];
  /** Keys that one replica lists as live and another as dead, where only the merged row can decide. */
  readonly disputed: Set<ByteString>;
  /** Keys of the database whose rows differ and must be merged, so that their type and expiry are uncertain too. */
  readonly diverged: Set<ByteString>;
}

export interface RunKeys extends FoundKeys {
  /** The position up to which the keys are complete. */
  readonly reach: number;
  /** The number of keys that were read, including dead ones. */
  readonly examined: number;
}

/** Returns how many replicas of a slot a read needs. With sites, those of a linearizable key are a majority of all sites'. */
export function readQuorumAt({ plans, n }: KeyspaceLane, policy: Policy, slot: number): number {
  const plan = plans.of(slot);
  const { length } = plan.replicas;
  return quorumOf(readQuorumOf(policyIn(plan, policy, length), n), length);
}

/** For each partition of a table, the slot at which its run ends. */
const runEnds = new WeakMap<Table, Uint16Array>();

function findRunEnds(table: Table): Uint16Array {
  const { partitionCount, slotsPerPartition } = table;
  const ends = new Uint16Array(partitionCount).fill(SLOT_COUNT);
  for (let partition = partitionCount - 2; partition >= 0; partition--) {
    const end = (partition + 1) * slotsPerPartition;
    const replicas = table.preferenceList(end - 1);
    const isSameRun = table.preferenceList(end).every((id) => replicas.includes(id));
    ends[partition] = isSameRun ? ends[partition + 1]! : end;
  }
  return ends;
}

/** Returns the position behind the run that contains `position`. The order of the replicas does not matter. */
export function runEndOf(table: Table, position: number): number {
  const partition = table.partitionOfSlot(Math.floor(position / POSITIONS_PER_SLOT));
  return runEnds.getOrInsertComputed(table, findRunEnds)[partition]! * POSITIONS_PER_SLOT;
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

/** Returns the number of rows at the start of two lists that are equal, up to `most`. */
function equalPrefixOf(one: readonly ScanRow[], other: readonly ScanRow[], most: number): number {
  const end = Math.min(most, one.length, other.length);
  for (let at = 0; at < end; at++) {
    const a = one[at]!;
    const b = other[at]!;
    if (a.key !== b.key || a.live !== b.live || compareTimestamps(a.timestamp, b.timestamp) !== 0) return at;
  }
  return end;
}

export class RunScan extends InFlightRequest {
  /** The exclusive end position. */
  readonly end: number;
  /** Undefined until the read has ended. */
  result: RunKeys | CodedError | undefined = undefined;
  readonly #lane: KeyspaceLane;
  readonly #local: LocalScans;
  readonly #scope: ScanScope;
  readonly #cursor: number;
  readonly #count: number;
  readonly #onResult: () => void;
  #r = 1;
  /** The slot at which the replicas' lists end. It is before `end` if a new epoch has divided the run. */
  #slotEnd = 0;
  /** The number of reachable replicas that may not list this run. */
  #notReady = 0;
  /** For the current attempt: the replies, the replicas asked, and those whose reply is outstanding. */
  #pages: { cursorNext: number; rows: readonly ScanRow[] }[] = [];
  #asked: NodeId[] = [];
  #waiting: NodeId[] = [];
  #finished = false;
  /** Counts the attempts, so that late local results for an earlier epoch are discarded. */
  #attempts = 0;

  constructor(
    lane: KeyspaceLane,
    local: LocalScans,
    scope: ScanScope,
    { from, end, count }: { readonly from: number; readonly end: number; readonly count: number },
    onResult: () => void,
  ) {
    super(scope.deadline);
    this.end = end;
    this.#lane = lane;
    this.#local = local;
    this.#scope = scope;
    this.#cursor = from;
    this.#count = count;
    this.#onResult = onResult;
  }

  /**
   * Does nothing after `cancel`.
   * @param isAhead an earlier run of the page is being read too, and takes the page's place among the node's requests
   */
  start(isAhead: boolean): void {
    if (this.#finished) return;
    const { inFlight } = this.#lane.node;
    inFlight.add(this);
    if (isAhead) inFlight.markAnswered(this);
    this.#attempt();
  }

  /** Ends the read without a result, unless it has one already. */
  cancel(): void {
    this.#finished = true;
    this.#lane.node.inFlight.remove(this);
  }

  #attempt(): void {
    const slot = Math.floor(this.#cursor / POSITIONS_PER_SLOT);
    this.#slotEnd = Math.min(runEndOf(this.#lane.topology.read, this.#cursor), this.end) / POSITIONS_PER_SLOT;
    this.#r = readQuorumAt(this.#lane, this.#scope.policy, slot);
    this.#attempts++;
    this.#pages = [];
    this.#asked = [];
    this.#waiting = [];
    this.#notReady = 0;
    const group = this.#groupWithoutQuorum(slot);
    if (group === undefined) this.#askReplicas();
    else this.#askAfterSurvey(group);
  }

  /**
   * Returns the slot's group if the scan is linearizable, and any live quorum includes a replica that has reported data loss. That
   * replica lists what it has rebuilt from the live ones, which may both lack acknowledged writes.
   */
  #groupWithoutQuorum(slot: number): Group | undefined {
    const { plans, groups, n } = this.#lane;
    const { links } = this.#lane.node;
    const group = groups.layout.ownerOf(plans.of(slot));
    if (group === undefined || !isLinearizablePolicy(this.#scope.policy, n)) return undefined;
    const live = group.candidates.filter((id) => links.isLive(id));
    const intact = live.filter((id) => groups.directory.inabilityOf(id, group) !== 'lost-data');
    return live.length >= this.#r && intact.length < this.#r ? group : undefined;
  }

  /** The reports of data loss may be outdated, so a survey decides whether the run fails. */
  #askAfterSurvey(group: Group): void {
    const lane = this.#lane;
    const attempt = this.#attempts;
    const need = { group, quorum: Math.min(this.#r, group.quorum) };
    new ReplicaSurvey(lane, [need], this.deadline, (result) => {
      if (this.#finished || this.#attempts !== attempt) return;
      if (result instanceof CodedError) this.#finish(result);
      else if (result === 'new-epoch') this.#attempt();
      else this.#askReplicas();
    }).start();
  }

  #askReplicas(): void {
    this.#askEnough();
    // Requests wait for a locked database, so its scan must not wait for a replica that is not yet known to be slow.
    while (this.#scope.lockedAt !== undefined && !this.#finished) {
      const peer = this.#nextReplica();
      if (peer === undefined) break;
      this.#askAnother(peer);
    }
  }

  /** Starts again with the new epoch's replicas. */
  override topologyChanged(): void {
    if (this.#finished) return;
    this.#lane.node.inFlight.renumber(this);
    this.#attempt();
  }

  /** Asks further replicas, each once per attempt, until R replies are possible. Fails if there are too few. */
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

  /** Returns the nearest replica that has not been asked in this attempt. A slow one comes last, and before it one that may be behind. */
  #nextReplica(): NodeId | undefined {
    const { plans, groups } = this.#lane;
    const { links, self } = this.#lane.node;
    const plan = plans.of(Math.floor(this.#cursor / POSITIONS_PER_SLOT));
    const group = groups.layout.ownerOf(plan);
    const replicas = plan.selfIsReplica ? [self, ...plan.remotesLive] : plan.remotesLive;
    const left = replicas.filter((id) => !this.#asked.includes(id));
    const prompt = left.filter((id) => !links.isSlow(id));
    const isCurrent = (id: NodeId): boolean =>
      group === undefined || !groups.directory.mayBeBehind(id, group);
    return prompt.find(isCurrent) ?? prompt[0] ?? left.find(isCurrent) ?? left[0];
  }

  #askAnother(peer: NodeId): void {
    this.#asked.push(peer);
    this.#waiting.push(peer);
    this.#ask(peer);
  }

  /** Asks one more replica in place of one that has become slow. */
  override tick(): void {
    const { links } = this.#lane.node;
    // Nobody has been asked while a survey is in progress.
    if (this.#asked.length === 0) return;
    if (this.#pages.length + this.#waiting.filter((id) => !links.isSlow(id)).length >= this.#r) return;
    const peer = this.#nextReplica();
    if (peer !== undefined) this.#askAnother(peer);
  }

  #ask(peer: NodeId): void {
    const lane = this.#lane;
    const { database, lockedAt } = this.#scope;
    if (peer === lane.node.self) {
      if (!lane.node.readiness.mayList(Math.floor(this.#cursor / POSITIONS_PER_SLOT), this.#slotEnd)) {
        this.refusedBy(peer, 'unavailable');
        return;
      }
      const attempt = this.#attempts;
      const wanted = (): boolean => !this.#finished && this.#attempts === attempt;
      const done: LocalScanDone = (error, cursorNext, rows) => {
        if (!wanted()) return;
        if (error === undefined) this.scanReply(lane.node.self, cursorNext, rows);
        else this.refusedBy(lane.node.self, error.code);
      };
      this.#local.scan(this.#cursor, this.#slotEnd, this.#count, wanted, done, lockedAt, database);
      return;
    }
    const writer = lane.node.links.writerTo(peer);
    const timeoutMs = this.deadline - lane.node.now();
    const takesDatabase = (lane.node.links.get(peer)?.version ?? 0) >= PROTOCOL_VERSION_DATABASE_SCAN;
    const only = takesDatabase ? database : undefined;
    if (writer === undefined) this.peerLost(peer);
    else writeScan(writer, this.id, timeoutMs, this.#cursor, this.#slotEnd, this.#count, lockedAt, only);
  }

  override scanReply(peer: NodeId, cursorNext: number, rows: readonly ScanRow[]): void {
    const at = this.#waiting.indexOf(peer);
    if (this.#finished || at < 0) return;
    // Ignore a duplicate or invalid reply.
    if (cursorNext <= this.#cursor || cursorNext > this.#slotEnd * POSITIONS_PER_SLOT) return;
    this.#waiting.splice(at, 1);
    this.#pages.push({ cursorNext, rows });
    if (this.#pages.length === this.#r) this.#finish(this.#mergePages());
  }

  #mergePages(): RunKeys {
    let reach = Number.POSITIVE_INFINITY;
    for (const page of this.#pages) reach = Math.min(reach, page.cursorNext);
    assert(reach > this.#cursor, 'a scan makes progress');
    const isInRange = ({ position }: ScanRow): boolean => position >= this.#cursor && position < reach;
    // Replicas mostly agree, and only the rows from their first difference on need to be matched by key.
    const [first = [], ...others] = this.#pages.map(({ rows }) => rows);
    const equal = others.reduce((most, rows) => equalPrefixOf(first, rows, most), first.length);
    const newest: Map<ByteString, ScanRow> = new Map();
    const disputed: Set<ByteString> = new Set();
    const diverged: Set<ByteString> = new Set();
    for (const page of this.#pages) {
      for (const row of page.rows.slice(equal)) {
        if (!isInRange(row) || !this.#isListed(row.key)) continue;
        const known = newest.get(row.key);
        if (known === undefined || takesPrecedence(row, known)) newest.set(row.key, row);
        if (known !== undefined && isDisputed(row, known)) disputed.add(row.key);
        if (known !== undefined && hasDiverged(row, known)) diverged.add(row.key);
      }
    }
    const entries: ScanEntry[] = [];
    const merged = [...first.slice(0, equal).filter(isInRange), ...newest.values()];
    for (const row of merged) {
      if (row.live && this.#isListed(row.key) && !this.#isFlushed(row))
        entries.push({ key: row.key, kind: row.kind });
    }
    return { entries, disputed, diverged, reach, examined: merged.length };
  }

  #isListed(key: ByteString): boolean {
    const { database } = this.#scope;
    return database === undefined || databaseOf(key) === database;
  }

  /**
   * A replica may not know of an earlier flush. This applies only under a lock, because otherwise the flush may also be later than
   * the replica's list, and have written the key again.
   */
  #isFlushed({ key, timestamp }: ScanRow): boolean {
    if (this.#scope.lockedAt === undefined) return false;
    return !this.#lane.node.replica.flushes.isBelow(timestamp, databaseOf(key));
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
    this.#finish(deadlineError(this.#lane.node, 'scan', 'none'));
  }

  #finish(result: RunKeys | CodedError): void {
    if (this.#finished) return;
    this.cancel();
    this.result = result;
    this.#onResult();
  }
}
