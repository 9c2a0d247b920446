/**
 * Blind writes race with updates of the same keys. SET, MSET over several slots and the update GETSET take different paths
 * through a node. Every request writes its own number, and GETSET returns the number that it replaced.
 * `sim/oracles/overwrites.ts` checks the history.
 */

import { Prng } from '../../src/base/prng.ts';
import { lastRequestMsOf, type Plan, raceWindowMsOf } from '../plans/plan-types.ts';
import { type Call, type Client, transaction } from './client.ts';

/** The first key shares its slot with an account of `transfers.ts`, so that slot is often lent. */
export const OVERWRITTEN_KEYS: readonly string[] = ['{key0}value', 'left value', 'right value'];

const races = 12;
const racingKinds: readonly (readonly Overwrite['kind'][])[] = [
  ['set', 'mset', 'mset'],
  ['set', 'mset', 'getset', 'getset', 'getset', 'getset'],
];

export interface Overwrite {
  /** `mset` is an MSET, or a MULTI of SETs. `get` is a read after recovery. */
  readonly kind: 'set' | 'mset' | 'getset' | 'get';
  readonly keys: readonly string[];
  /** The value that it writes. */
  readonly value: string;
  readonly call: Call;
}

export class Overwrites {
  readonly history: Overwrite[] = [];
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;

  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x0e57);
  }

  /** In each race, a blind write and a second request are sent within about two round trips. A later GETSET sees the result. */
  begin(startMs: number): void {
    const [client, random] = [this.#client, this.#random];
    const windowMs = raceWindowMsOf(this.#plan);
    for (let left = races; left > 0; left--) {
      const fromMs = startMs + random.unit() * Math.max(0, lastRequestMsOf(this.#plan) - 5 * windowMs);
      const key = random.pick(OVERWRITTEN_KEYS);
      for (const kinds of racingKinds)
        client.at(fromMs + random.unit() * windowMs, () => this.#request(random.pick(kinds), key));
      client.at(fromMs + 5 * windowMs, () => this.#request('getset', key));
    }
  }

  #request(kind: Overwrite['kind'], key: string): void {
    const random = this.#random;
    const value = String(this.history.length);
    const keys =
      kind === 'mset' ? [key, random.pick(OVERWRITTEN_KEYS.filter((each) => each !== key))] : [key];
    const commands =
      kind === 'mset' && random.chance(0.3)
        ? transaction(...keys.map((each) => ['SET', each, value]))
        : [[kind.toUpperCase(), ...keys.flatMap((each) => [each, value])]];
    const call = this.#client.send(random.pick(this.#client.cluster.present), commands);
    this.history.push({ kind, keys, value, call });
  }

  /** Call after recovery. */
  readAll(): void {
    for (const key of OVERWRITTEN_KEYS) {
      const call = this.#client.call(this.#random.pick(this.#client.cluster.present), ['GET', key]);
      this.history.push({ kind: 'get', keys: [key], value: '', call });
    }
  }
}
