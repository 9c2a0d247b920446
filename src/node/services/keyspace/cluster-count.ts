/**
 * Cluster-wide counts of the live keys of slots or databases (`slotOfCountPosition`), for DBSIZE and INFO.
 *
 * Each partition is counted by one replica: the most current one (`replica-survey.ts`). If that is lost, refuses or becomes slow,
 * a nested count asks the next. Under a linearizable policy a count fails without a read quorum, because the other replicas may
 * have gone on without those that it reaches. It also fails if no replica is up to date.
 */

import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { isLinearizablePolicy, type Policy } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { mayListAll } from '../../../replica/partition-readiness.ts';
import { slotOfCountPosition } from '../../../ring/databases.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { writeCount } from '../../../wire/messages.ts';
import type { CountDone } from '../../api/api.ts';
import type { Group } from '../../logged/layout.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { KeyspaceLane } from './dependencies.ts';
import type { LocalScans } from './local-scans.ts';
import { type Need, type Ranking, ReplicaSurvey } from './replica-survey.ts';
import { readQuorumAt } from './run-scan.ts';

/** The part of a range that lies in one partition. */
interface Piece {
  readonly from: number;
  readonly to: number;
  readonly live: readonly NodeId[];
  /** The number of replicas that must be reached. */
  readonly quorum: number;
  readonly group: Group | undefined;
}

export class ClusterCount extends InFlightRequest {
  readonly #lane: KeyspaceLane;
  readonly #local: LocalScans;
  #ranges: readonly number[];
  readonly #policy: Policy;
  readonly #excluded: readonly NodeId[];
  readonly #done: CountDone;
  /** The outstanding slot ranges, by the replica that counts them. */
  #shares: Map<NodeId, number[]> = new Map();
  /** The number of surveys and nested counts in progress. */
  #nested = 0;
  #ranking: Ranking = new Map();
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
    this.#lane.node.inFlight.add(this);
    this.#survey();
  }

  /** Reassigns the outstanding ranges to the new epoch's replicas. */
  override topologyChanged(): void {
    if (this.#finished || this.#shares.size === 0) return;
    // Replicas need sorted ranges. The ranges do not overlap, so sorting their bounds preserves the pairs.
    this.#ranges = [...this.#shares.values()].flat().sort((a, b) => a - b);
    this.#shares = new Map();
    this.#lane.node.inFlight.renumber(this);
    this.#survey();
  }

  /** Ranks the replicas, and then asks them. */
  #survey(): void {
    const lane = this.#lane;
    this.#timesAsked++;
    this.#ranking = new Map();
    const pieces = this.#piecesOf(this.#ranges);
    const needs = new Map<Group, Need>();
    for (const { group, quorum } of pieces)
      if (group !== undefined && group.candidates.length > 1)
        needs.set(group, { group, quorum: Math.min(quorum, group.quorum) });
    // Without a live quorum, `#ask` fails at once.
    if (needs.size === 0 || pieces.some(({ live, quorum }) => live.length < quorum)) {
      this.#ask();
      return;
    }
    this.#nested++;
    new ReplicaSurvey(lane, [...needs.values()], this.deadline, (result) => {
      this.#nested--;
      if (this.#finished) return;
      if (result instanceof CodedError) this.#finish(result);
      else if (result === 'new-epoch') this.#survey();
      else {
        this.#ranking = result;
        this.#ask();
      }
    }).start();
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
    const own = this.#shares.get(lane.node.self);
    for (const [peer, ranges] of [...this.#shares]) if (peer !== lane.node.self) this.#askPeer(peer, ranges);
    if (own !== undefined && !mayListAll(lane.node.readiness, own)) {
      this.refusedBy(lane.node.self, 'unavailable');
    } else if (own !== undefined) {
      const wanted = (): boolean => !this.#finished && this.#timesAsked === asked;
      this.#local.counts.count(own, wanted, (error, count) => {
        if (!wanted()) return;
        if (error === undefined) this.countReply(lane.node.self, count);
        else this.refusedBy(lane.node.self, error.code);
      });
    }
    this.#checkDone();
  }

  #askPeer(peer: NodeId, ranges: readonly number[]): void {
    const writer = this.#lane.node.links.writerTo(peer);
    if (writer === undefined) this.peerLost(peer);
    else writeCount(writer, this.id, this.deadline - this.#lane.node.now(), ranges);
  }

  override framesLost(peer: NodeId): void {
    const share = this.#shares.get(peer);
    if (!this.#finished && share !== undefined) this.#askPeer(peer, share);
  }

  #piecesOf(ranges: readonly number[]): Piece[] {
    const lane = this.#lane;
    const { topology, plans, groups } = lane;
    const { links } = lane.node;
    const needsQuorum = isLinearizablePolicy(this.#policy, lane.n);
    const step = topology.read.slotsPerPartition;
    const pieces: Piece[] = [];
    for (let i = 0; i + 1 < ranges.length; i += 2) {
      const end = ranges[i + 1]!;
      for (let from = ranges[i]!; from < end; from = pieces.at(-1)!.to) {
        const slot = slotOfCountPosition(from);
        pieces.push({
          from,
          to: from < SLOT_COUNT ? Math.min(end, Math.floor(from / step) * step + step) : from + 1,
          live: topology.read.preferenceList(slot).filter((id) => links.isLive(id)),
          quorum: needsQuorum ? readQuorumAt(lane, this.#policy, slot) : 0,
          group: groups.layout.ownerOf(plans.of(slot)),
        });
      }
    }
    return pieces;
  }

  /** Assigns each range of slots to its best live replica that is not slow, if any. Returns an error if one has too few. */
  #divide(ranges: readonly number[]): Map<NodeId, number[]> | CodedError {
    const lane = this.#lane;
    const shares: Map<NodeId, number[]> = new Map();
    for (const { from, to, live, quorum, group } of this.#piecesOf(ranges)) {
      if (live.length < quorum) return quorumError(lane, 'read', live.length, quorum, 'none');
      const ranks = group && this.#ranking.get(group.id);
      // Equally current replicas stay in the order of the preference list, and so share the work.
      const usable = live
        .filter((id) => ranks?.has(id) !== false && !this.#excluded.includes(id))
        .sort((a, b) => (ranks?.get(a) ?? 0) - (ranks?.get(b) ?? 0));
      const counter = usable.find((id) => !lane.node.links.isSlow(id)) ?? usable[0];
      // The nodes that are still live have refused, or are behind.
      if (counter === undefined) return quorumError(lane, 'read', 0, 1, 'none', live.length);
      const share = shares.getOrInsert(counter, []);
      if (share.at(-1) === from) share[share.length - 1] = to;
      else share.push(from, to);
    }
    return shares;
  }

  /** Takes the share of a replica that has become slow away from it, if others can count all of it. */
  override tick(): void {
    const { links } = this.#lane.node;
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
    this.#nested++;
    const counted: CountDone = (error, count) => {
      this.#nested--;
      this.#sum += count;
      if (error !== undefined) this.#finish(error);
      else this.#checkDone();
    };
    const { deadline } = this;
    new ClusterCount(this.#lane, this.#local, share, this.#policy, excluded, deadline, counted).start();
  }

  #checkDone(): void {
    if (this.#shares.size === 0 && this.#nested === 0) this.#finish(undefined);
  }

  override expire(): void {
    this.#finish(deadlineError(this.#lane.node, 'count', 'none'));
  }

  #finish(error: CodedError | undefined): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#lane.node.inFlight.remove(this);
    this.#done(error, this.#sum);
  }
}
