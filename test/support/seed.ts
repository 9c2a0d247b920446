/**
 * The seed of every random test, which `DURE_TEST_SEED` overrides. `npm test` loads this file into each test process, so
 * that a failure can be reproduced.
 */

import * as fc from 'fast-check';

const text = process.env.DURE_TEST_SEED ?? '1';
if (!/^-?\d{1,10}$/.test(text) || (Number(text) | 0) !== Number(text))
  throw new Error(`DURE_TEST_SEED=${text}: expected a whole number from ${-(2 ** 31)} to ${2 ** 31 - 1}`);

export const seed: number = Number(text);

fc.configureGlobal({ ...fc.readConfigureGlobal(), seed });
