/**
 * Tracks whether a replica keeps up with its leader.
 *
 * A replica is *current* when a message of the leader leaves it with all committed entries. Under any load that the
 * replica can sustain, that happens many times a second, so lag is measured as the time since then. A count of entries or
 * bytes would need a threshold that depends on the load.
 */

/**
 * A replica lags if the leader's last message left it behind, and it was last current more than this many milliseconds ago. It also
 * lags from its start until it is first current. One that is current stays so without messages, because an idle group sends none.
 */
const lagMsMax = 1000;
/** How long a lagging replica waits for a message before it looks for a leader, in milliseconds. */
const searchAfterMs = 500;
/** After this long without a message, the replica concludes that the group can elect no leader, and stops counting as lagging. */
const silenceMsMax = 10_000;

export class Lag {
  /** The state is `unknown` until a leader is heard, because a process cannot tell what it has missed before its start. */
  #state: 'unknown' | 'behind' | 'current' = 'unknown';
  #currentAt: number = Number.NEGATIVE_INFINITY;
  /** The time of the last message of a leader, or the last time at which no majority was live, whichever is later. */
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

  /** Returns true if the replica should look for a leader. An idle group may have none, and the lag would then never end. */
  needsLeader(now: number): boolean {
    return this.isLagging(now) && now - this.#silentSince >= searchAfterMs;
  }
}
