/** Written fallbacks, for the tests of the simulation's oracles. */

import type { Fallback } from '../../sim/monitors/fallbacks.ts';

/** Returns a justified fallback at node 0. Times are in microseconds. */
export function fallbackOf(
  kind: Fallback['kind'],
  key: string,
  at: number,
  more: Partial<Fallback> = {},
): Fallback {
  const text = `a fell back with ${key}`;
  return {
    node: 0,
    at,
    kind,
    isSplit: false,
    keys: [key],
    isJustified: true,
    settledAt: Infinity,
    text,
    ...more,
  };
}
