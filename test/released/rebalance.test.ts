/** A cluster of 0.3.0 that never changed its members keeps its ring through the upgrade, until the operator converts it. */

import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { ListsJson } from '../../src/http/api/topology-json.ts';
import { DURE, run } from '../support/process.ts';
import { installReleased, THIRD_RELEASE } from './package.ts';
import { temporaryNodes } from './stored.ts';

const keys = Array.from({ length: 60 }, (_, at) => `key:${at}`);

describe('four nodes of 0.3.0 with two replicas', () => {
  const names = ['n1', 'n2', 'n3', 'n4'];
  const { directory, nodes } = temporaryNodes({ nodes: names, settings: { replicas: 2 } });
  /** Returns the placement, without the leaders, which change by themselves. */
  async function listsOf(name: string): Promise<unknown> {
    const response = await fetch(nodes.url(name, '/v1/topology?lists=true'));
    const { leaders, ...placement } = ((await response.json()) as { lists: ListsJson }).lists;
    return placement;
  }

  async function assertKeys(): Promise<void> {
    await nodes.settled();
    for (const name of ['n1', 'n2'])
      for (const key of keys) assert.equal(await nodes.ask(name, 'GET', key), key);
  }

  async function rebalance(...flags: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await run([
      ...DURE,
      'rebalance',
      ...flags,
      '--node',
      `127.0.0.1:${nodes.httpPort('n1')}`,
    ]);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }

  it('keep their ring, although a node with an empty disk starts first', async () => {
    await nodes.startAll(installReleased(THIRD_RELEASE, join(directory, 'program')).command);
    await nodes.connected();
    for (const key of keys) assert.equal(await nodes.ask('n1', 'SET', key, key), 'OK');
    const lists = await listsOf('n1');
    await Promise.all(names.map((name) => nodes.stop(name)));
    rmSync(nodes.dataOf('n1'), { recursive: true });

    // Its Redis port stays closed, because it has no cluster state.
    await nodes.spawn('n1', DURE).waitForOutput(/node-ready/, 90_000);
    assert.notDeepEqual(await listsOf('n1'), lists);
    await nodes.start(names.slice(1), DURE);
    const { code, stdout } = await nodes.processes.get('n1')!.finished();
    assert.equal(code, 4);
    assert.match(stdout, /different rings/);
    assert.match(stdout, /no data is lost or damaged.*"event":"restart-needed"/);
    assert.doesNotMatch(stdout, /storage.failed/);
    await nodes.start(['n1'], DURE);
    await assertKeys();
    for (const name of names) assert.deepEqual(await listsOf(name), lists);
  });

  it('convert their ring with dure rebalance, and a second run changes nothing', async () => {
    assert.match(
      await rebalance('--plan'),
      /copies of partitions would move[\s\S]*There would be 4 replica sets, not 6\./,
    );
    assert.match(await rebalance(), /rebalance: done/);
    await assertKeys();
    assert.match(await rebalance(), /already has few replica sets; nothing was changed/);
  });
});
