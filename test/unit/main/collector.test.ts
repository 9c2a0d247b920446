/** The flags that a node sets are known to this V8, and buffers that it held for long are still freed. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { it } from 'node:test';

it('a process that holds 64 MiB of buffers and replaces them 20 times stays far below what it made', () => {
  const program = `
    import { setImmediate } from 'node:timers/promises';
    import { cachedDataVersionTag } from 'node:v8';
    import { collectByGrowth } from '${new URL('../../../src/main/collector.ts', import.meta.url)}';
    const flags = cachedDataVersionTag();
    collectByGrowth();
    const held = [];
    let most = 0;
    for (let i = 0; i < 20 * 64; i++) {
      held[i % 64] = new Uint8Array(2 ** 20).fill(1);
      most = Math.max(most, process.memoryUsage().arrayBuffers / 2 ** 20);
      await setImmediate();
    }
    console.log(JSON.stringify({ most, isSet: cachedDataVersionTag() !== flags }));`;
  const args = ['--single-threaded-gc', '--input-type=module', '-e', program];
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  assert.equal(stderr, '');
  const { most, isSet } = JSON.parse(stdout);
  assert.ok(isSet, 'another V8: measure whether the flags still help, and name its version');
  assert.ok(most < 640, `${most} MiB at a time`);
});
