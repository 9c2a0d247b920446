/**
 * Clients with a cache, at nodes of a pumped cluster: they keep what they read until they are told that it is old, and do all that
 * a client has to do, and no more.
 */

import assert from 'node:assert/strict';
import type { ByteString } from '../../src/base/bytes.ts';
import { REQUEST_DEFAULTS, type RequestOptions } from '../../src/node/api/api.ts';
import type { CachingClient } from '../../src/node/api/tracking.ts';
import type { PumpedCluster } from './pumped-cluster.ts';
import { textOf } from './pumped-values.ts';

export class PumpedCache implements CachingClient {
  readonly entries: Map<ByteString, string | undefined> = new Map();
  /** What it was told, in order: `*` for all keys. */
  readonly invalidations: string[] = [];
  isTracking = false;
  readonly at: string;
  readonly #cluster: PumpedCluster;
  /** Reads under way, and whether what they bring is old already. */
  readonly #reads: Set<{ readonly key: ByteString; isOld: boolean }> = new Set();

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
    for (const read of this.#reads) if (key === undefined || read.key === key) read.isOld = true;
  }

  /** Reads a key, if it is not kept. */
  get(key: ByteString, options: RequestOptions = REQUEST_DEFAULTS): void {
    if (!this.isTracking || this.entries.has(key)) return;
    const node = this.#cluster.node(this.at);
    const read = { key, isOld: false };
    this.#reads.add(read);
    node.tracking.track(this, key);
    node.read(key, options, (error, row) => {
      this.#reads.delete(read);
      if (error === undefined && !read.isOld) this.entries.set(key, textOf(row));
    });
  }
}
