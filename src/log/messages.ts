/** The vocabulary of the replicated log: ballots, positions, entries and messages. See docs/internals/consensus.md. */

/** A member's index in its group. */
export type Member = number;

/**
 * Raft's term, with the index of one member in its low bits. Only that member, the ballot's owner, may campaign in it, so a
 * replica need not store whom it has voted for. The value 0 is below all ballots.
 */
export type Ballot = number;

const membersMax = 64;
const ballotsPerEpoch = membersMax * 2 ** 20;
/** The limit that keeps ballots below 2^53. A larger number would lose its low bits, which name the owner. */
const epochMax = 2 ** 26;

export function ownerOf(ballot: Ballot): Member {
  return ballot % membersMax;
}

/**
 * Returns a ballot of `owner` that is above `ballot`. Ballots also rise with the topology's epoch. If a group is retired and
 * later formed again, the leftovers of its former log therefore cannot outrank the new log.
 */
export function ballotAfter(ballot: Ballot, owner: Member, epoch: number): Ballot {
  const least = Math.min(epoch, epochMax) * ballotsPerEpoch;
  return Math.max(ballot - ownerOf(ballot), least) + membersMax + owner;
}

/** Identifies an entry. Two logs that both contain a position also agree on all entries before it (Raft's log matching). */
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
  /**
   * True if the entry takes effect only together with the next one, which lets a leader split a large transaction. If the
   * next entry has another ballot, the leader was deposed before it had logged the rest, and this entry is void.
   */
  readonly isContinued: boolean;
  readonly payload: Uint8Array;
}

/** Asks a member for its `Status`. A replica polls before an election, and after it may have lost data. */
export interface Poll {
  readonly type: 'poll';
  readonly round: number;
  /** True if the sender may have lost entries that it had acknowledged. */
  readonly hasLostData: boolean;
}

/**
 * What a member knows about its own disk. The index is part of the protocol.
 * - `intact`: it has lost nothing, has lost only its last writes to a power cut, or has been rebuilt.
 * - `unchecked`: it has not found out yet.
 * - `lost`: it has lost data, and has not got everything back that the other members hold.
 * - `accepted`: like `lost`, and an operator has accepted that acknowledged writes may be missing.
 */
export const DISK_STATES = ['intact', 'unchecked', 'lost', 'accepted'] as const;
export type DiskState = (typeof DISK_STATES)[number];

export interface Status {
  readonly type: 'status';
  readonly round: number;
  readonly promised: Ballot;
  readonly last: Position;
  /** The lowest log that the sender would vote for. It equals `last`, except after data loss, when it may be higher. */
  readonly required: Position;
  /** False if the sender is recovering, may not vote yet or cannot store. A pre-vote then does not count on its vote. */
  readonly isVoter: boolean;
  /** True if the sender trusts the owner of `promised`, or is that owner and leads or campaigns. */
  readonly hasLeader: boolean;
  readonly disk: DiskState;
}

/** Tells the receiver to start an election (Raft's TimeoutNow), unless it has promised more than `ballot`. */
export interface Campaign {
  readonly type: 'campaign';
  readonly ballot: Ballot;
}

export interface RequestVote {
  readonly type: 'request-vote';
  readonly ballot: Ballot;
  readonly last: Position;
}

/** The reply to `RequestVote`. A refusal also answers an `Append` of a lower ballot, so that a deposed leader steps down. */
export interface Vote {
  readonly type: 'vote';
  readonly ballot: Ballot;
  readonly isGranted: boolean;
}

/**
 * What a follower must store without delay, because the leader waits for it. The follower stores the rest soon.
 * - `nothing`: it trails, because commits do not need its acknowledgement.
 * - `entries`: the entries that it has received.
 * - `rows`: also the rows of the committed entries, because a request waits for those, or the follower is late.
 */
export const AWAITED = ['nothing', 'entries', 'rows'] as const;
export type Awaited = (typeof AWAITED)[number];

/** Raft's AppendEntries. */
export interface Append<E extends Entry> {
  readonly type: 'append';
  readonly ballot: Ballot;
  /** A number that rises with each transmission. A reply that echoes it proves that the follower still accepted the ballot then. */
  readonly round: number;
  readonly previous: Position;
  readonly entries: readonly E[];
  /** The leader's `commit`, `stable` and `common`; see `ReplicatedLog`. */
  readonly commit: number;
  readonly stable: number;
  readonly common: number;
  /** True if the follower must reply at once, even if it has stored nothing new. */
  readonly isUrgent: boolean;
  readonly awaited: Awaited;
  /**
   * The group state as of the leader's `commit`, for a follower that cannot catch up from entries. It holds no rows. The follower
   * restarts its log after `previous`, and must fetch the rows of the skipped entries by anti-entropy.
   */
  readonly checkpoint: Uint8Array | undefined;
}

/** A follower's reply to `Append`. The follower also sends one unasked when it has stored more, or its health has changed. */
export interface Appended {
  readonly type: 'appended';
  readonly ballot: Ballot;
  readonly round: number;
  /** The index up to which the sender has stored entries that match the leader's. */
  readonly match: number;
  /** The index up to which the sender has applied the entries and stored their rows. */
  readonly applied: number;
  readonly stable: number;
  readonly common: number;
  /** See `LogHost.health`. */
  readonly health: number;
  /**
   * Set only in a rejection, when the entries did not continue the sender's log. It is the sender's last committed position. The
   * leader resumes after it, instead of stepping back one entry at a time, or sends a checkpoint if its own log lacks it.
   */
  readonly resumeAfter: Position | undefined;
  /** See `ReplicatedLog.skipped`. */
  readonly skipped: number;
}

export type Message<E extends Entry> = Poll | Status | Campaign | RequestVote | Vote | Append<E> | Appended;
