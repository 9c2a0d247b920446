/** Five nodes of the previous release, which have several groups and loans between them, are upgraded one at a time. */

import { describe } from 'node:test';
import { FIFTH_RELEASE } from './package.ts';
import { testRollingUpgrade } from './rolling-upgrade.ts';

describe('a rolling upgrade of five nodes from 0.5.0', () => {
  testRollingUpgrade(FIFTH_RELEASE, 5);
});
