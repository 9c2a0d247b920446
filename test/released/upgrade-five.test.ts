/** Five nodes of the previous release, which have several groups and loans between them, are upgraded one at a time. */

import { describe } from 'node:test';
import { PREVIOUS_RELEASE } from './package.ts';
import { testRollingUpgrade } from './rolling-upgrade.ts';

describe(`a rolling upgrade of five nodes from ${PREVIOUS_RELEASE.version}`, () => {
  testRollingUpgrade(PREVIOUS_RELEASE, 5);
});
