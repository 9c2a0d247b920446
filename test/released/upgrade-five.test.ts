/** Five nodes of the previous release, which have several groups and loans between them, are upgraded one at a time. */

import { describe } from 'node:test';
import { FOURTH_RELEASE } from './package.ts';
import { testRollingUpgrade } from './rolling-upgrade.ts';

describe('a rolling upgrade of five nodes from 0.4.0', () => {
  testRollingUpgrade(FOURTH_RELEASE, 5);
});
