/**
 * The default policy changes from PA/EC in 0.5.0 to PC/EC. With sites the two take different paths, so no node may start
 * with the one while its peers run the other. All nodes stop for an upgrade from 0.5.0.
 */

import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { DURE, type ProcessResult, run } from '../support/process.ts';
import type { Nodes } from './nodes.ts';
import { FIFTH_RELEASE, installReleased } from './package.ts';
import { converge, temporaryNodes } from './stored.ts';

// Long timeouts, because other tests may keep the machine busy.
const settings = { partitions: 16, limits: { requestTimeoutMs: '10s', silenceMaxMs: '3s' } };
const sites = { eu1: 'eu', us1: 'us', asia1: 'asia' };
const disagreement = /the default policy is PA\/EC on \w+ but PC\/EC here[\s\S]*Set "policy: PA\/EC"/;
const bothChoices = /To keep PA\/EC, add "policy: PA\/EC"[\s\S]*To adopt PC\/EC.*dure policy set "" PC\/EC/;

/** Runs a command against a node. */
function dureAt(
  nodes: Nodes,
  name: string,
  command: readonly string[],
  ...words: string[]
): Promise<ProcessResult> {
  return run([...command, ...words, '--node', `127.0.0.1:${nodes.httpPort(name)}`]);
}

function checkConfig(nodes: Nodes, name: string, members: readonly string[]): Promise<ProcessResult> {
  return run([...DURE, 'config', 'check', ...nodes.configure(name, members).slice(1)]);
}

function assertRefused({ code, stdout, stderr }: ProcessResult, message: RegExp): void {
  assert.equal(code, 2, stdout + stderr);
  assert.match(stderr, message);
}

describe('three sites of 0.5.0 that name no default policy', () => {
  const members = ['eu1', 'us1', 'asia1'];
  const { directory, nodes } = temporaryNodes({ nodes: [...members, 'eu2'], settings, sites });
  const released = installReleased(FIFTH_RELEASE, join(directory, 'program')).command;
  const tryStart = (name: string): Promise<ProcessResult> =>
    nodes.spawn(name, DURE, members).finished(60_000);
  let count = 0;

  /** Increments a counter in one site, and waits until all sites have it. */
  async function incrementAt(name: string): Promise<void> {
    assert.equal(await nodes.ask(name, 'INCR', 'count'), `(integer) ${++count}`);
    for (const each of members) await converge(nodes, each, [{ words: ['GET', 'count'], reply: `${count}` }]);
  }

  before(async () => {
    await nodes.startAll(released, members);
    await nodes.settled();
    await incrementAt('eu1');
  });

  it('fail dure config check, which explains both choices', async () => {
    assertRefused(await checkConfig(nodes, 'eu1', members), bothChoices);
  });

  it('refuse a new node before it joins', async () => {
    nodes.extraSettings.set('eu2', { site: 'eu' });
    assertRefused(await tryStart('eu2'), disagreement);
    assert.equal((await nodes.status('eu1')).members.length, members.length);
  });

  it('refuse an upgraded node, also one that alone names PC/EC, and 0.5.0 starts again', async () => {
    await nodes.stop('eu1');
    assertRefused(await tryStart('eu1'), bothChoices);
    nodes.extraSettings.set('eu1', { policy: 'PC/EC' });
    assertRefused(await checkConfig(nodes, 'eu1', members), disagreement);
    assertRefused(await tryStart('eu1'), disagreement);
    nodes.extraSettings.delete('eu1');
    await nodes.start(['eu1'], released, members);
    await nodes.settled();
    await incrementAt('eu1');
  });

  it('upgrade with unchanged configurations once PC/EC is set at run time', async () => {
    const { code, stderr } = await dureAt(nodes, 'us1', released, 'policy', 'set', '', 'PC/EC');
    assert.equal(code, 0, stderr);
    assert.equal((await checkConfig(nodes, 'eu1', members)).code, 0);
    await Promise.all(members.map((name) => nodes.stop(name)));
    rmSync(nodes.dataOf('asia1'), { recursive: true });
    await nodes.start(members, DURE, members);
    await nodes.settled();
    for (const name of members) await incrementAt(name);
  });
});

describe('three sites of 0.5.0 that keep PA/EC, and await their last member', () => {
  const members = ['eu1', 'us1', 'asia1'];
  const { directory, nodes } = temporaryNodes({ nodes: members, settings, sites });

  it('refuse an emptied node that does not name it, at every attempt, and accept one that does', async () => {
    await nodes.startAll(installReleased(FIFTH_RELEASE, join(directory, 'program')).command);
    await nodes.settled();
    assert.equal(await nodes.ask('eu1', 'INCR', 'count'), '(integer) 1');
    for (const name of members) await converge(nodes, name, [{ words: ['GET', 'count'], reply: '1' }]);
    await Promise.all(members.map((name) => nodes.stop(name)));
    for (const name of ['eu1', 'us1']) nodes.extraSettings.set(name, { policy: 'PA/EC' });
    await nodes.start(['eu1', 'us1'], DURE);
    rmSync(nodes.dataOf('asia1'), { recursive: true });
    for (let left = 2; left > 0; left--)
      assertRefused(await nodes.spawn('asia1', DURE).finished(60_000), disagreement);
    nodes.extraSettings.set('asia1', { policy: 'PA/EC' });
    await nodes.start(['asia1'], DURE);
    await nodes.settled();
    assert.equal(await nodes.ask('asia1', 'INCR', 'count'), '(integer) 2');
  });
});

describe('a cluster of 0.5.0 that gets its first site', () => {
  const members = ['n1', 'n2', 'n3'];
  const { directory, nodes } = temporaryNodes({ nodes: members, settings });
  const released = installReleased(FIFTH_RELEASE, join(directory, 'program')).command;

  before(async () => {
    await nodes.startAll(released);
    await nodes.connected();
  });

  it('cannot be upgraded one node at a time, and the nodes of both releases say what to do', async () => {
    assert.equal((await checkConfig(nodes, 'n1', members)).code, 0);
    await nodes.stop('n1');
    await nodes.start(['n1'], DURE);
    for (const name of ['n1', 'n2'])
      await nodes.processes
        .get(name)!
        .waitForOutput(/is too old for a rolling upgrade.*stop all nodes/, 60_000);
    const reached = (await nodes.status('n1')).members.filter(({ reachable }) => reachable);
    assert.deepEqual(
      reached.map(({ id }) => id),
      ['n1'],
    );
  });

  it('gets it after the upgrade, is told the cost, and restarts without a named policy', async () => {
    await nodes.restartAll(DURE);
    await nodes.settled();
    const { code, stdout, stderr } = await dureAt(nodes, 'n1', DURE, 'site', 'add', 'eu');
    assert.equal(code, 0, stdout + stderr);
    assert.match(stdout, /The default policy is PC\/EC\. With several sites:\n.*round trip between sites/);
    await nodes.restartAll(DURE);
    await nodes.settled();
    assert.equal(await nodes.ask('n2', 'INCR', 'count'), '(integer) 1');
  });

  it('cannot go back to 0.5.0', async () => {
    await nodes.stop('n1');
    const { code, stderr } = await nodes.spawn('n1', released).finished(60_000);
    assert.equal(code, 1);
    assert.match(stderr, /has format 5, and this release, 0\.5\.0/);
  });
});

describe('a cluster that got its first site under 0.5.0', () => {
  const members = ['n1', 'n2', 'n3'];
  const { directory, nodes } = temporaryNodes({ nodes: members, settings });
  const released = installReleased(FIFTH_RELEASE, join(directory, 'program')).command;

  it('is refused, although no configuration names the site', async () => {
    await nodes.startAll(released);
    await nodes.settled();
    const { code, stdout, stderr } = await dureAt(nodes, 'n1', released, 'site', 'add', 'eu');
    assert.equal(code, 0, stdout + stderr);
    assertRefused(await checkConfig(nodes, 'n1', members), bothChoices);
    await nodes.stop('n1');
    assertRefused(await nodes.spawn('n1', DURE).finished(60_000), bothChoices);
  });
});
