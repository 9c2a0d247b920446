import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { countsTable, type Measurement, summaries } from '../../../bench/cluster/report.ts';
import { countsFrom, heapProbeFlags, startCounting } from '../../../bench/systems/counts.ts';
import { freePort } from '../../../bench/systems/processes.ts';

/** On each message, it allocates 80 MB of garbage, makes 1,000 writes and reports 7 more frames. */
const fakeNode = `
  let frames = 5;
  const metrics = (_, response) => response.end('dure_frames_sent_total ' + frames + '\\n');
  const server = http.createServer(metrics).listen(0, '127.0.0.1', () => process.send(server.address().port));
  process.on('message', () => {
    for (let count = 0; count < 10_000; count++) globalThis.last = new Array(1000);
    const file = fs.openSync('/dev/null', 'w');
    for (let count = 0; count < 1000; count++) fs.writeSync(file, 'x');
    frames += 7;
    process.send('done');
  });`;

test('the counts of a process cover only the counted time, and include collected garbage', async (t) => {
  const probePort = await freePort();
  const child = spawn(process.execPath, [...heapProbeFlags(probePort), '--eval', fakeNode], {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  });
  t.after(() => child.kill());
  const [httpPort] = await once(child, 'message');
  const work = async () => {
    child.send('work');
    await once(child, 'message');
  };
  for (let round = 0; round < 2; round++) {
    await work();
    const end = await startCounting([{ pid: child.pid, httpPort, probePort }]);
    await work();
    const { heapBytes, systemCalls, frames } = await end();
    assert.ok(heapBytes > 79e6 && heapBytes < 85e6, `${heapBytes} bytes`);
    assert.equal(frames, 7);
    if (existsSync('/proc/self/io'))
      assert.ok(systemCalls >= 1000 && systemCalls < 1900, `${systemCalls} calls`);
  }
});

test('the table has means over all operations, and ratios only without errors', () => {
  const round = (system: 'dure' | 'before', perSecond: number, each: number, errors = 0): Measurement => ({
    suite: 'commands',
    workload: 'SET',
    system,
    label: system,
    round: 1,
    perSecond,
    errors,
    latency: { p50Us: 1, p99Us: 1, p999Us: 1, maxUs: 1, meanUs: 1 },
    cpuUserUs: 1,
    cpuSystemUs: 1,
    cpuBusiestUs: 1,
    threadsUs: {},
    generatorCpu: 0,
    idleCpu: 0,
    counts: countsFrom(() => each),
  });
  const linesOf = (rounds: Measurement[]) =>
    countsTable(summaries(rounds)).replaceAll(' ', '').split('\n').slice(2);
  const own = [round('dure', 300, 10), round('dure', 100, 50)];
  assert.deepEqual(linesOf([...own, round('before', 100, 40)]), [
    '|commands,SET|dure|20|20.000|20.000|20|',
    '|commands,SET|before|40|40.000|40.000|40|',
    '|commands,SET|ratio|0.50|0.50|0.50|0.50|',
  ]);
  assert.equal(linesOf([...own, round('before', 100, 40, 1)]).length, 2);
});
