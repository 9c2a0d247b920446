/** `dure top` and `dure usage` during a rolling upgrade from 0.5.0, which has neither. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { DURE, run } from '../support/process.ts';
import { FIFTH_RELEASE, installReleased } from './package.ts';
import { temporaryNodes } from './stored.ts';

describe('reports on keys while members run 0.5.0', () => {
  const { directory, nodes } = temporaryNodes({ nodes: ['n1', 'n2', 'n3'], settings: { partitions: 16 } });
  const dure = (command: string) => run([...DURE, command, '--node', `127.0.0.1:${nodes.httpPort('n1')}`]);

  it('name those members, and count all keys at an upgraded one', async () => {
    await nodes.startAll(installReleased(FIFTH_RELEASE, join(directory, 'program')).command);
    for (let i = 0; i < 50; i++) await nodes.ask('n1', 'SET', `user:${i}`, 'v');
    const before = await dure('usage');
    assert.match(before.stderr, /n1 runs Dure 0\.5\.0, which has no "dure usage"/);
    assert.equal(before.code, 1);

    await nodes.settled();
    await nodes.stop('n3');
    await nodes.start(['n3'], DURE);
    await nodes.settled();
    const usage = await dure('usage');
    assert.match(usage.stdout, /^50 keys in /, usage.stderr);
    assert.match(usage.stderr, /n2 was not read: it runs a release without this report/);
    const top = await dure('top');
    assert.match(top.stderr, /the clients of n1 are not included: it runs a release without this report/);
    assert.deepEqual([usage.code, top.code], [0, 1]);
  });
});
