/**
 * A cluster of the previous release is upgraded, and then switched to TLS between its nodes, one node at a time and under load. It
 * follows the steps of `docs/operating/security.md`: first both kinds of connection, then TLS only.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { makeAuthority } from '../../src/adapters/net/certificate-authority.ts';
import type { NodeStatus } from '../../src/node/api/status.ts';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { Load } from './load.ts';
import { Nodes } from './nodes.ts';
import { installReleased, PREVIOUS_RELEASE } from './package.ts';

const names = ['n1', 'n2', 'n3'];

describe('an upgraded cluster that switches to TLS between nodes, one node at a time', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-to-tls-'));
  const nodes = new Nodes(directory, names, {
    partitions: 16,
    // Long timeouts, so that a busy machine does not fail the test.
    limits: { requestTimeoutMs: '10s', silenceMaxMs: '3s', repairIntervalMs: '5s' },
  });
  const load = new Load();
  const { cert, key } = makeAuthority('dure');
  const peers = {
    authorityFile: join(directory, 'authority.crt'),
    authorityKeyFile: join(directory, 'authority.key'),
  };

  before(async () => {
    writeFileSync(peers.authorityFile, cert);
    writeFileSync(peers.authorityKeyFile, key);
    const { command } = installReleased(PREVIOUS_RELEASE, join(directory, 'program'));
    await nodes.startAll(command);
    await nodes.restartAll(DURE);
    await nodes.settled();
    await load.addClient(
      'client',
      names.map((name) => `127.0.0.1:${nodes.redisPort(name)}`),
    );
    load.addTerminals(nodes);
  });
  after(async () => {
    await load.end();
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  async function restart(name: string, settings: Readonly<Record<string, unknown>>): Promise<void> {
    await nodes.stop(name);
    nodes.extraSettings.set(name, settings);
    nodes.spawn(name, DURE);
    await nodes.ready(name);
    // Under continuous writes on a busy machine, replicas may differ in every comparison.
    await load.pausedFor(() => nodes.settled());
  }

  /** Returns the nodes that their peers report as still using plain text. */
  async function plainTextNodes(): Promise<string[]> {
    const found = new Set<string>();
    for (const name of names) {
      const { reasons }: NodeStatus = await nodes.status(name);
      for (const { code, subject } of reasons) if (code === 'peer-unproven') found.add(subject);
    }
    return [...found].sort();
  }

  it('first accepts both kinds of connection, and reports the nodes without TLS', async () => {
    for (const [name, missing] of [
      ['n1', ['n2', 'n3']],
      ['n2', ['n3']],
      ['n3', []],
    ] as const) {
      await restart(name, { peers, insecure: true });
      let reported: string[] = [];
      await until(
        async () => {
          reported = await plainTextNodes();
          return reported.join() === missing.join();
        },
        () => `the nodes without TLS are ${missing}, not ${reported}`,
        60_000,
      );
    }
  });

  it('finally accepts only TLS', async () => {
    for (const name of names) await restart(name, { peers });
    // A node that restarts with its plain-text settings is rejected.
    await nodes.stop('n3');
    nodes.extraSettings.set('n3', { insecure: true });
    rmSync(join(nodes.dataOf('n3'), 'peers'), { recursive: true });
    nodes.spawn('n3', DURE);
    await until(
      () => /"n3\\" uses plain text/.test(nodes.processes.get('n1')!.stdout),
      'n1 rejects n3',
      60_000,
    );
    await nodes.processes.get('n3')!.end('SIGKILL');
    nodes.extraSettings.set('n3', { peers });
    nodes.spawn('n3', DURE);
    await nodes.ready('n3');
    await load.pausedFor(() => nodes.settled());
  });

  it('has lost no acknowledged write, and failed no request', async () => {
    await load.proceed();
    await load.end();
    assert.deepEqual(load.failures, []);
    assert.ok(load.acknowledged.size > 50);
    for (const [stored, value] of load.acknowledged) {
      assert.equal(await nodes.ask('n2', 'DURE.WITH', 'PC/EC', 'DO', 'GET', stored), value);
    }
  });
});
