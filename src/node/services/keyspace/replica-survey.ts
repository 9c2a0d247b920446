/**
 * Finds the replicas that are up to date, for a request that takes its answer from a single one.
 *
 * A replica may be live and still lack acknowledged writes: its disk is full, it has restarted or was cut off, or it rebuilds. It
 * cannot always know that. So the survey asks all replicas how far their logs reach. Of a majority's logs, the highest contains
 * every committed entry, as in an election. The survey needs no leader, and so also works when no disk has space.
 */

import type { CodedError } from '../../../base/errors.ts';
import { comparePositions } from '../../../log/messages.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type LogProgress, writeSurvey } from '../../../wire/messages.ts';
import { hasWaitedForSlow } from '../../cluster/peers/slow-waits.ts';
import { liveCountOf } from '../../logged/environment.ts';
import type { Group } from '../../logged/layout.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { quorumError } from '../../runtime/request-errors.ts';
import type { KeyspaceLane } from './dependencies.ts';

/** The pause before an inconclusive survey is repeated, in milliseconds. */
const repeatAfterMs = 50;

/** By group id: the members that may answer, each with the number of members that are more current. */
export type Ranking = ReadonlyMap<number, ReadonlyMap<NodeId, number>>;

/** What a request needs of the members of one group. */
export interface Need {
  readonly group: Group;
  /** The number of voters that must report. With 0, the best of the live members suffices, even if it is behind. */
  readonly quorum: number;
}

/** After `new-epoch` the groups may no longer exist, so the caller must start again. */
type SurveyResult = Ranking | CodedError | 'new-epoch';
type SurveyDone = (result: SurveyResult) => void;

interface Report extends LogProgress {
  readonly member: NodeId;
}

/** Returns a negative number if `a` is more current. */
function compareReports(a: Report, b: Report): number {
  return (
    Number(b.hasRows) - Number(a.hasRows) ||
    comparePositions(b.reach, a.reach) ||
    Number(b.keepsUp) - Number(a.keepsUp) ||
    b.applied - a.applied
  );
}

/**
 * Returns those that are up to date. A log has every committed entry if it is the highest of some quorum. A replica's own belief that it
 * keeps up is not enough, because one that is catching up after a network partition may not know of the later entries yet. The reports
 * are not simultaneous, so under load one that keeps up need not have the highest log of all.
 */
export function currentAmong<Each extends LogProgress>(reports: readonly Each[], quorum: number): Each[] {
  return reports.filter(({ reach, hasRows, keepsUp }) => {
    const covered = reports.filter((other) => comparePositions(reach, other.reach) >= 0);
    const coversQuorum = covered.filter(({ isVoter }) => isVoter).length >= quorum;
    return hasRows && coversQuorum && (keepsUp || covered.length === reports.length);
  });
}

export class ReplicaSurvey extends InFlightRequest {
  readonly #lane: KeyspaceLane;
  readonly #needs: readonly Need[];
  readonly #done: SurveyDone;
  /** By member, and then by group id. */
  readonly #progress: Map<NodeId, ReadonlyMap<number, LogProgress>> = new Map();
  readonly #waiting: Set<NodeId> = new Set();
  #askedAt = 0;

  constructor(lane: KeyspaceLane, needs: readonly Need[], deadline: number, done: SurveyDone) {
    // The deadline of a listing allows for reading all rows, and would be too long a wait for a quorum.
    super(Math.min(deadline, lane.node.now() + lane.node.limits.requestTimeoutMs));
    this.#lane = lane;
    this.#needs = needs;
    this.#done = done;
  }

  start(): void {
    this.#lane.node.inFlight.add(this);
    // Its count or scan already takes a place among the node's requests.
    this.#lane.node.inFlight.markAnswered(this);
    this.#askAll();
  }

  #askAll(): void {
    const { groups } = this.#lane;
    const { self, links } = this.#lane.node;
    this.#askedAt = this.#lane.node.now();
    this.#progress.clear();
    this.#waiting.clear();
    for (const member of new Set(this.#needs.flatMap(({ group }) => group.candidates)))
      if (member !== self && links.isLive(member) && this.#ask(member)) this.#waiting.add(member);
    this.#waiting.add(self);
    this.surveyReply(self, groups.report.progress());
  }

  #ask(peer: NodeId): boolean {
    const writer = this.#lane.node.links.writerTo(peer);
    if (writer !== undefined) writeSurvey(writer, this.id);
    return writer !== undefined;
  }

  override surveyReply(peer: NodeId, logs: readonly LogProgress[]): void {
    if (this.#waiting.has(peer)) this.#progress.set(peer, new Map(logs.map((log) => [log.group, log])));
    this.peerLost(peer);
  }

  override peerLost(peer: NodeId): void {
    if (this.#waiting.delete(peer) && this.#waiting.size === 0) this.#conclude(false);
  }

  override framesLost(peer: NodeId): void {
    if (this.#waiting.has(peer) && !this.#ask(peer)) this.peerLost(peer);
  }

  override topologyChanged(): void {
    this.#finish('new-epoch');
  }

  override tick(now: number): void {
    const waitedMs = now - this.#askedAt;
    if (this.#waiting.size > 0) {
      if (hasWaitedForSlow(this.#lane.node.links, this.#waiting, waitedMs, 'brief')) this.#conclude(false);
    } else if (waitedMs >= repeatAfterMs) {
      this.#lane.node.inFlight.renumber(this);
      this.#askAll();
    }
  }

  override expire(): void {
    this.#conclude(true);
  }

  /** Finishes if the reports suffice for every group. Otherwise the survey goes on while a quorum is live, unless `isFinal`. */
  #conclude(isFinal: boolean): void {
    const ranking = new Map<number, ReadonlyMap<NodeId, number>>();
    for (const { group, quorum } of this.#needs) {
      const reports = this.#reportsOf(group);
      const current = currentAmong(reports, quorum);
      const voters = reports.filter(({ isVoter }) => isVoter).length;
      if (quorum > 0 && (voters < quorum || current.length === 0)) {
        const have = current.length === 0 ? 0 : voters;
        if (isFinal || liveCountOf(this.#lane.node, group) < quorum)
          this.#finish(quorumError(this.#lane, 'read', have, quorum, 'none', reports.length - have));
        return;
      }
      const ranks = new Map(quorum > 0 ? [] : group.candidates.map((member) => [member, reports.length]));
      for (const report of quorum > 0 ? current : reports)
        ranks.set(report.member, reports.filter((other) => compareReports(other, report) < 0).length);
      ranking.set(group.id, ranks);
    }
    this.#finish(ranking);
  }

  #reportsOf({ id, candidates }: Group): Report[] {
    return candidates.flatMap((member) => {
      const progress = this.#progress.get(member)?.get(id);
      return progress === undefined ? [] : [{ ...progress, member }];
    });
  }

  #finish(result: SurveyResult): void {
    this.#waiting.clear();
    this.#lane.node.inFlight.remove(this);
    this.#done(result);
  }
}
