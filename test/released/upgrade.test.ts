/** Three nodes of the previous release are upgraded one at a time, under load. */

import { describe } from 'node:test';
import { PREVIOUS_RELEASE } from './package.ts';
import { testRollingUpgrade } from './rolling-upgrade.ts';

describe(`a rolling upgrade of three nodes from ${PREVIOUS_RELEASE.version}`, () => {
  testRollingUpgrade(PREVIOUS_RELEASE, 3);
});
