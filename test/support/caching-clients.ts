/** A minimal caching client for a pumped cluster. It keeps each value that it reads until the node invalidates it. */

import assert from 'node:assert/strict';
import type { ByteString } from '../../src/base/bytes.ts';
import { REQUEST_DEFAULTS, type RequestOptions } from '../../src/node/api/api.ts';
import type { CachingClient } from '../../src/node/api/tracking.ts';
import type { PumpedCluster } from './pumped-cluster.ts';
import { textOf } from './pumped-values.ts';

export class PumpedCache implements CachingClient {
  readonly entries: Map<ByteString, string | undefined> = new Map();
  /** The invalidated keys, in order. `*` stands for all keys. */
  readonly invalidations: string[] = [];
  isTracking = false;
  readonly at: string;
  readonly #cluster: PumpedCluster;
  /** The reads in flight, and whether each was invalidated before its reply. */
  readonly #reads: Set<{ readonly key: ByteString; isInvalidated: boolean }> = new Set();

  constructor(cluster: PumpedCluster, at: string, prefixes: readonly string[] = []) {
    this.#cluster = cluster;
    this.at = at;
    cluster.node(at).tracking.begin(this, prefixes, (error) => {
      assert.equal(error, undefined);
      this.isTracking = true;
    });
  }

  invalidate(key: ByteString | undefined): void {
    this.invalidations.push(key ?? '*');
    if (key === undefined) this.entries.clear();
    else this.entries.delete(key);
    for (const read of this.#reads) if (key === undefined || read.key === key) read.isInvalidated = true;
  }

  /** Reads a key unless it is cached. */
  get(key: ByteString, options: RequestOptions = REQUEST_DEFAULTS): void {
    if (!this.isTracking || this.entries.has(key)) return;
    const node = this.#cluster.node(this.at);
    const read = { key, isInvalidated: false };
    this.#reads.add(read);
    node.tracking.track(this, key);
    node.read(key, options, (error, row) => {
      this.#reads.delete(read);
      if (error === undefined && !read.isInvalidated) this.entries.set(key, textOf(row));
    });
  }
}
