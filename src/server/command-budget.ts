/**
 * Bounds the memory of the costly commands that run at once, for all connections together. A command is costly if it has
 * many arguments, or is the EXEC of a long transaction. It waits here while it is still packed, and its connection is paused.
 * See "Memory" in docs/internals/resp-server.md.
 *
 * Claims are granted in order. Large and medium ones have separate queues, so that an HSET of 100 fields does not wait for an
 * SADD of 300,000 members.
 */

import type { ServerLimits } from './limits.ts';

/** One command's claim on the budget. */
export interface Claim {
  readonly bytes: number;
  /** Called when a claim that had to wait is granted. */
  readonly onGranted: () => void;
}

/** The shares of `requestBytesMax`. A claim beyond the limit of its pool is granted when the pool is empty. */
const share = { largeClaim: 1 / 128, largePool: 1 / 4, mediumPool: 1 / 8 } as const;

class Pool {
  readonly share: number;
  readonly waiting: Set<Claim> = new Set();
  readonly granted: Set<Claim> = new Set();
  bytes = 0;

  constructor(share: number) {
    this.share = share;
  }

  tryGrant(claim: Claim, requestBytesMax: number): boolean {
    if (this.granted.size > 0 && this.bytes + claim.bytes > this.share * requestBytesMax) return false;
    this.waiting.delete(claim);
    this.granted.add(claim);
    this.bytes += claim.bytes;
    return true;
  }
}

export class CommandBudget {
  readonly #host: { readonly limits: ServerLimits };
  readonly #wake: () => void;
  readonly #large = new Pool(share.largePool);
  readonly #medium = new Pool(share.mediumPool);

  /** @param wake schedules a call of `endIteration` */
  constructor(host: { readonly limits: ServerLimits }, wake: () => void) {
    this.#host = host;
    this.#wake = wake;
  }

  #poolOf({ bytes }: Claim): Pool {
    return bytes > share.largeClaim * this.#host.limits.requestBytesMax ? this.#large : this.#medium;
  }

  /** Returns true if the claim is granted at once. Otherwise it waits. */
  request(claim: Claim): boolean {
    const pool = this.#poolOf(claim);
    if (pool.waiting.size === 0 && pool.tryGrant(claim, this.#host.limits.requestBytesMax)) return true;
    pool.waiting.add(claim);
    return false;
  }

  /** Ends a claim, whether it is granted or waits. A second call has no effect. */
  release(claim: Claim): void {
    const pool = this.#poolOf(claim);
    if (pool.granted.delete(claim)) pool.bytes -= claim.bytes;
    pool.waiting.delete(claim);
    if (pool.waiting.size > 0) this.#wake();
  }

  /** Grants the waiting claims for which there is room. */
  endIteration(): void {
    if (this.#medium.waiting.size > 0) this.#grantWaiting(this.#medium);
    if (this.#large.waiting.size > 0) this.#grantWaiting(this.#large);
  }

  /** A connection may make its next claim meanwhile. That waits for the next iteration, so that peers are served in between. */
  #grantWaiting(pool: Pool): void {
    for (const claim of [...pool.waiting]) {
      if (!pool.waiting.has(claim)) continue;
      if (!pool.tryGrant(claim, this.#host.limits.requestBytesMax)) return;
      claim.onGranted();
    }
    if (pool.waiting.size > 0) this.#wake();
  }
}
