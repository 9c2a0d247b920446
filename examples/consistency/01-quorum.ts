/**
 * N, R and W: how many replicas hold a value when a write is acknowledged, how many a read asks, and why R+W>N
 * makes the two sets overlap. The links from n1 are delayed, so that replication lag is visible. Read repair and hinted
 * handoff bring a replica up to date.
 *
 * `node examples/consistency/01-quorum.ts`
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Experiment } from '../../test/nemesis/experiment.ts';

/**
 * Delay of messages from n1 to n2 and to n3, in milliseconds. If the second were over twice the first, n1 would reach n3 by a
 * detour through n2.
 */
const slowMs = 500;
const slowerMs = 800;

// Anti-entropy must not deliver a value before the write itself does.
await Experiment.run({ policies: { key: 'PA/EC LEADERLESS' }, repairInterval: '10m' }, async (experiment) => {
  const key = await keyFor(experiment);
  const write = async (w: number, value: string): Promise<void> => {
    const { tookMs } = await experiment.type(1, ...`DURE.WITH R=1 W=${w} DO SET ${key} ${value}`.split(' '));
    experiment.print(`    after ${(tookMs / 1000).toFixed(1)} s`);
  };
  const read = (r: number): Promise<unknown> =>
    experiment.type(3, ...`DURE.WITH R=${r} W=1 DO GET ${key}`.split(' '));

  experiment.explain(
    `The key is LEADERLESS. Messages from n1 now take ${slowMs} ms to n2 and ${slowerMs} ms to n3.`,
  );
  await experiment.ask(1, 'DURE.WITH', 'R=1', 'W=3', 'DO', 'SET', key, 'zero');
  experiment.slow(1, 2, slowMs);
  experiment.slow(1, 3, slowerMs);

  experiment.explain('W=1: only n1 has the write. Reads at n3 with R=1 (n3) and R=2 (n3, n2) miss it.');
  await write(1, 'one');
  await read(1);
  await read(2);
  await delay(slowerMs + 200);

  experiment.explain('W=2: n1 and n2 have the write. R=1 still misses it; R=2 cannot, because R+W>N.');
  await write(2, 'two');
  await read(1);
  await read(2);
  experiment.explain('Read repair: that read has also stored the newer value on n3.');
  await read(1);
  await delay(slowerMs + 200);

  experiment.explain('W=3: R=1 is enough, but the write waits for the slowest replica.');
  await write(3, 'three');
  await read(1);
  experiment.slow(1, 2, 0);
  experiment.slow(1, 3, 0);
  await delay(slowerMs + 200);

  experiment.explain('With one replica down, R=2 and W=2 succeed; W=3 and R=3 fail.');
  await experiment.kill(2);
  await experiment.type(1, ...`DURE.WITH R=2 W=2 DO SET ${key} four`.split(' '));
  await experiment.type(3, ...`DURE.WITH R=2 W=2 DO GET ${key}`.split(' '));
  await experiment.type(1, ...`DURE.WITH R=1 W=3 DO SET ${key} five`.split(' '));
  await experiment.type(3, ...`DURE.WITH R=3 W=1 DO GET ${key}`.split(' '));

  await experiment.restart(2);
  experiment.explain('Hinted handoff: n1 has kept the write that n2 missed, and delivered it.');
  await experiment.type(2, ...`DURE.WITH R=1 W=1 DO GET ${key}`.split(' '));
});

/** Finds a key for which n3 asks n2 before n1. Replicas are asked in ring order. */
async function keyFor(experiment: Experiment): Promise<string> {
  for (let i = 1; i < 100; i++) {
    const replicas = await experiment.replicasOf(`key${i}`);
    if (replicas.indexOf(2) < replicas.indexOf(1)) return `key${i}`;
  }
  throw new Error('no such key');
}
