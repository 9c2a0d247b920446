/**
 * `math.random` as Redis has it: the generator of `drand48`, which gives the same numbers on every machine, and begins
 * anew with each script.
 */

import { LuaArgumentError, LuaError, type LuaFunction, type LuaState } from './state.ts';

const multiplier = 0x5deece66dn;
const addend = 0xbn;
const mask = (1n << 48n) - 1n;
/** The greatest number of 31 bits. */
const numberMax = 0x7fffffff;

export class Random48 {
  #seed = 0;
  /** Left out until the first number is wanted: most scripts want none. */
  #state: bigint | undefined = undefined;

  seed(seed: number): void {
    this.#seed = seed;
    this.#state = undefined;
  }

  /** The next number of 31 bits. */
  next(): number {
    const state = this.#state ?? (BigInt(this.#seed >>> 0) << 16n) + 0x330en;
    this.#state = (state * multiplier + addend) & mask;
    return Number(this.#state >> 17n);
  }
}

export function randomFunctions(lua: LuaState, random: Random48): Readonly<Record<string, LuaFunction>> {
  const { api } = lua;
  return {
    random: (L) => {
      const share = (random.next() % numberMax) / numberMax;
      const count = api.lua_gettop(L);
      if (count > 2) throw new LuaError('wrong number of arguments');
      if (count === 0) {
        api.lua_pushnumber(L, share);
        return 1;
      }
      const from = count === 1 ? 1 : lua.checkInteger(L, 1);
      const to = lua.checkInteger(L, count);
      if (from > to) throw new LuaArgumentError(count, 'interval is empty');
      api.lua_pushnumber(L, Math.floor(share * (to - from + 1)) + from);
      return 1;
    },
    randomseed: (L) => {
      random.seed(lua.checkInteger(L, 1));
      return 0;
    },
  };
}
