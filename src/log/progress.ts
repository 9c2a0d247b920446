/** What a leader knows about one follower, and the flow control of the entries sent to it. */

import { Fifo } from '../base/fifo.ts';
import type { Appended } from './messages.ts';

/** The leader sends a follower no further entries while this many bytes are unacknowledged. */
const windowBytes = 4 * 1024 * 1024;
/** A trailing follower may leave this many bytes unacknowledged. A larger write would save next to nothing, and delay its requests. */
const trailingBytesMax = 256 * 1024;

export class Progress {
  /**
   * - `probing`: the leader does not know whether the follower holds the entry before `next`. It sends one message at a time.
   * - `replicating`: the follower's log matches, and the leader sends new entries without waiting for replies.
   * - `checkpointing`: the follower cannot catch up from entries. The next message carries a checkpoint, and is then a probe.
   */
  state: 'probing' | 'replicating' | 'checkpointing' = 'probing';
  /** The index of the next entry to send. */
  next: number;
  /** The first round since the last `restart`. Replies to earlier rounds describe a state that no longer holds. */
  probedFrom = 0;
  /** The commit index that the follower reported with its last rejection. */
  rejectedAt = -1;
  /** True if the next `flush` must send a message, even one without new entries or a new commit index. */
  isDue = true;
  /** Like `isDue`, but the leader needs only a reply that confirms its ballot, so the follower need not store anything for it. */
  isAsked = false;
  sentAt = 0;
  sentCommit = 0;
  /**
   * False while the follower reports that it is recovering, may not vote or cannot store. The leader then does not count it as live
   * when it decides whether to step down, and does not choose it as its successor.
   */
  isVoter = true;
  /** True if the latest commit did not need this follower. See `ReplicatedLog.#chooseTrailing`. */
  isTrailing = false;
  /** Set while the follower receives a backlog and no majority has the entry after `index`. See `#skipBacklogIfAwaited`. */
  stall: { readonly index: number; readonly since: number } | undefined = undefined;

  // The follower has reported these values; see `Appended`.
  match = 0;
  applied = 0;
  skipped = 0;
  stable = 0;
  common = 0;
  round = 0;
  health: number | undefined = undefined;

  #inFlight: Fifo<{ readonly index: number; readonly bytes: number }> = new Fifo();
  #inFlightBytes = 0;

  constructor(next: number) {
    this.next = next;
  }

  get hasRoom(): boolean {
    return this.#inFlightBytes < windowBytes;
  }

  /** True if the follower may collect more entries before it stores them. */
  get mayCollect(): boolean {
    return this.isTrailing && this.state === 'replicating' && this.#inFlightBytes < trailingBytesMax;
  }

  /** Records that the entries up to `index` were sent. */
  sent(index: number, bytes: number): void {
    this.next = index + 1;
    this.#inFlight.push({ index, bytes });
    this.#inFlightBytes += bytes;
  }

  acknowledged({ match, applied, skipped, stable, common }: Appended): void {
    this.match = Math.max(this.match, match);
    this.next = Math.max(this.next, match + 1);
    this.applied = applied;
    this.skipped = skipped;
    this.stable = stable;
    this.common = common;
    for (
      let sent = this.#inFlight.peek();
      sent !== undefined && sent.index <= match;
      sent = this.#inFlight.peek()
    ) {
      this.#inFlightBytes -= sent.bytes;
      this.#inFlight.shift();
    }
  }

  /** Forgets the messages in flight, and sends from `next` again. Replies up to `round` are ignored from now on. */
  restart(state: 'probing' | 'checkpointing', next: number, round: number): void {
    this.state = state;
    this.next = next;
    this.probedFrom = round + 1;
    this.isDue = true;
    this.match = Math.min(this.match, next - 1);
    this.#inFlight = new Fifo();
    this.#inFlightBytes = 0;
  }
}
