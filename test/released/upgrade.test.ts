/** Three nodes of the previous release are upgraded one at a time, under load. */

import { describe } from 'node:test';
import { FIFTH_RELEASE } from './package.ts';
import { testRollingUpgrade } from './rolling-upgrade.ts';

describe('a rolling upgrade of three nodes from 0.5.0', () => {
  testRollingUpgrade(FIFTH_RELEASE, 3);
});
