/**
 * A node of 0.3.0 is killed during a rebuild, and another during its join. Each must resume from its stored state after
 * the cluster is upgraded to the present code.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { RebalanceStats } from '../../src/node/api/rebalance-stats.ts';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { Nodes } from './nodes.ts';
import { installReleased, THIRD_RELEASE } from './package.ts';

const bootstrapNodes = ['n1', 'n2', 'n3'];
const keys = Array.from({ length: 300 }, (_, i) => `key-${i}`);

/** Starts three nodes of the release with some keys, before the tests of the enclosing suite. */
function oldCluster(names: readonly string[]) {
  const directory = mkdtempSync(join(tmpdir(), 'dure-halfway-'));
  const installed = installReleased(THIRD_RELEASE, join(directory, 'program'));
  const limits = { silenceMaxMs: '3s', moveBytesPerSecond: '64KiB' };
  const nodes = new Nodes(directory, names, { partitions: 16, limits });

  before(async () => {
    await nodes.startAll(installed.command, bootstrapNodes);
    await nodes.settled();
    for (const key of keys) {
      const words = ['DURE.WITH', 'R=1', 'W=3', 'DO', 'SET', key, key.repeat(400)];
      assert.equal(await nodes.ask('n1', ...words), 'OK');
    }
  });
  after(async () => {
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  return { installed, limits, nodes };
}

async function moves(nodes: Nodes, name: string): Promise<{ phase: string; moves: RebalanceStats }> {
  return (await (await fetch(nodes.url(name, '/v1/topology'))).json()) as never;
}

/** Asserts that every key is readable through the node, and that the node has logged no loss or damage. */
async function assertAllKeys(nodes: Nodes, name: string): Promise<void> {
  for (const key of keys) {
    const read = await nodes.ask(name, 'DURE.WITH', 'PC/EC', 'DO', 'GET', key);
    assert.ok(read === key.repeat(400), `${key}: ${read.slice(0, 80)}`);
  }
  assert.doesNotMatch(
    nodes.processes.get(name)!.stdout,
    /disk-lost-rows|storage-quarantined|storage-set-aside|row-damaged/,
  );
}

describe('a node of 0.3.0 that was killed during a rebuild', () => {
  const { installed, nodes } = oldCluster(bootstrapNodes);

  it('resumes the rebuild after the upgrade', async () => {
    await nodes.stop('n3');
    await nodes.stop('n2');
    rmSync(nodes.dataOf('n2'), { recursive: true });
    nodes.spawn('n2', installed.command, bootstrapNodes);
    await nodes.ready('n2');
    // The rebuild cannot finish without n3.
    await until(
      async () => (await nodes.status('n2')).past?.vouchedLoosely === 16,
      'n2 has copied all partitions from n1',
    );
    // The progress is stored once a second.
    await until(async () => (await nodes.status('n2')).past!.sinceMs > 5000, 'n2 has stored its progress');
    await nodes.stop('n2', 'SIGKILL');
    nodes.spawn('n2', DURE, bootstrapNodes);
    await nodes.ready('n2');
    const { past } = await nodes.status('n2');
    assert.deepEqual([past?.state, past?.generation, past?.vouchedLoosely], ['lost', 1, 16]);
    await nodes.stop('n1');
    await nodes.start(['n1', 'n3'], DURE);
    await until(async () => (await nodes.status('n2')).past?.whole === true, 'n2 is rebuilt');
    await nodes.settled();
    await assertAllKeys(nodes, 'n2');
  });
});

describe('a node of 0.3.0 that was killed during its join', () => {
  const { installed, limits, nodes } = oldCluster([...bootstrapNodes, 'n4']);

  it('resumes the join after the upgrade', async () => {
    nodes.spawn('n4', installed.command, bootstrapNodes);
    await nodes.ready('n4');
    await until(
      async () => (await moves(nodes, 'n4')).moves.partitionsDone >= 3,
      'n4 has copied some partitions',
      60_000,
    );
    await nodes.stop('n4', 'SIGKILL');
    assert.equal((await moves(nodes, 'n1')).phase, 'copy');
    limits.moveBytesPerSecond = '8MiB';
    await nodes.restartAll(DURE, bootstrapNodes);
    await until(async () => (await moves(nodes, 'n4')).phase === 'steady', 'the change has ended');
    await nodes.settled();
    await assertAllKeys(nodes, 'n4');
  });
});
