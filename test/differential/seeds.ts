/** The seeds of the differential tests. `DURE_DIFFERENTIAL_SEEDS="1 2 3"` chooses others. */

import { IS_LEVEL_ALL } from '../support/level.ts';

/** Returns the seeds from 1 to `count` under `npm test all`, and otherwise only the first. */
export function seedsUpTo(count: number): number[] {
  const chosen = process.env.DURE_DIFFERENTIAL_SEEDS?.split(' ').map(Number);
  return chosen ?? Array.from({ length: IS_LEVEL_ALL ? count : 1 }, (_, index) => index + 1);
}
