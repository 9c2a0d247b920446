/**
 * The default policy changes from PA/EC in 0.5.0 to PC/EC. With sites the two take different paths, so no node may start
 * with the one while its peers run the other.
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
  const sites = { eu1: 'eu', us1: 'us', asia1: 'asia' };
  const { directory, nodes } = temporaryNodes({ nodes: [...members, 'eu2'], settings, sites });
  const released = installReleased(FIFTH_RELEASE, join(directory, 'program')).command;
  const tryStart = (name: string): Promise<ProcessResult> =>
    nodes.spawn(name, DURE, members).finished(60_000);
  const disagreement = /the default policy is PA\/EC on \w+ but PC\/EC here[\s\S]*Set "policy: PA\/EC"/;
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

  it('refuse an upgraded node with an empty directory, at every attempt', async () => {
    await nodes.stop('asia1');
    rmSync(nodes.dataOf('asia1'), { recursive: true });
    assertRefused(await tryStart('asia1'), disagreement);
    assertRefused(await tryStart('asia1'), disagreement);
  });

  it('accept a node whose configuration keeps PA/EC', async () => {
    nodes.extraSettings.set('asia1', { policy: 'PA/EC' });
    await nodes.start(['asia1'], DURE, members);
    await nodes.settled();
    await incrementAt('asia1');
  });

  it('refuse that node again after it has gone back to 0.5.0 and to no name', async () => {
    nodes.extraSettings.delete('asia1');
    await nodes.stop('asia1');
    await nodes.start(['asia1'], released, members);
    await nodes.stop('asia1');
    assertRefused(await tryStart('asia1'), bothChoices);
    await nodes.start(['asia1'], released, members);
    await nodes.settled();
  });

  it('upgrade with unchanged configurations once PC/EC is set at run time', async () => {
    const { code, stderr } = await dureAt(nodes, 'us1', released, 'policy', 'set', '', 'PC/EC');
    assert.equal(code, 0, stderr);
    assert.equal((await checkConfig(nodes, 'eu1', members)).code, 0);
    for (const name of members) {
      await nodes.stop(name);
      if (name === 'asia1') rmSync(nodes.dataOf(name), { recursive: true });
      await nodes.start([name], DURE, members);
      await nodes.settled();
      await incrementAt(name);
    }
  });
});

describe('a cluster of 0.5.0 that gets its first site', () => {
  const members = ['n1', 'n2', 'n3'];
  const { directory, nodes } = temporaryNodes({ nodes: members, settings });
  const released = installReleased(FIFTH_RELEASE, join(directory, 'program')).command;
  const addSite = (): Promise<ProcessResult> => dureAt(nodes, 'n1', DURE, 'site', 'add', 'eu');

  before(async () => {
    await nodes.startAll(released);
    await nodes.connected();
  });

  it('cannot get it while its nodes have different defaults', async () => {
    assert.equal((await checkConfig(nodes, 'n1', members)).code, 0);
    await nodes.stop('n1');
    await nodes.start(['n1'], DURE);
    await nodes.settled();
    const { code, stderr } = await addSite();
    assert.equal(code, 1);
    assert.match(stderr, /PC\/EC on n1.*nothing was changed/);
  });

  it('gets it after the upgrade, is told the cost, and restarts without a named policy', async () => {
    await nodes.restartAll(DURE);
    await nodes.settled();
    const { code, stdout, stderr } = await addSite();
    assert.equal(code, 0, stdout + stderr);
    assert.match(stdout, /The default policy is PC\/EC\. With several sites:\n.*round trip between sites/);
    await nodes.restartAll(DURE);
    await nodes.settled();
    assert.equal(await nodes.ask('n2', 'INCR', 'count'), '(integer) 1');
  });

  it('cannot go back to 0.5.0, now that it has an id', async () => {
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
