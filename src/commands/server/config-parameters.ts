/**
 * Constructors for the parameters of CONFIG GET and CONFIG SET. The composition root defines the parameters
 * and their effects.
 */

import type { Setting } from './server-context.ts';

/** Creates a parameter that cannot be changed at run time. */
export function fixedSetting(name: string, get: () => string, readOnlyHint?: string): Setting {
  return readOnlyHint === undefined ? { name, get } : { name, get, readOnlyHint };
}

/** Creates an integer parameter with inclusive bounds. */
export function integerSetting(
  name: string,
  bounds: readonly [number, number],
  get: () => number,
  set: (value: number) => void,
): Setting {
  const [min, max] = bounds;
  return {
    name,
    get: () => String(get()),
    problem: (value) => {
      if (!/^-?\d+$/.test(value)) return "argument couldn't be parsed into an integer";
      const number = Number(value);
      return number < min || number > max
        ? `argument must be between ${min} and ${max} inclusive`
        : undefined;
    },
    set: (value, done) => {
      set(Number(value));
      done();
    },
  };
}

const memoryUnits: ReadonlyMap<string, number> = new Map([
  ['', 1],
  ['b', 1],
  ['k', 1000],
  ['kb', 1024],
  ['m', 1000 ** 2],
  ['mb', 1024 ** 2],
  ['g', 1000 ** 3],
  ['gb', 1024 ** 3],
]);

/**
 * Parses a size in redis.conf syntax (`100mb`, `1g`, `5000`) into bytes. Returns undefined if it is invalid.
 */
export function memoryBytesOf(text: string): number | undefined {
  const match = /^(\d+)([a-z]*)$/i.exec(text);
  const unit = memoryUnits.get(match?.[2]?.toLowerCase() ?? 'none');
  if (match === null || unit === undefined) return undefined;
  const bytes = Number(match[1]) * unit;
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}
