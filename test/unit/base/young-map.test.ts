/** Requests that are over must not reach the old generation of the heap by way of the table that they stood in. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { it } from 'node:test';

const flights = new URL('../../../src/node/scheduling/in-flight-requests.ts', import.meta.url);

/** MiB by which the old generation grows while 30,000 flights of 800 bytes come and go, in a process of its own. */
function growth(ticks: boolean): number {
  const program = `
    import { getHeapSpaceStatistics } from 'node:v8';
    import { InFlightRequests } from '${flights}';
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

it('flights that are over die young, as they would not without ticks', () => {
  const [copied, kept] = [growth(true), growth(false)];
  assert.ok(copied < 2 && kept > 5, `${copied} MiB with ticks, ${kept} MiB without`);
});
