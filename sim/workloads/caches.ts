/**
 * Simulated clients with client-side caches, one per node. Each caches what it reads until it receives an
 * invalidation. Once the cluster has recovered and is idle, no cache may hold a stale value.
 */

import { type ByteString, byteString } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import type { CachingClient } from '../../src/node/api/tracking.ts';
import { type Row, rowValue } from '../../src/rows/row.ts';
import { keyOf } from '../plans/keys.ts';
import type { Plan } from '../plans/plan.ts';
import type { RunExtension } from '../run.ts';
import type { Cluster, Machine, SimulatedNode } from '../world/cluster.ts';
import type { Schedule } from '../world/schedule.ts';

const textOf = (row: Row | undefined): string => (row === undefined ? 'nothing' : byteString(rowValue(row)));

/** A client's cache. It lasts for one incarnation of its node. */
class Cache implements CachingClient {
  readonly cached: Map<ByteString, string> = new Map();
  readonly incarnation: number;
  readonly #reads: Set<{ readonly key: ByteString; isInvalidated: boolean }> = new Set();
  #isTracking = false;

  constructor(node: SimulatedNode, incarnation: number) {
    this.incarnation = incarnation;
    node.tracking.begin(this, [], (error) => {
      this.#isTracking = error === undefined;
    });
  }

  invalidate(key: ByteString | undefined): void {
    if (key === undefined) this.cached.clear();
    else this.cached.delete(key);
    for (const read of this.#reads) if (key === undefined || read.key === key) read.isInvalidated = true;
  }

  get(node: SimulatedNode, key: ByteString): void {
    if (!this.#isTracking || this.cached.has(key)) return;
    const read = { key, isInvalidated: false };
    this.#reads.add(read);
    node.tracking.track(this, key);
    node.read(key, {}, (error, row) => {
      this.#reads.delete(read);
      if (error === undefined && !read.isInvalidated) this.cached.set(key, textOf(row));
    });
  }
}

export class Caches implements RunExtension {
  /** Number of cached values that were compared with the store. */
  compared = 0;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #caches: Map<Machine, Cache> = new Map();
  #cluster: Cluster | undefined;
  #schedule: Schedule | undefined;
  #isOver = false;

  constructor(plan: Plan) {
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0xcac4e);
  }

  begin(cluster: Cluster, schedule: Schedule): void {
    this.#cluster = cluster;
    this.#schedule = schedule;
    this.#read();
  }

  #keys(): ByteString[] {
    return Array.from({ length: this.#plan.keys }, (_, key) => [
      keyOf('read', key),
      keyOf('incr', key),
    ]).flat();
  }

  /** Reads a random key at a random node, and schedules the next read. */
  #read(): void {
    if (this.#isOver) return;
    const machine = this.#random.pick(this.#cluster!.present);
    const key = this.#random.pick(this.#keys());
    this.#schedule!.after(this.#random.between(500, 10_000), () => this.#read());
    if (!machine.ready) return;
    this.#cluster!.input(machine, (node) => {
      let cache = this.#caches.get(machine);
      if (cache?.incarnation !== machine.incarnation) {
        cache = new Cache(node, machine.incarnation);
        this.#caches.set(machine, cache);
      }
      cache.get(node, key);
    });
  }

  check(): readonly string[] {
    this.#isOver = true;
    const schedule = this.#schedule!;
    schedule.runUntil(schedule.now + 1_000_000);
    const findings: string[] = [];
    const { n, strict } = this.#plan;
    for (const [machine, { incarnation, cached }] of this.#caches) {
      if (machine.incarnation !== incarnation) continue;
      for (const [key, text] of cached) {
        const options = { policy: { r: n, w: n, strict }, timeoutMs: 3000 };
        this.#cluster!.input(machine, (node) =>
          node.read(key, options, (error, row) => {
            // This read itself may have invalidated the entry.
            if (error !== undefined || !cached.has(key)) return;
            this.compared++;
            if (textOf(row) === text) return;
            findings.push(
              `a client of ${machine.id} caches ${text} for ${key}, but the store holds ${textOf(row)}`,
            );
          }),
        );
      }
    }
    schedule.runUntil(schedule.now + 3_500_000);
    return findings;
  }
}
