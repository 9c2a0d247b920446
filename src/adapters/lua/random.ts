/**
 * `math.random` as in Redis: the `drand48` generator, which is the same on every platform. It is reseeded for
 * each script.
 */

import { LuaArgumentError, LuaError, type LuaFunction, type LuaState } from './state.ts';

const multiplier = 0x5deece66dn;
const addend = 0xbn;
const mask = (1n << 48n) - 1n;
/** The largest 31-bit integer. */
const numberMax = 0x7fffffff;

export class Random48 {
  #seed = 0;
  /** Initialized lazily, because most scripts use no random numbers. */
  #state: bigint | undefined = undefined;

  seed(seed: number): void {
    this.#seed = seed;
    this.#state = undefined;
  }

  /** Returns the next 31-bit integer. */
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
