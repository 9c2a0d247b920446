/**
 * Indirect probes that this node runs for other members, which are notified when the target replies. A
 * request expires after two seconds.
 */

/** A request from `requester` to probe `target`. */
interface Relay {
  readonly requester: number;
  readonly target: number;
  readonly at: number;
}

const relayMs = 2000;
/** Maximum pending requests; beyond it the oldest is dropped. */
const relaysMax = 256;

export class Relays {
  #relays: Relay[] = [];

  /** True if any request is pending. */
  get hasPending(): boolean {
    return this.#relays.length > 0;
  }

  recordRequest(requester: number, target: number, now: number): void {
    const relays = this.#relays;
    while (relays.length > 0 && now - relays[0]!.at > relayMs) relays.shift();
    if (relays.some((relay) => relay.requester === requester && relay.target === target)) return;
    if (relays.length >= relaysMax) relays.shift();
    relays.push({ requester, target, at: now });
  }

  /** Removes the requests for `target`, which has replied, and returns the askers of the unexpired ones. */
  answered(target: number, now: number): readonly number[] {
    const requesters: number[] = [];
    this.#relays = this.#relays.filter((relay) => {
      if (relay.target !== target) return true;
      if (now - relay.at <= relayMs) requesters.push(relay.requester);
      return false;
    });
    return requesters;
  }

  /** Drops all requests because the members were renumbered. The askers will retry. */
  clear(): void {
    this.#relays = [];
  }
}
