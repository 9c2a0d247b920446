/** Describes a group for the operator: its leader, the last change, and at the leader the lag of each follower. */

import type { FollowerStatus, GroupStatus } from '../api/status.ts';
import type { GroupMember } from './group-member.ts';
import type { LeaderDirectory } from './leader-directory.ts';
import type { GroupReplica } from './replica/group-replica.ts';

/** @param wall Unix milliseconds */
export function groupStatusOf(member: GroupMember, directory: LeaderDirectory, wall: number): GroupStatus {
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
