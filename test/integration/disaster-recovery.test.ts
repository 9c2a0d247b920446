/**
 * Follows the drill of docs/operating/disaster-recovery.md. Each `sh` block starts a new cluster, and the commands of the
 * `console` blocks must succeed and print what the page shows.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { TestCluster } from '../support/cluster.ts';
import { textOf } from '../support/guide.ts';
import { DURE, run } from '../support/process.ts';
import { skipWithout } from '../support/tools.ts';

async function checkSession(block: string, cluster: TestCluster, cwd: string): Promise<void> {
  for (const step of block.split(/^\$ /m).slice(1)) {
    const [command, ...expected] = step.trim().split('\n') as [string, ...string[]];
    // With -e, an error reply fails the command. With --no-raw, replies look as in a terminal.
    const line = command
      .replace(/^dure/, DURE.map((word) => `'${word}'`).join(' '))
      .replace('redis-cli -p 6371', `redis-cli -e --no-raw -p ${cluster.port}`);
    const { code, stdout, stderr } = await run(['sh', '-c', line], { cwd });
    assert.equal(code, 0, `${command}\n${stdout}\n${stderr}`);
    if (expected.length > 0) assert.deepEqual(stdout.trim().split('\n'), expected, command);
  }
}

test('the disaster recovery drill runs as documented', {
  skip: skipWithout('redis-cli'),
}, async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-drill-'));
  let cluster: TestCluster | undefined;
  context.after(async () => {
    await cluster?.close();
    rmSync(directory, { recursive: true, force: true });
  });

  const blocks = [
    ...textOf('docs/operating/disaster-recovery.md').matchAll(/^```(console|sh)\n(.*?)^```$/gms),
  ];
  const sizes = new Set<number>();
  for (const [, language, block] of blocks) {
    if (language === 'console') {
      await checkSession(block!, cluster!, directory);
      continue;
    }
    const [, nodes] = /^(?:rm -r \.dure && )?dure dev --nodes (\d+)\n$/.exec(block!) ?? assert.fail(block);
    await cluster?.close();
    cluster = await TestCluster.start({ nodes: Number(nodes), hasLongTimeouts: true });
    sizes.add(cluster.count);
    rmSync(join(directory, '.dure'), { force: true });
    symlinkSync(cluster.directory, join(directory, '.dure'));
  }
  assert.ok(sizes.size >= 2 && blocks.length >= 5, `${blocks.length} blocks, ${sizes.size} cluster sizes`);
});
