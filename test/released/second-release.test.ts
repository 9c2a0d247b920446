/** A running cluster of 0.2.0 is upgraded to the present code, and then switched to atomic commands across slots. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { SECOND_RELEASE } from './package.ts';
import { BOOTSTRAP_NODES, testUpgrade } from './stop-all-upgrade.ts';

describe('an upgrade from 0.2.0', () => {
  const nodes = testUpgrade(SECOND_RELEASE);

  it('splits commands by slot until it is switched, also at a member with new data', async () => {
    await nodes.start(['n4'], DURE, BOOTSTRAP_NODES);
    await nodes.settled();
    await nodes.ask('n1', 'RPUSH', 'from', 'a', 'b', 'c', 'd');
    const move = (name: string) => nodes.ask(name, 'LMOVE', 'from', 'to', 'LEFT', 'RIGHT');
    for (const name of nodes.names) assert.match(await move(name), /CROSSSLOT/);
    assert.equal(await nodes.ask('n2', 'CONFIG', 'SET', 'cross-slot', 'atomic'), 'OK');
    for (const name of nodes.names)
      await until(async () => /atomic/.test(await nodes.ask(name, 'CONFIG', 'GET', 'cross-slot')), 'atomic');
    for (const name of nodes.names) assert.match(await move(name), /^[a-d]$/);
  });
});
