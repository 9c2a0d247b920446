/**
 * A cluster of the previous release, with TLS between its nodes, upgraded one node at a time to the present code while it is read
 * and written. Releases are mixed for as long as one likes, so at each step the cluster does all that the release could: strict
 * and siblings, policies, FLUSHALL, members that join. A node goes back to the release too, by the steps of
 * `docs/operating/upgrading.md`.
 *
 * Clients and embedded nodes of the release are used with present nodes, and present clients with nodes of the release.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import type { EmbeddedNode } from '../../embed/index.ts';
import { makeAuthority } from '../../src/adapters/net/certificate-authority.ts';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { useCollections, useStrings } from './commands.ts';
import { runClientGuide, runEmbeddingGuide } from './guides.ts';
import { Load } from './load.ts';
import { Nodes } from './nodes.ts';
import { installReleased, type Release, SECOND_RELEASE } from './package.ts';
import { type Modules, presentModules, releasedModules, useClient, useEmbedded } from './programs.ts';
import { UpdateLoad } from './update-load.ts';

const founders = ['n1', 'n2', 'n3'];

/** Settings for TLS between nodes, by a certificate authority in `directory`. */
function peerTls(directory: string): object {
  const { cert, key } = makeAuthority('dure');
  const peers = {
    authorityFile: join(directory, 'authority.crt'),
    authorityKeyFile: join(directory, 'authority.key'),
  };
  writeFileSync(peers.authorityFile, cert);
  writeFileSync(peers.authorityKeyFile, key);
  return { peers };
}

function testUpgrade(release: Release): void {
  const directory = mkdtempSync(join(tmpdir(), 'dure-upgrade-'));
  const installed = installReleased(release, join(directory, 'program'));
  const security = peerTls(directory);
  const nodes = new Nodes(directory, [...founders, 'n4', 'app'], {
    ...security,
    partitions: 16,
    // A machine that is busy with other tests is no fault of a release.
    limits: { requestTimeoutMs: '10s', silenceMaxMs: '3s', repairIntervalMs: '5s' },
  });
  const load = new Load();
  const updates = new UpdateLoad(nodes);
  let [released, present]: Modules[] = [];
  let app: EmbeddedNode<unknown> | undefined;
  const addresses = (): string[] => founders.map((name) => `127.0.0.1:${nodes.redisPort(name)}`);

  before(async () => {
    await nodes.choosePorts();
    for (const name of founders) nodes.spawn(name, installed.command, founders);
    for (const name of founders) await nodes.ready(name);
    await nodes.settled();
    [released, present] = [await releasedModules(installed), await presentModules()];
    await load.addClient(released, 'released', addresses());
    await load.addClient(present, 'present', addresses());
    load.addTerminals(nodes);
    load.work((i) => updates.round(i));
  });
  after(async () => {
    await load.end();
    await app?.close({ graceMs: 0 });
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  /** Replicas that are compared while a busy machine keeps writing may differ each time. */
  const settled = (): Promise<void> => load.pausedFor(() => nodes.settled());

  /** Stops a node, and starts it on the same data as the other release. */
  async function replace(name: string, command: readonly string[]): Promise<void> {
    await nodes.stop(name);
    nodes.spawn(name, command, founders);
    await nodes.ready(name);
    await settled();
  }

  async function talk(round: string): Promise<void> {
    await useStrings(nodes, round);
    await useCollections(nodes, round);
  }

  /**
   * Checks the load's writes so far. While releases are mixed, the default policy may lose increments, and an update
   * whose leader changes may get UNKNOWN. Both are only reported.
   */
  async function verifyMixed(test: TestContext): Promise<void> {
    await load.pausedFor(async () => {
      for (const [key, value] of load.acknowledged)
        assert.equal(await nodes.ask('n1', 'DURE.WITH', 'PC/EC', 'DO', 'GET', key), value);
      const { acknowledged, wrong } = await updates.verify('n1');
      const errors = updates.errors.splice(0);
      test.diagnostic(
        `${wrong} of ${acknowledged} increments under the default policy lost; errors: [${errors}]`,
      );
    });
  }

  it('begins with the release alone, and the present client is served by it', async () => {
    await talk('a');
    await useClient(present!, addresses(), 'a:');
  });

  it('goes on with the first node', async () => {
    await replace('n1', DURE);
    await talk('b');
    await useClient(present!, addresses(), 'b:');
  });

  it('goes back on the same data, and forth again', async () => {
    await replace('n1', installed.command);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /disk-lost-rows/);
    await talk('c');
    await replace('n1', DURE);
    assert.doesNotMatch(
      nodes.processes.get('n1')!.stdout,
      /disk-lost-rows|storage-quarantined|storage-set-aside|row-damaged/,
    );
  });

  it('rebuilds a node that goes back after a crash, since the release cannot read the journal', async () => {
    await talk('e');
    await load.pausedFor(async () => {
      await nodes.stop('n1', 'SIGKILL');
      nodes.spawn('n1', installed.command, founders);
      await nodes.ready('n1');
      await nodes.settled();
    });
    assert.match(nodes.processes.get('n1')!.stdout, /disk-lost-rows/);
    await replace('n1', DURE);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /disk-lost-rows/);
  });

  it('takes in a member while both are there, which the release could', async () => {
    nodes.spawn('n4', DURE, founders);
    await nodes.ready('n4');
    await until(
      async () =>
        ((await (await fetch(nodes.url('n2', '/v1/topology'))).json()) as { phase: string }).phase ===
        'steady',
      'the change has ended',
      90_000,
    );
    await settled();
    await talk('d');
  });

  it('has lost no string, set member or linearizable increment so far', verifyMixed);

  it('forgets everything at once, at the word of either', async () => {
    for (const [name, other] of [
      ['n1', 'n3'],
      ['n3', 'n1'],
    ] as const) {
      await load.pausedFor(async () => {
        assert.equal(await nodes.ask(name, 'SET', 'flushed', 'x'), 'OK');
        assert.equal(await nodes.ask(name, 'FLUSHALL'), 'OK');
        load.acknowledged.clear();
        updates.reset();
        for (const each of nodes.terminals.keys()) {
          assert.equal(await nodes.ask(each, 'GET', 'flushed'), '(nil)');
          assert.equal(await nodes.ask(each, 'DBSIZE'), '(integer) 0');
        }
        assert.equal(await nodes.ask(other, 'SET', 'flushed', 'again'), 'OK');
        assert.equal(await nodes.ask(name, 'GET', 'flushed'), 'again');
      });
    }
  });

  it('goes on with the others', async () => {
    for (const name of ['n2', 'n3']) {
      await replace(name, DURE);
      await talk(name);
    }
    assert.equal(await nodes.ask('n2', 'ACL', 'SETUSER', 'bob', 'on'), 'OK');
    assert.match(await nodes.ask('n4', 'ACL', 'USERS'), /bob/);
  });

  it('has lost none of them by the end of the upgrade', verifyMixed);

  it('then counts exactly under the default policy through a rolling restart', async () => {
    for (const name of founders) await replace(name, DURE);
    await load.pausedFor(async () => {
      const { acknowledged, wrong } = await updates.verify('n1');
      assert.ok(acknowledged > 0);
      assert.equal(wrong, 0);
      assert.deepEqual(updates.errors, []);
    });
  });

  async function switchTo(mode: string): Promise<void> {
    assert.equal(await nodes.ask('n2', 'CONFIG', 'SET', 'cross-slot', mode), 'OK');
    for (const name of nodes.terminals.keys())
      await until(async () => (await nodes.ask(name, 'CONFIG', 'GET', 'cross-slot')).includes(mode), mode);
  }

  it('splits commands by slot until it is switched, also at the member with new data', async () => {
    await nodes.ask('n1', 'RPUSH', 'from', 'a', 'b', 'c', 'd');
    const move = (name: string) => nodes.ask(name, 'LMOVE', 'from', 'to', 'LEFT', 'RIGHT');
    for (const name of nodes.terminals.keys()) assert.match(await move(name), /CROSSSLOT/);
    await switchTo('atomic');
    for (const name of nodes.terminals.keys()) assert.match(await move(name), /^[a-d]$/);
  });

  it('goes back on the same data once the loans are returned, and forth again', async () => {
    await switchTo('split');
    for (const name of nodes.terminals.keys()) {
      const metrics = async () => (await fetch(nodes.url(name, '/metrics'))).text();
      await until(async () => /^dure_slots_borrowed\S* 0$/m.test(await metrics()), 'no slot is borrowed');
    }
    await replace('n1', installed.command);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /disk-lost-rows/);
    assert.equal(await nodes.ask('n1', 'RPUSH', 'to', 'e'), '(integer) 5');
    await replace('n1', DURE);
    assert.equal(await nodes.ask('n1', 'LRANGE', 'to', '0', '-1'), '[a, b, c, d, e]');
  });

  it('serves the client of the release, and an embedded node of it as a member', async () => {
    await useClient(released!, addresses(), 'z:');
    app = await useEmbedded(released!, {
      ...security,
      nodeId: 'app',
      dataDir: nodes.dataOf('app'),
      join: founders.map((name) => nodes.url(name, '')),
      ports: { peer: nodes.redisPort('app') + 1000 },
    });
    assert.equal(app.members().length, 5);
    await app.put('from the application', 'x');
    assert.equal(await nodes.ask('n2', 'GET', 'from the application'), '"x"');
  });

  it('lost no acknowledged write, and failed no request', async () => {
    const rounds = load.rounds;
    await until(() => load.rounds > rounds + 30, 'the load goes on');
    await load.end();
    assert.deepEqual(load.failures, []);
    assert.ok(load.acknowledged.size > 100);
    await updates.verify('n1');
    for (const name of nodes.terminals.keys()) {
      for (const [key, value] of load.acknowledged)
        assert.equal(await nodes.ask(name, 'DURE.WITH', 'PC/EC', 'DO', 'GET', key), value);
    }
    for (const { stdout, stderr } of nodes.processes.values())
      assert.doesNotMatch(stdout + stderr, /frame-damaged|"event":"crashed"/);
  });

  it('runs the programs of its guides with the present package', async () => {
    await runClientGuide(release, directory, addresses());
    await runEmbeddingGuide(release, directory);
  });
}

describe(`an upgrade from ${SECOND_RELEASE.version}, one node at a time`, () => testUpgrade(SECOND_RELEASE));
