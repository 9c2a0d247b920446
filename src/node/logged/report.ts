/** A read-only view of this node's logs. The status shows it, shutdown, flushes and eviction decide by it, and peers choose by it where to count keys. */

import type { NodeId } from '../../ports/transport.ts';
import type { LogProgress } from '../../wire/messages.ts';
import type { FollowerStatus, GroupStatus, LogsStatus } from '../api/status.ts';
import { type Environment, mayCommit } from './environment.ts';
import type { GroupMember } from './group-member.ts';
import type { LeaderDirectory } from './leader-directory.ts';
import type { LostMajorities } from './lost-majorities.ts';
import type { Members } from './members.ts';
import type { GroupReplica } from './replica/group-replica.ts';

/** A log counts as stalled once it has had unstable entries, and no progress, for this long, in milliseconds. */
const stalledMs = 1000;

export class LogReport {
  readonly #environment: Environment;
  readonly #members: Members;
  readonly #directory: LeaderDirectory;
  readonly #lostMajorities: LostMajorities;

  constructor(
    environment: Environment,
    members: Members,
    directory: LeaderDirectory,
    lostMajorities: LostMajorities,
  ) {
    this.#lostMajorities = lostMajorities;
    this.#environment = environment;
    this.#members = members;
    this.#directory = directory;
  }

  status(): LogsStatus {
    const { context, fallbacks, elections } = this.#environment;
    const wall = context.wall();
    const withoutMajority = fallbacks.status();
    const lostMajority = this.#lostMajorities.status();
    return {
      groups: [...this.#members.values()].map((member) => groupStatusOf(member, this.#directory, wall)),
      leaderChanges: { ...elections.counts },
      ...(lostMajority === undefined ? {} : { lostMajority }),
      ...(withoutMajority === undefined ? {} : { withoutMajority }),
    };
  }

  /** Describes how current the rows of this node's replicas are, so that a peer can choose where to count keys. */
  progress(): readonly LogProgress[] {
    const { context } = this.#environment;
    const { replicas } = this.#members;
    // The logs share a disk, and leaderless keys have no position in any log. So if one log is impaired, the node reports that
    // none of its rows keep up.
    const keepsUp =
      !context.replica.isLastBatchLost && replicas.every((each) => each.canStore && !each.isCatchingUp);
    return replicas.map(({ group, log, applied, canStore, hasRows }) => {
      const { entries, storedApplied } = log;
      return {
        group: group.id,
        reach: canStore
          ? entries.last
          : { index: storedApplied, ballot: entries.ballotAt(storedApplied) ?? 0 },
        applied,
        isVoter: log.isVoter && !log.isRecovering,
        hasRows: hasRows && context.readiness.isFull,
        keepsUp,
      };
    });
  }

  /** True if every group of the cluster has enough able members to commit. */
  get mayAllCommit(): boolean {
    const environment = this.#environment;
    return [...environment.layout.groups.values()].every((group) => mayCommit(environment, group));
  }

  /** True while a replica is incomplete, catching up or stalled (`stalledMs`). The node's status then does not report `settled`. */
  get isUnsettled(): boolean {
    const since = this.#environment.context.now() - stalledMs;
    return [...this.#members.values()].some(
      ({ replica, stalledSince }) => !replica.isComplete || replica.isCatchingUp || stalledSince < since,
    );
  }

  /** See `NodeApi.groupsCatchingUp`. */
  get catchingUpCount(): number {
    let count = 0;
    for (const { replica } of this.#members.values()) if (replica.isCatchingUp) count++;
    return count;
  }

  /** See `NodeApi.awaitedPeers`. */
  get awaitedPeers(): readonly NodeId[] {
    const { self, links } = this.#environment.context;
    const awaitedIn = ({ group }: GroupReplica): readonly NodeId[] => {
      const live = group.candidates.filter((id) => id !== self && links.isLive(id));
      const behind = live.filter((id) => this.#directory.isCatchingUp(id, group));
      return live.length - behind.length < group.quorum ? behind : [];
    };
    return [...new Set(this.#members.replicas.flatMap(awaitedIn))];
  }

  /**
   * While the node drains, the number of groups that it leads and another member could take over. Shutdown waits for these transfers,
   * so that the groups need no election.
   */
  get leadershipsToTransfer(): number {
    const { lane, context } = this.#environment;
    if (!lane('cluster').admission.isDrained || context.inFlight.closed) return 0;
    return [...this.#members.values()].filter((member) => member.hasSuccessor).length;
  }

  /** The number of slots that this node has borrowed as the wide leader. */
  get slotsBorrowed(): number {
    let count = 0;
    for (const { leader } of this.#members.values()) count += leader?.executor.ownership.borrower?.count ?? 0;
    return count * this.#environment.context.topology.read.slotsPerPartition;
  }

  /** Returns the age of the oldest entry that a peer lacks in the groups that this node leads, in milliseconds. */
  lagMs(peer: NodeId): number {
    const { replicas } = this.#members;
    return Math.max(0, ...replicas.map((each) => each.lagMsOf(each.group.members.indexOf(peer))));
  }
}

/** @param wall Unix milliseconds */
function groupStatusOf(member: GroupMember, directory: LeaderDirectory, wall: number): GroupStatus {
  const { replica } = member;
  const { group } = replica;
  const leader = directory.leaderOf(group);
  const change = directory.lastChangeOf(group);
  const isOwn = member.leader !== undefined && leader === group.members[replica.self];
  return {
    members: group.members,
    partitions: group.partitions.size,
    leader: leader ?? '',
    ballot: leader === undefined ? 0 : directory.ballotOf(leader, group),
    ...(change === undefined ? {} : { lastChange: { ...change, ageMs: Math.max(0, wall - change.at) } }),
    ...(isOwn ? { followers: followersOf(replica) } : {}),
  };
}

function followersOf(replica: GroupReplica): readonly FollowerStatus[] {
  const { log, group } = replica;
  return replica.peers
    .toSorted((a, b) => a - b)
    .map((peer) => {
      const progress = log.followers.get(peer);
      // A follower that has acknowledged nothing to this leader may have any part of the log.
      const isKnown = progress !== undefined && progress.match > 0;
      return {
        id: group.members[peer]!,
        lagMs: Math.round(replica.lagMsOf(peer)),
        lagEntries: isKnown ? Math.max(0, log.commit - progress.match) : null,
      };
    });
}
