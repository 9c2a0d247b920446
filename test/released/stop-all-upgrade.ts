/** The steps of `docs/operating/upgrading.md`, on three processes of a release that are under load. */

import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, it } from 'node:test';
import { makeAuthority } from '../../src/adapters/net/certificate-authority.ts';
import { DURE } from '../support/process.ts';
import { useCollections, useStrings } from './commands.ts';
import { Load } from './load.ts';
import type { Nodes } from './nodes.ts';
import { crossesSlots, FIRST_RELEASE, installReleased, type Release } from './package.ts';
import { presentClient, releasedModules, useClient } from './programs.ts';
import { temporaryNodes } from './stored.ts';
import { UpdateLoad } from './update-load.ts';

export const BOOTSTRAP_NODES: readonly string[] = ['n1', 'n2', 'n3'];

/** A node that rebuilt from its peers would hide that it could not read its data. */
export const DAMAGE: RegExp =
  /disk-lost-rows|storage-quarantined|storage-set-aside|-damaged|upgrade-stalled|"event":"crashed"/;

/** Returns the settings for TLS between nodes, with a new certificate authority in `directory`. */
function peerTls(directory: string): Record<string, unknown> {
  const { cert, key } = makeAuthority('dure');
  const peers = {
    authorityFile: join(directory, 'authority.crt'),
    authorityKeyFile: join(directory, 'authority.key'),
  };
  writeFileSync(peers.authorityFile, cert);
  writeFileSync(peers.authorityKeyFile, key);
  return { peers };
}

/** Adds the tests to the enclosing suite. Later tests find the bootstrap nodes upgraded, and may start `n4`. */
export function testUpgrade(release: Release): Nodes {
  const isFirst = release === FIRST_RELEASE;
  const load = new Load();
  after(() => load.end());
  // Long timeouts, because other tests may keep the machine busy.
  const limits = { requestTimeoutMs: '10s', silenceMaxMs: '3s', repairIntervalMs: '5s' };
  // The near cache of `useClient` holds no linearizable key.
  const policies = [{ prefix: 'z:near', policy: 'PA/EC' }];
  // A configuration may spell out the default of its release.
  const settings = { partitions: 16, limits, policies, protocolVersionMax: release.protocol };
  const { directory, nodes } = temporaryNodes({ nodes: [...BOOTSTRAP_NODES, 'n4'], settings });
  const installed = installReleased(release, join(directory, 'program'));
  const updates = new UpdateLoad(nodes, crossesSlots(release));
  const addresses = (): string[] => BOOTSTRAP_NODES.map((name) => `127.0.0.1:${nodes.redisPort(name)}`);
  const start = (names: readonly string[], command: readonly string[]) =>
    nodes.start(names, command, BOOTSTRAP_NODES);

  before(async () => {
    const security = isFirst ? {} : peerTls(directory);
    for (const name of nodes.names) nodes.extraSettings.set(name, security);
    await nodes.startAll(installed.command, BOOTSTRAP_NODES);
    await nodes.settled();
    load.addTerminals(nodes);
    if (!isFirst) load.work((i) => updates.round(i));
  });

  it('serves the present client before the upgrade', async () => {
    await useClient(await presentClient(), addresses(), 'a:');
    await load.proceed();
  });

  it('refuses a single upgraded node, and both sides log the procedure', async () => {
    await nodes.stop('n1');
    await nodes.spawn('n1', DURE, BOOTSTRAP_NODES).waitForOutput(/node-ready/, 90_000);
    const advice = 'runs release 0.3.0 or earlier, .*stop all nodes, and start them with the new release';
    for (const [name, words] of [
      ['n1', `"reason":"wrong protocol version.*${advice}`],
      ['n1', `"reason":"refused: wrong protocol version.*${advice}`],
      ['n2', advice],
    ] as const)
      await nodes.processes.get(name)!.waitForOutput(new RegExp(`${words}.*"event":"peer-refused"`), 60_000);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /"peer-up"/);
    await nodes.waitsFor('n1', 'n2, n3');
    await load.proceed();
  });

  it('lets that node roll back on the same data', async () => {
    await nodes.stop('n1');
    for (const name of isFirst ? ['store', 'identity.json'] : [])
      rmSync(join(nodes.dataOf('n1'), name), { recursive: true });
    await load.pausedFor(async () => {
      await start(['n1'], installed.command);
      await nodes.settled();
    });
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, DAMAGE);
    await load.proceed();
  });

  it('serves nothing until the last member is upgraded', async () => {
    await Promise.all([load.end(), nodes.stop('n1'), nodes.stop('n2', 'SIGKILL'), nodes.stop('n3')]);
    await start(['n1', 'n2'], DURE);
    await nodes.waitsFor('n1', 'n3');
    assert.match(await nodes.ask('n1', 'GET', 'plain:0'), /LOADING/);
    assert.match(await nodes.ask('n2', 'DURE.WITH', 'R=1', 'W=1', 'DO', 'SET', 'k', 'v'), /upgrade/);
    await start(['n3'], DURE);
    await nodes.settled();
  });

  it('has every acknowledged write', async () => {
    assert.deepEqual(load.failures, []);
    assert.ok(load.acknowledged.size > 20);
    for (const name of BOOTSTRAP_NODES)
      for (const [key, value] of load.acknowledged) assert.equal(await nodes.ask(name, 'GET', key), value);
    const { acknowledged, wrong } = await updates.verify('n1');
    // Release 0.2.0 itself loses increments under the default policy.
    if (crossesSlots(release)) assert.ok(acknowledged > 0 && wrong === 0, `${wrong} of ${acknowledged}`);
  });

  it('serves all commands, and the client of the release', async () => {
    await useStrings(nodes, 'b');
    await useCollections(nodes, 'b');
    await useClient(await releasedModules(installed), addresses(), 'z:');
    for (const { stdout, stderr } of nodes.processes.values()) assert.doesNotMatch(stdout + stderr, DAMAGE);
  });

  it('has data that the release refuses, and restarts without waiting for all members', async () => {
    await Promise.all([nodes.stop('n1'), nodes.stop('n2')]);
    const { code, stderr } = await nodes.spawn('n1', installed.command, BOOTSTRAP_NODES).finished(60_000);
    assert.equal(code, 1, stderr);
    assert.match(stderr, /a later release wrote it, and this one would misread it. Nothing was changed/);
    await start(['n1'], DURE);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /"event":"upgrade-/);
    await start(['n2'], DURE);
    await nodes.settled();
  });

  return nodes;
}
