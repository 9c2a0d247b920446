/**
 * Tracks whether a replica keeps up with its leader.
 *
 * A replica is *current* when a message of the leader leaves it with all committed entries. Under any load that the
 * replica can sustain, that happens many times a second, so lag is measured as the time since then. A count of entries or
 * bytes would need a threshold that depends on the load.
 */

/** A replica lags once it has not been current for so many milliseconds. */
const lagMsMax = 1000;
/** After so many milliseconds without a message, a lagging replica looks for a leader. */
const searchAfterMs = 500;
/** After so many, it concludes that the group can elect none, so that there is nothing to catch up with. */
const silenceMsMax = 10_000;

export class Lag {
  /** `unknown` until a leader is heard: a process cannot tell what it has missed before its start. */
  #state: 'unknown' | 'behind' | 'current' = 'unknown';
  #currentAt: number = Number.NEGATIVE_INFINITY;
  /** Since when a leader could have been heard, and was not. */
  #silentSince: number;

  constructor(now: number) {
    this.#silentSince = now;
  }

  /** Records a message of the leader. */
  heard(now: number, isCurrent: boolean): void {
    this.#state = isCurrent ? 'current' : 'behind';
    this.#silentSince = now;
    if (isCurrent) this.#currentAt = now;
  }

  /** Records that no majority is live, so that no leader can be expected yet. */
  isolated(now: number): void {
    this.#silentSince = now;
  }

  isLagging(now: number): boolean {
    if (this.#state === 'current') return false;
    return now - this.#currentAt > lagMsMax && now - this.#silentSince < silenceMsMax;
  }

  /** True if only an election can end the lag, since an idle group may have no leader. */
  needsLeader(now: number): boolean {
    return this.isLagging(now) && now - this.#silentSince >= searchAfterMs;
  }
}
