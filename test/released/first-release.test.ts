/**
 * The upgrade paths of a 0.1.0 cluster, whose peer protocol the present code does not speak, with the real released packages: with
 * all nodes stopped, or node by node through 0.2.0. A present node beside 0.1.0 nodes is refused, and no data is lost.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { DURE } from '../support/process.ts';
import { useCollections, useStrings } from './commands.ts';
import { Load } from './load.ts';
import { Nodes } from './nodes.ts';
import { FIRST_RELEASE, installReleased, type ReleasedPackage, SECOND_RELEASE } from './package.ts';
import { presentClient, releasedModules, useClient } from './programs.ts';

const names = ['n1', 'n2', 'n3'];
const damage =
  /disk-lost-rows|storage-quarantined|storage-set-aside|row-damaged|frame-damaged|"event":"crashed"/;

interface OldCluster {
  readonly directory: string;
  readonly first: ReleasedPackage;
  readonly nodes: Nodes;
}

/** Starts three nodes of 0.1.0 before the tests of the enclosing suite. */
function oldCluster(): OldCluster {
  const directory = mkdtempSync(join(tmpdir(), 'dure-first-release-'));
  const first = installReleased(FIRST_RELEASE, join(directory, 'first'));
  const nodes = new Nodes(directory, names, {
    partitions: 16,
    // The default of 0.1.0, which a configuration may still spell out.
    protocolVersionMax: 5,
    // A machine that is busy with other tests is no fault of a release.
    limits: { requestTimeoutMs: '10s', silenceMaxMs: '3s', repairIntervalMs: '5s' },
  });
  before(async () => {
    await nodes.startAll(first.command);
    await nodes.settled();
  });
  after(async () => {
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });
  return { directory, first, nodes };
}

async function start(nodes: Nodes, which: readonly string[], command: readonly string[]): Promise<void> {
  for (const name of which) nodes.spawn(name, command);
  for (const name of which) await nodes.ready(name);
}

/** Every node serves every acknowledged write, and none has reported damage. */
async function assertIntact(nodes: Nodes, acknowledged: ReadonlyMap<string, string>): Promise<void> {
  for (const name of names) {
    for (const [key, value] of acknowledged)
      assert.equal(await nodes.ask(name, 'DURE.WITH', 'PC/EC', 'DO', 'GET', key), value, `${key} at ${name}`);
    const { stdout, stderr } = nodes.processes.get(name)!;
    assert.doesNotMatch(stdout + stderr, damage);
  }
}

describe('a present node beside nodes of 0.1.0', () => {
  const { first, nodes } = oldCluster();
  const acknowledged = new Map<string, string>();

  async function write(name: string, round: string): Promise<void> {
    for (let i = 0; i < 20; i++) {
      const [key, value] = [`${round}:${i}`, `${round} ${i}`];
      assert.equal(await nodes.ask(name, 'DURE.WITH', 'PC/EC', 'DO', 'SET', key, value), 'OK');
      acknowledged.set(key, value);
    }
  }

  it('is refused, and both sides log the upgrade path', async () => {
    await write('n1', 'before');
    await nodes.stop('n1');
    await start(nodes, ['n1'], DURE);
    const advice = 'runs release 0.1.0, .*upgrade every node to 0.2.0 first, or stop all nodes';
    for (const [name, words] of [
      ['n1', `"reason":"wrong protocol version.*${advice}`],
      ['n1', `"reason":"refused: wrong protocol version.*${advice}`],
      ['n2', advice],
    ] as const)
      await nodes.processes.get(name)!.says(new RegExp(`${words}.*"event":"peer-refused"`), 60_000);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /"peer-up"/);
    assert.match(await nodes.ask('n1', 'DURE.WITH', 'PC/EC', 'DO', 'SET', 'alone', 'x'), /TRYAGAIN/);
    await write('n2', 'beside');
  });

  it('does not go back by accident, but does as the manual says', async () => {
    await nodes.stop('n1');
    const { code, stderr } = await nodes.spawn('n1', first.command).finished(60_000);
    assert.equal(code, 1, stderr);
    assert.match(stderr, /a later release wrote it, and this one would misread it. Nothing was changed/);
    for (const name of ['store', 'identity.json'])
      rmSync(join(nodes.dataOf('n1'), name), { recursive: true });
    await start(nodes, ['n1'], first.command);
    await nodes.settled();
    await write('n1', 'back');
    await assertIntact(nodes, acknowledged);
  });

  it('has lost nothing once all nodes were stopped and started as present ones', async () => {
    await Promise.all(names.map((name) => nodes.stop(name)));
    await start(nodes, names, DURE);
    await nodes.settled();
    assert.match(nodes.processes.get('n1')!.stdout, /storage-converted/);
    await assertIntact(nodes, acknowledged);
  });
});

describe('an upgrade from 0.1.0 through 0.2.0, one node at a time', () => {
  const load = new Load();
  after(() => load.end());
  const { directory, first, nodes } = oldCluster();
  const addresses = (): string[] => names.map((name) => `127.0.0.1:${nodes.redisPort(name)}`);

  async function roll(command: readonly string[], round: string): Promise<void> {
    for (const name of names) {
      await nodes.stop(name);
      await start(nodes, [name], command);
      // Replicas that are compared while a busy machine keeps writing may differ each time.
      await load.pausedFor(() => nodes.settled());
      await useStrings(nodes, `${round}-${name}`);
    }
  }

  it('begins with 0.1.0 alone, which serves the present client', async () => {
    await load.addClient(await releasedModules(first), 'released', addresses());
    await load.addClient(await presentClient(), 'present', addresses());
    load.addTerminals(nodes);
    await useClient(await presentClient(), addresses(), 'a:');
  });

  it('goes to 0.2.0', () => roll(installReleased(SECOND_RELEASE, join(directory, 'second')).command, 'b'));

  it('goes on to the present code', async () => {
    await roll(DURE, 'c');
    await useCollections(nodes, 'd');
  });

  it('serves the client of 0.1.0', async () => useClient(await releasedModules(first), addresses(), 'z:'));

  it('lost no acknowledged write, and failed no request', async () => {
    await load.proceed();
    await load.end();
    assert.deepEqual(load.failures, []);
    assert.ok(load.acknowledged.size > 100);
    await assertIntact(nodes, load.acknowledged);
  });
});
