/** A running cluster of 0.4.0 refuses a node of the present code. Both upgrade steps that the refusal names work. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { DURE } from '../support/process.ts';
import { FIFTH_RELEASE, FOURTH_RELEASE, installReleased } from './package.ts';
import { DAMAGE } from './stop-all-upgrade.ts';
import { temporaryNodes } from './stored.ts';

describe('an upgrade from 0.4.0', () => {
  const names = ['n1', 'n2', 'n3'];
  // Long timeouts, because other tests may keep the machine busy.
  const limits = { requestTimeoutMs: '10s', silenceMaxMs: '3s' };
  // A configuration may spell out the default of its release.
  const settings = { partitions: 16, limits, protocolVersionMax: FOURTH_RELEASE.protocol };
  const { directory, nodes } = temporaryNodes({ nodes: names, settings });
  const released = installReleased(FOURTH_RELEASE, join(directory, 'fourth')).command;
  let count = 0;

  async function incrementAt(...through: readonly string[]): Promise<void> {
    for (const name of through) assert.equal(await nodes.ask(name, 'INCR', 'count'), `(integer) ${++count}`);
  }

  before(async () => {
    await nodes.startAll(released);
    await nodes.connected();
    await incrementAt(...names);
  });

  it('refuses a single upgraded node, and both sides log the upgrade step', async () => {
    await nodes.stop('n1');
    await nodes.start(['n1'], DURE);
    const advice = 'runs release 0.4.0, .*upgrade all nodes to 0.5.0 first, or stop all nodes';
    for (const [name, words] of [
      ['n1', `"reason":"wrong protocol version.*${advice}`],
      ['n1', `"reason":"refused: wrong protocol version.*${advice}`],
      ['n2', advice],
    ] as const)
      await nodes.processes.get(name)!.waitForOutput(new RegExp(`${words}.*"event":"peer-refused"`), 60_000);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /"peer-up"/);
    assert.match(await nodes.ask('n1', 'INCR', 'count'), /^\(error\) /);
    await incrementAt('n2', 'n3');
  });

  it('lets that node continue with 0.5.0, since 0.4.0 refuses its data format', async () => {
    await nodes.stop('n1');
    const { code, stderr } = await nodes.spawn('n1', released).finished(60_000);
    assert.equal(code, 1);
    assert.match(stderr, /has format 4, and this release/);
    await nodes.start(['n1'], installReleased(FIFTH_RELEASE, join(directory, 'fifth')).command);
    await nodes.settled();
    await incrementAt(...names);
  });

  it('serves after all nodes were stopped and upgraded', async () => {
    await nodes.restartAll(DURE);
    await nodes.settled();
    await incrementAt(...names);
    for (const { stdout, stderr } of nodes.processes.values()) assert.doesNotMatch(stdout + stderr, DAMAGE);
  });
});
