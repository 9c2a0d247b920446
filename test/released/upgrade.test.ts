/** Three nodes of the previous release are upgraded one at a time, under load. */

import { describe } from 'node:test';
import { FOURTH_RELEASE } from './package.ts';
import { testRollingUpgrade } from './rolling-upgrade.ts';

describe('a rolling upgrade of three nodes from 0.4.0', () => {
  testRollingUpgrade(FOURTH_RELEASE, 3);
});
