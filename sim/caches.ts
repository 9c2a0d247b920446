/**
 * Simulated clients with client-side caches, one per node. Each caches what it reads until it receives an
 * invalidation. Once the cluster has recovered and is idle, no cache may hold a stale value.
 */

import { type ByteString, byteString } from '../src/base/bytes.ts';
import { Prng } from '../src/base/prng.ts';
import type { CachingClient } from '../src/node/api/tracking.ts';
import { type Row, rowValue } from '../src/rows/row.ts';
import type { Cluster, Machine, SimulatedNode } from './cluster.ts';
import { keyOf } from './keys.ts';
import type { Plan } from './plan.ts';
import type { Guest } from './run.ts';
import type { Schedule } from './schedule.ts';

const textOf = (row: Row | undefined): string => (row === undefined ? 'nothing' : byteString(rowValue(row)));

/** A client's cache. It lasts for one incarnation of its node. */
class Cache implements CachingClient {
  readonly kept: Map<ByteString, string> = new Map();
  readonly life: number;
  readonly #reads: Set<{ readonly key: ByteString; isOld: boolean }> = new Set();
  #isBegun = false;

  constructor(node: SimulatedNode, life: number) {
    this.life = life;
    node.tracking.begin(this, [], (error) => {
      this.#isBegun = error === undefined;
    });
  }

  invalidate(key: ByteString | undefined): void {
    if (key === undefined) this.kept.clear();
    else this.kept.delete(key);
    for (const read of this.#reads) if (key === undefined || read.key === key) read.isOld = true;
  }

  get(node: SimulatedNode, key: ByteString): void {
    if (!this.#isBegun || this.kept.has(key)) return;
    const read = { key, isOld: false };
    this.#reads.add(read);
    node.tracking.track(this, key);
    node.read(key, {}, (error, row) => {
      this.#reads.delete(read);
      if (error === undefined && !read.isOld) this.kept.set(key, textOf(row));
    });
  }
}

export class Caches implements Guest {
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
      if (cache?.life !== machine.life) {
        cache = new Cache(node, machine.life);
        this.#caches.set(machine, cache);
      }
      cache.get(node, key);
    });
  }

  judge(): readonly string[] {
    this.#isOver = true;
    const schedule = this.#schedule!;
    schedule.runUntil(schedule.now + 1_000_000);
    const wrong: string[] = [];
    const { n, strict } = this.#plan;
    for (const [machine, { life, kept }] of this.#caches) {
      if (machine.life !== life) continue;
      for (const [key, text] of kept) {
        const options = { policy: { r: n, w: n, strict }, timeoutMs: 3000 };
        this.#cluster!.input(machine, (node) =>
          node.read(key, options, (error, row) => {
            // This read itself may have invalidated the entry.
            if (error !== undefined || !kept.has(key)) return;
            this.compared++;
            if (textOf(row) === text) return;
            wrong.push(
              `a client of ${machine.id} caches ${text} for ${key}, but the store holds ${textOf(row)}`,
            );
          }),
        );
      }
    }
    schedule.runUntil(schedule.now + 3_500_000);
    return wrong;
  }
}
