/**
 * The near cache of an embedded node, for keys that have no replica in this process. It is invalidated by the
 * same tracking mechanism as the caches of Redis clients.
 */

import { NearCache, type NearCacheOptions } from '../client/near-cache.ts';
import { type ByteString, displayText } from '../src/base/bytes.ts';
import type { NodeApi } from '../src/node/api/api.ts';
import type { CachingClient } from '../src/node/api/tracking.ts';
import { keyInDatabase } from '../src/ring/databases.ts';
import { slotOf } from '../src/ring/slots.ts';

export class LocalCache implements CachingClient {
  readonly near: NearCache;
  readonly #node: NodeApi;
  readonly #isTracking: boolean;

  constructor(node: NodeApi, options: NearCacheOptions) {
    this.near = new NearCache(options, () => performance.now());
    this.#node = node;
    this.#isTracking = options.tracking !== false;
  }

  /**
   * Registers the cache for tracking, and resolves once the other nodes know of it. If a node cannot send
   * invalidations, only the TTL bounds staleness.
   */
  begin(): Promise<void> {
    if (!this.#isTracking) return Promise.resolve();
    return new Promise((resolve) => this.#node.tracking.begin(this, [], () => resolve()));
  }

  end(): void {
    this.#node.tracking.end(this);
    this.near.clear();
  }

  /** Tracks a stored key that is about to be read. */
  trackRead(key: ByteString): void {
    if (this.#isTracking && !this.isReplicaOf(key)) this.#node.tracking.track(this, key);
  }

  /** Returns true if this node is a replica of the key. */
  isReplicaOf(key: ByteString): boolean {
    const { table, id } = this.#node;
    return table.isReplica(slotOf(key), id);
  }

  invalidate(key: ByteString | undefined): void {
    if (key === undefined) this.near.clear();
    else this.near.invalidate(displayText(keyInDatabase(key)));
  }
}
