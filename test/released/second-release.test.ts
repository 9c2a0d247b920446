/** A running cluster of 0.2.0 is upgraded to the present code. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DURE } from '../support/process.ts';
import { SECOND_RELEASE } from './package.ts';
import { BOOTSTRAP_NODES, testUpgrade } from './stop-all-upgrade.ts';

describe('an upgrade from 0.2.0', () => {
  const nodes = testUpgrade(SECOND_RELEASE);

  it('runs commands across slots, also at a member with new data', async () => {
    await nodes.start(['n4'], DURE, BOOTSTRAP_NODES);
    await nodes.settled();
    await nodes.ask('n1', 'RPUSH', 'from', ...nodes.names);
    for (const name of nodes.names)
      assert.equal(await nodes.ask(name, 'LMOVE', 'from', 'to', 'LEFT', 'RIGHT'), name);
  });
});
