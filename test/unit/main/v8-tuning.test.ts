/** This V8 knows the flags that a node sets, and they have the intended effect on garbage collection. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { constants } from 'node:perf_hooks';
import { it } from 'node:test';
import { fileURLToPath } from 'node:url';

it('a process that replaces its 64 MiB of buffers 20 times holds less than half of all that it allocated', () => {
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

it('replaced buffers are freed sooner near the memory budget', () => {
  const peakMiB = (budgetBytes: number): number => {
    const program = `
      import { setImmediate, setTimeout } from 'node:timers/promises';
      import { collectByGrowth, collectEagerlyNear } from '${new URL('../../../src/main/process/v8-tuning.ts', import.meta.url)}';
      collectByGrowth();
      collectEagerlyNear(${budgetBytes});
      await setTimeout(200);
      const held = [];
      let most = 0;
      for (let i = 0; i < 8 * 256; i++) {
        held[i % 256] = new Uint8Array(2 ** 20);
        most = Math.max(most, process.memoryUsage().arrayBuffers);
        await setImmediate();
      }
      console.log(String(most / 2 ** 20));`;
    const args = ['--single-threaded-gc', '--input-type=module', '-e', program];
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    assert.equal(stderr, '');
    return Number(stdout);
  };
  const [near, far] = [peakMiB(1), peakMiB(2 ** 50)];
  assert.ok(near < 0.9 * far, `${near} MiB near the budget, and ${far} MiB far from it`);
});

it('new objects start in the young generation, even after a burst of long-lived ones from the same site', () => {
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

it('a function stays optimized through an idle period in which its class has no instance', () => {
  const source = fileURLToPath(new URL('../../../src/main/process/v8-tuning.ts', import.meta.url));
  const run = (call: string, waitMs: number): string => {
    // The setup is synchronous, so that the collection follows it.
    const program = `
      const { retainOptimizedCode } = require(${JSON.stringify(source)});
      ${call}
      // Growth of the old generation schedules the idle collection, and each major one restarts its delay.
      globalThis.held = { ['x'.repeat(2_000_000)]: 1 };
      gc();
      globalThis.Update = class { constructor(id) { this.id = id; } };
      const idOf = (update) => update.id;
      const serve = () => idOf(new Update(1));
      %PrepareFunctionForOptimization(idOf);
      serve();
      %OptimizeFunctionOnNextCall(idOf);
      serve();
      const before = %ActiveTierIsTurbofan(idOf);
      const report = () => {
        console.log([before, %ActiveTierIsTurbofan(idOf)].join());
        process.exit();
      };
      setTimeout(report, ${waitMs});
      setInterval(() => {}, 10);
      const optimizedAt = performance.now();
      new PerformanceObserver((list) => {
        if (list.getEntries().some(({ detail, startTime }) => startTime > optimizedAt && detail.kind === ${constants.NODE_PERFORMANCE_GC_MAJOR})) report();
      }).observe({ type: 'gc' });`;
    // The collection then starts without waiting for a low allocation rate.
    const soon = [
      '--memory-saver-mode',
      '--gc-memory-reducer-start-delay-ms=100',
      '--memory-reducer-delay-ms=100',
    ];
    const args = ['--allow-natives-syntax', '--expose-gc', '--single-threaded', ...soon, '-e', program];
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 60_000 });
    assert.equal(stderr, '');
    return stdout;
  };
  assert.equal(run('', 50_000), 'true,false\n');
  assert.equal(run('retainOptimizedCode();', 3000), 'true,true\n');
});

it('a function stays optimized through many major collections during which it does not run', () => {
  const run = (call: string): string => {
    const program = `
      import { retainOptimizedCode } from '${new URL('../../../src/main/process/v8-tuning.ts', import.meta.url)}';
      ${call}
      globalThis.Update = class { constructor(id) { this.id = id; } };
      const idOf = (update) => update.id;
      const serve = () => idOf(new Update(1));
      %PrepareFunctionForOptimization(idOf);
      serve();
      %OptimizeFunctionOnNextCall(idOf);
      serve();
      const before = %ActiveTierIsTurbofan(idOf);
      for (let count = 0; count < 20; count++) gc();
      console.log([before, %ActiveTierIsTurbofan(idOf)].join());`;
    const flags = [
      '--allow-natives-syntax',
      '--expose-gc',
      '--no-concurrent-recompilation',
      '--input-type=module',
    ];
    const { stdout, stderr } = spawnSync(process.execPath, [...flags, '-e', program], { encoding: 'utf8' });
    assert.equal(stderr, '');
    return stdout;
  };
  assert.equal(run(''), 'true,false\n');
  assert.equal(run('retainOptimizedCode();'), 'true,true\n');
});
