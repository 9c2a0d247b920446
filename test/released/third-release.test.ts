/** A running cluster of 0.3.0 is upgraded to the present code. */

import { describe } from 'node:test';
import { THIRD_RELEASE } from './package.ts';
import { testUpgrade } from './stop-all-upgrade.ts';

describe('an upgrade from 0.3.0', () => {
  testUpgrade(THIRD_RELEASE);
});
