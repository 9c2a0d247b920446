/** The vocabulary of the replicated log: ballots, positions, entries and messages. See docs/internals/consensus.md. */

/** A member's index in its group. */
export type Member = number;

/** Raft's term, except that only one member can use it. 0 is below all ballots. */
export type Ballot = number;

const membersMax = 64;
const ballotsPerEpoch = membersMax * 2 ** 20;
/** Keeps ballots below 2^53, above which a number loses their owner. */
const epochMax = 2 ** 26;

export function ownerOf(ballot: Ballot): Member {
  return ballot % membersMax;
}

/** @param epoch the topology's. A replica set that is formed again thus outbids what remains of its former log */
export function ballotAfter(ballot: Ballot, owner: Member, epoch: number): Ballot {
  const least = Math.min(epoch, epochMax) * ballotsPerEpoch;
  return Math.max(ballot - ownerOf(ballot), least) + membersMax + owner;
}

/** Identifies an entry, and with it all entries before it. */
export interface Position {
  readonly index: number;
  readonly ballot: Ballot;
}

export const POSITION_NONE: Position = { index: 0, ballot: 0 };

/** Orders logs by their last positions. Of a majority's logs, the highest contains every committed entry. */
export function comparePositions(a: Position, b: Position): number {
  return a.ballot - b.ballot || a.index - b.index;
}

export interface Entry extends Position {
  /** It takes effect only together with the next entry, and is void if that has another ballot. */
  readonly isContinued: boolean;
  readonly payload: Uint8Array;
}

/** Asks for a `Status`, before an election or after data loss. */
export interface Poll {
  readonly type: 'poll';
  readonly round: number;
  /** The sender may have lost entries that it had acknowledged. */
  readonly hasLostData: boolean;
}

export interface Status {
  readonly type: 'status';
  readonly round: number;
  readonly promised: Ballot;
  readonly last: Position;
  /** The sender votes for no lower log. After data loss it may be above `last`. */
  readonly required: Position;
  readonly isVoter: boolean;
  /** The sender trusts the owner of `promised`, or is that owner and leads or campaigns. */
  readonly hasLeader: boolean;
}

/** Tells the receiver to start an election, unless it has promised more than `ballot`. */
export interface Campaign {
  readonly type: 'campaign';
  readonly ballot: Ballot;
}

export interface RequestVote {
  readonly type: 'request-vote';
  readonly ballot: Ballot;
  readonly last: Position;
}

/** Also the answer to any message of a lower ballot. */
export interface Vote {
  readonly type: 'vote';
  readonly ballot: Ballot;
  readonly isGranted: boolean;
}

/** Raft's AppendEntries. */
export interface Append<E extends Entry> {
  readonly type: 'append';
  readonly ballot: Ballot;
  /** Rises with each transmission. The reply echoes it, which confirms the ballot as of that time. */
  readonly round: number;
  readonly previous: Position;
  readonly entries: readonly E[];
  /** See the fields of `ReplicatedLog`. */
  readonly commit: number;
  readonly stable: number;
  readonly common: number;
  /** A request waits for the reply, or for the follower to apply the committed entries. */
  readonly isUrgent: boolean;
  /** The group state, for a follower whose log the leader cannot continue. Its log then begins after `previous`. */
  readonly checkpoint: Uint8Array | undefined;
}

export interface Appended {
  readonly type: 'appended';
  readonly ballot: Ballot;
  readonly round: number;
  /** The sender's stored log equals the leader's up to here. */
  readonly match: number;
  /** The sender has stored the rows up to here. */
  readonly applied: number;
  readonly stable: number;
  readonly common: number;
  /** See `LogHost.health`. */
  readonly health: number;
  /** Set if the entries did not continue the sender's log: its last committed position. */
  readonly resumeAfter: Position | undefined;
  /** See `ReplicatedLog.skipped`. */
  readonly skipped: number;
}

export type Message<E extends Entry> = Poll | Status | Campaign | RequestVote | Vote | Append<E> | Appended;
