/** What a leader knows about one follower, and the flow control of the entries sent to it. */

import { Fifo } from '../base/fifo.ts';
import type { Appended } from './messages.ts';

/** No entries are sent while so many bytes are unacknowledged. */
const windowBytes = 4 * 1024 * 1024;

export class Progress {
  /**
   * - `probing`: the leader does not know whether the follower holds the entry before `next`, and sends one message at a time.
   * - `replicating`: the leader sends entries as they come.
   * - `checkpointing`: like `probing`, but the message carries a checkpoint.
   */
  state: 'probing' | 'replicating' | 'checkpointing' = 'probing';
  /** The index of the next entry to send. */
  next: number;
  /** A rejection of an earlier round is outdated. */
  probedFrom = 0;
  /** The follower's commit index at its last rejection. */
  rejectedAt = -1;
  /** A message is due although there may be nothing new. */
  isDue = true;
  sentAt = 0;
  sentCommit = 0;
  isVoter = true;
  /** Set while the follower receives a backlog and no majority has the entry after `index`. */
  stall: { readonly index: number; readonly since: number } | undefined = undefined;

  // As reported by the follower.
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

  /** Starts again at `next`, from the round after `round`. */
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
