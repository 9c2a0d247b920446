/** Lets an update wait at the leader of its keys. See "Blocked clients" in docs/internals/consensus.md. */

import type { ByteString } from '../../base/bytes.ts';

/** What a leader knows of a wait. */
export interface WaitTerms {
  /** A write to one of these keys makes the update run again. They must be among its declared keys. */
  readonly keys: readonly ByteString[];
  /** If one update finds nothing at a key, so would every update with the same `queueKey`. */
  readonly queueKey: string;
  /** When a leader first parked it, in Unix microseconds, or 0. Earlier waits are served first. */
  readonly since: number;
  /** The command has found nothing before. See `KeysView.hasWaited`. */
  readonly hasWaited: boolean;
  readonly isWithdrawn: boolean;
}

/**
 * `RequestOptions.wait`. If the update replies null, its leader parks it, and runs it again after each write to `keys`. The
 * caller gets null only if the wait was withdrawn, or no leader can keep it. The first run that replies null must be safe to
 * repeat, because it leaves no receipt. The writes of later ones are discarded.
 */
export class KeyWait implements WaitTerms {
  readonly keys: readonly ByteString[];
  readonly queueKey: string;
  since: number;
  hasWaited: boolean;
  isWithdrawn = false;
  /** The monotonic time at which its command timed out. */
  timedOutAt: number = Number.POSITIVE_INFINITY;
  /** Called by the origin whenever a leader reports that it has parked the request. */
  onParked: (() => void) | undefined = undefined;
  /** Set by the origin while the request is parked. */
  onWithdraw: (() => void) | undefined = undefined;

  constructor(keys: readonly ByteString[], queueKey: string, since: number, hasWaited: boolean) {
    this.keys = keys;
    this.queueKey = queueKey;
    this.since = since;
    this.hasWaited = hasWaited;
  }

  /** Asks for the end of the wait. The update then replies null, unless it has been served. */
  withdraw(): void {
    if (this.isWithdrawn) return;
    this.isWithdrawn = true;
    this.onWithdraw?.();
  }
}
