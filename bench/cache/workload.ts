/** A cache-aside workload: GET a key that is drawn from a Zipf distribution, and SET it after a miss. */

import type { Redis } from 'ioredis';
import { Prng } from '../../src/base/prng.ts';
import { Zipf } from '../mixed/workload.ts';

export interface CacheRun {
  readonly hitRatio: number;
  readonly commands: number;
  readonly commandsPerSecond: number;
}

/** Two instances with the same arguments request the same keys. */
export class CacheWorkload {
  readonly #zipf: Zipf;
  readonly #prng: Prng = new Prng(1);
  readonly #coin: Prng = new Prng(2);
  readonly #value: Buffer;

  constructor(keys: number, valueBytes: number) {
    this.#zipf = new Zipf(keys);
    this.#value = Buffer.from(Array.from({ length: valueBytes }, () => this.#coin.below(256)));
  }

  /**
   * Sends so many GETs, one at a time on each connection.
   * @param setShare if given, this share of the GETs is followed by a SET, whether or not they miss
   */
  async run(connections: readonly Redis[], gets: number, setShare?: number): Promise<CacheRun> {
    let [sent, hits, sets] = [0, 0, 0];
    const startedAt = performance.now();
    const loop = async (connection: Redis): Promise<void> => {
      while (sent < gets) {
        sent++;
        const key = `cache:${this.#zipf.rankOf(this.#prng.unit())}`;
        const isHit = (await connection.getBuffer(key)) !== null;
        if (isHit) hits++;
        if (setShare === undefined ? isHit : !this.#coin.chance(setShare)) continue;
        sets++;
        await connection.set(key, this.#value);
      }
    };
    await Promise.all(connections.map(loop));
    const commands = gets + sets;
    const commandsPerSecond = (1000 * commands) / (performance.now() - startedAt);
    return { hitRatio: hits / gets, commands, commandsPerSecond };
  }
}

/** Returns a number from INFO. */
export async function infoNumber(connection: Redis, section: string, name: string): Promise<number> {
  return Number(new RegExp(`^${name}:(\\d+)`, 'm').exec(await connection.info(section))?.[1]);
}
