/**
 * Simulated clients that read one key at every node throughout a run, so that nodes keep copies of it. After the
 * recovery, a write that all replicas have stored must be visible everywhere within `COPY_AGE_MAX_MS`.
 */

import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { COPY_AGE_MAX_MS } from '../../src/node/leaderless/hot-copies.ts';
import { BODY_TOMBSTONE, KIND_STRING, rowValue } from '../../src/rows/row.ts';
import type { RunExtension } from '../run.ts';
import type { Cluster } from '../world/cluster.ts';
import type { Micros, Schedule } from '../world/schedule.ts';

const key = 'hot';
const intervalUs = 1500;
const options = { policy: { r: 1, w: 3, strict: true }, timeoutMs: 3000 };

export class HotReaders implements RunExtension {
  /** The number of reads that the running nodes have served from copies. */
  served = 0;
  #cluster!: Cluster;
  #schedule!: Schedule;
  /** The value that reads sent after `from` must return. */
  #expected: { readonly value: string; readonly from: Micros } | undefined;
  readonly #findings: Set<string> = new Set();
  #isOver = false;

  begin(cluster: Cluster, schedule: Schedule): void {
    this.#cluster = cluster;
    this.#schedule = schedule;
    this.#read();
  }

  #read(): void {
    if (this.#isOver) return;
    const expected = this.#schedule.now > (this.#expected?.from ?? Infinity) ? this.#expected : undefined;
    for (const machine of this.#cluster.present.filter(({ ready }) => ready)) {
      this.#cluster.input(machine, (node) =>
        node.read(key, {}, (error, row) => {
          const value = row && byteString(rowValue(row));
          if (error === undefined && expected === this.#expected && value !== (expected?.value ?? value))
            this.#findings.add(`${machine.id} returned ${value} after ${expected!.value} was written`);
        }),
      );
    }
    this.#schedule.after(intervalUs, () => this.#read());
  }

  check(): readonly string[] {
    const schedule = this.#schedule;
    const { present } = this.#cluster;
    for (const [at, machine] of present.entries()) {
      const value = `value ${at}`;
      const body = { kind: KIND_STRING, value: bytesOf(value), expireAt: 0 };
      this.#expected = undefined;
      this.#cluster.input(machine, (node) =>
        node.write(key, body, options, (error) => {
          // Clocks drift by a fraction of a percent.
          if (error === undefined) this.#expected = { value, from: schedule.now + COPY_AGE_MAX_MS * 1010 };
        }),
      );
      // Longer than any clock skew, which orders the writes.
      schedule.runUntil(schedule.now + 600_000);
    }
    this.#isOver = true;
    // The other oracles do not know the key.
    this.#cluster.input(present[0]!, (node) => node.write(key, BODY_TOMBSTONE, options, () => {}));
    schedule.runUntil(schedule.now + 600_000);
    for (const { node } of present) this.served += node!.stats().readsFromCopies;
    return [...this.#findings];
  }
}
