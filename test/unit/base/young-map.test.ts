/** The table of in-flight requests must not promote completed requests to the old generation of the heap. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { it } from 'node:test';

const moduleUrl = new URL('../../../src/node/runtime/in-flight-requests.ts', import.meta.url);

/** Returns the growth of the old generation in MiB while a child process runs 30,000 requests of 800 bytes. */
function growth(ticks: boolean): number {
  const program = `
    import { getHeapSpaceStatistics } from 'node:v8';
    import { InFlightRequests } from '${moduleUrl}';
    const old = () => getHeapSpaceStatistics().find((space) => space.space_name === 'old_space').space_used_size;
    const table = new InFlightRequests(0);
    const underway = [];
    gc();
    gc();
    const before = old();
    for (let i = 0; i < 30_000; i++) {
      if (${ticks} && i % 100 === 0) table.tick(i / 4);
      if (i >= 50) table.remove(underway[i % 50]);
      table.add((underway[i % 50] = { deadline: 1e9, tick() {}, rest: Array(100).fill(0).slice() }));
    }
    console.log(String((old() - before) / 2 ** 20));`;
  const flags = [
    '--expose-gc',
    '--single-threaded-gc',
    '--min-semi-space-size=1',
    '--max-semi-space-size=1',
    '--initial-old-space-size=200',
  ];
  return Number(execFileSync(process.execPath, [...flags, '--input-type=module', '-e', program]));
}

it('completed requests are collected in the young generation, but only if the table ticks', () => {
  const [withTicks, withoutTicks] = [growth(true), growth(false)];
  assert.ok(withTicks < 2 && withoutTicks > 5, `${withTicks} MiB with ticks, ${withoutTicks} MiB without`);
});
