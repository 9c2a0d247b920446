/** A cluster of 0.3.0 that never changed its members keeps its ring through the upgrade, and then compacts it by itself. */

import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { ListsJson } from '../../src/http/api/topology-json.ts';
import { DURE, run } from '../support/process.ts';
import { delay } from '../support/wait.ts';
import { installReleased, THIRD_RELEASE } from './package.ts';
import { temporaryNodes } from './stored.ts';

const keys = Array.from({ length: 60 }, (_, at) => `key:${at}`);
const counters = Array.from({ length: 12 }, (_, at) => `counter:${at}`);

describe('four nodes of 0.3.0 with two replicas', () => {
  const names = ['n1', 'n2', 'n3', 'n4'];
  const { directory, nodes } = temporaryNodes({ nodes: names, settings: { replicas: 2 } });
  /** Returns the placement, without the leaders, which change by themselves. */
  async function listsOf(name: string): Promise<Omit<ListsJson, 'leaders'>> {
    const response = await fetch(nodes.url(name, '/v1/topology?lists=true'));
    const { leaders, ...placement } = ((await response.json()) as { lists: ListsJson }).lists;
    return placement;
  }

  async function assertKeys(): Promise<void> {
    await nodes.settled();
    for (const name of ['n1', 'n2'])
      for (const key of keys) assert.equal(await nodes.ask(name, 'GET', key), key);
  }

  async function setCount(): Promise<number> {
    const { read } = await listsOf('n2');
    return new Set(read.map((list) => list.toSorted().join())).size;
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

  it('compact their ring by themselves, and lose no write that they take meanwhile', async () => {
    const { stdout } = await run([...DURE, 'status', '--node', `127.0.0.1:${nodes.httpPort('n1')}`]);
    assert.match(stdout.replace(/\s+/g, ' '), /The cluster compacts it by itself once/);
    assert.equal(await setCount(), 6);
    let rounds = 0;
    let isDone = false;
    const compacted = nodes.processes
      .get('n2')!
      .waitForOutput(/ring-compacted/, 120_000)
      .finally(() => {
        isDone = true;
      });
    const increment = async (): Promise<void> => {
      while (!isDone) {
        rounds++;
        for (const key of counters) assert.equal(await nodes.ask('n2', 'INCR', key), `(integer) ${rounds}`);
        await delay(50);
      }
    };
    await Promise.all([compacted, increment()]);
    assert.equal(await setCount(), 4);
    await assertKeys();
    for (const key of counters) assert.equal(await nodes.ask('n3', 'GET', key), String(rounds));
  });
});
