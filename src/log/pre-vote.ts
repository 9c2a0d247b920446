/**
 * Evaluates a pre-vote: whether the group needs an election, and who should stand in it. Like Raft's pre-vote with leader
 * stickiness (Ongaro 2014, 9.6), it keeps a member with a bad link from deposing a healthy leader. It is only advice:
 * safety rests on the votes that follow.
 */

import { type Ballot, comparePositions, type Member, ownerOf, type Status } from './messages.ts';

/** The polling member's view of the group. See `LogHost`. */
export interface PollingMember {
  readonly self: Member;
  readonly peers: readonly Member[];
  readonly quorum: number;
  isLive(member: Member): boolean;
  isSlow(member: Member): boolean;
  trusts(leader: Member): boolean;
}

export interface PreVoteOutcome {
  /** The highest ballot that any of the voters has promised. */
  readonly ballot: Ballot;
  /** The member that should campaign, or undefined if the owner of `ballot` should not be replaced. */
  readonly candidate: Member | undefined;
}

type OwnStatus = Pick<Status, 'promised' | 'last' | 'required'>;
type Voter = readonly [Member, Status];

/** Returns the outcome of a pre-vote, or undefined if the polling member must wait for further statuses. */
export function preVoteOutcome(
  host: PollingMember,
  own: OwnStatus,
  statuses: ReadonlyMap<Member, Status>,
): PreVoteOutcome | undefined {
  const voters = [...statuses].filter(([, { isVoter }]) => isVoter);
  if (1 + voters.length < host.quorum) return undefined;
  const ballot = Math.max(own.promised, ...voters.map(([, { promised }]) => promised));
  const owner = ownerOf(ballot);
  const ownerStatus = statuses.get(owner);
  const isClaimed = ownerStatus === undefined || (ownerStatus.promised === ballot && ownerStatus.hasLeader);
  const mayBeLed = ballot > 0 && owner !== host.self && isClaimed;
  // This member trusts the presumed leader, but knows only that the leader's node responds. That node may have restarted or
  // stepped down, so the outcome waits for its own statement that it still leads.
  if (mayBeLed && host.trusts(owner))
    return ownerStatus === undefined ? undefined : { ballot, candidate: undefined };

  // A member objects to an election if it is the presumed leader or trusts that leader. The election takes place only if the live
  // members that do not object, including this one, are a majority.
  const objects = (member: Member): boolean => {
    const status = statuses.get(member);
    return mayBeLed && (member === owner || (status?.promised === ballot && status.hasLeader));
  };
  const possible = host.peers.filter((peer) => host.isLive(peer) && !objects(peer));
  if (1 + possible.length < host.quorum) return { ballot, candidate: undefined };

  // A slow member would delay the election, or lead slowly. It takes part only if the others have no majority without it.
  const supporters = voters.filter(([member]) => !objects(member));
  const prompt = supporters.filter(([member]) => !host.isSlow(member));
  const havePromptAnswered = possible.every((peer) => statuses.has(peer) || host.isSlow(peer));
  const candidate =
    candidateOf(host, own, prompt) ?? (havePromptAnswered ? candidateOf(host, own, supporters) : undefined);
  return candidate === undefined ? undefined : { ballot, candidate };
}

/** Returns the member with the highest log, if this member and enough of the voters would vote for it. */
function candidateOf(
  { self, quorum }: PollingMember,
  own: OwnStatus,
  voters: readonly Voter[],
): Member | undefined {
  let best = self;
  let highest = own.last;
  for (const [member, { last }] of voters) {
    if (comparePositions(last, highest) <= 0) continue;
    best = member;
    highest = last;
  }
  // A voter that has lost data may require the log of a member that has not answered yet.
  const accepts = ({ required }: OwnStatus): boolean => comparePositions(highest, required) >= 0;
  const votes = voters.filter(([, status]) => accepts(status)).length;
  return accepts(own) && 1 + votes >= quorum ? best : undefined;
}
