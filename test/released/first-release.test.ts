/** A running cluster of 0.1.0 is upgraded to the present code. */

import { describe } from 'node:test';
import { FIRST_RELEASE } from './package.ts';
import { testUpgrade } from './stop-all-upgrade.ts';

describe('an upgrade from 0.1.0', () => {
  testUpgrade(FIRST_RELEASE);
});
