/** A cache-aside workload: GET a key that is drawn from a Zipf distribution, and SET it after a miss. */

import type { Redis } from 'ioredis';
import { Zipf } from '../../bench/support/zipf.ts';
import { Prng } from '../../src/base/prng.ts';

export interface CacheRun {
  readonly hitRatio: number;
}

/** Two instances with the same arguments request the same keys. */
export class CacheWorkload {
  readonly #zipf: Zipf;
  readonly #prng: Prng = new Prng(1);
  readonly #value: Buffer;

  constructor(keys: number, valueBytes: number) {
    this.#zipf = new Zipf(keys);
    const bytes = new Prng(2);
    this.#value = Buffer.from(Array.from({ length: valueBytes }, () => bytes.below(256)));
  }

  /** Sends `gets` GETs, one at a time on each connection. */
  async run(connections: readonly Redis[], gets: number): Promise<CacheRun> {
    let [sent, hits] = [0, 0];
    const loop = async (connection: Redis): Promise<void> => {
      while (sent < gets) {
        sent++;
        const key = `cache:${this.#zipf.rankOf(this.#prng.unit())}`;
        if ((await connection.getBuffer(key)) !== null) hits++;
        else await connection.set(key, this.#value);
      }
    };
    await Promise.all(connections.map(loop));
    return { hitRatio: hits / gets };
  }
}

/** Returns a number from INFO. */
export async function infoNumber(connection: Redis, section: string, name: string): Promise<number> {
  return Number(new RegExp(`^${name}:(\\d+)`, 'm').exec(await connection.info(section))?.[1]);
}
