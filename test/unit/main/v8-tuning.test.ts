/** The flags that a node sets are known to this V8, and buffers that it held for long are still freed. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { it } from 'node:test';

it('a process that holds 64 MiB of buffers and replaces them 20 times stays far below what it made', () => {
  const program = `
    import { setImmediate } from 'node:timers/promises';
    import { cachedDataVersionTag } from 'node:v8';
    import { collectByGrowth } from '${new URL('../../../src/main/process/v8-tuning.ts', import.meta.url)}';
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

it('objects are young when they are made, though a burst of their kind lived long', () => {
  const run = (call: string): string => {
    const program = `
      import { disablePretenuring } from '${new URL('../../../src/main/process/v8-tuning.ts', import.meta.url)}';
      ${call}
      const make = (id) => ({ id });
      %PrepareFunctionForOptimization(make);
      const burst = [];
      for (let id = 0; id < 1_000_000; id++) burst.push(make(id));
      %OptimizeFunctionOnNextCall(make);
      console.log(%InYoungGeneration(make(0)), burst.length);`;
    const flags = [
      '--allow-natives-syntax',
      '--no-concurrent-recompilation',
      '--no-maglev',
      '--single-threaded-gc',
    ];
    const young = ['--min-semi-space-size=1', '--max-semi-space-size=1'];
    const { stdout, stderr } = spawnSync(
      process.execPath,
      [...flags, ...young, '--input-type=module', '-e', program],
      {
        encoding: 'utf8',
        env: { ...process.env, FORCE_COLOR: undefined },
      },
    );
    assert.equal(stderr, '');
    return stdout;
  };
  assert.equal(run(''), 'false 1000000\n');
  assert.equal(run('disablePretenuring();'), 'true 1000000\n');
});
