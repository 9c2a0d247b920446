/**
 * The "else" half of PACELC: on a healthy network, consistency costs latency. Every link is delayed, as between
 * data centres, and each policy is timed.
 *
 * `node examples/consistency/06-latency.ts`
 */

import { Experiment } from '../../test/nemesis/experiment.ts';
import { leaderOf } from '../../test/support/leader.ts';

/** One-way delay, in milliseconds. */
const linkMs = 40;
const repeats = 15;

/** The four presets and two explicit quorums, each with its R and W. */
const policies: readonly (readonly [policy: string, r: number, w: number])[] = [
  ['PA/EL', 1, 1],
  ['PA/EC', 2, 2],
  ['PC/EL', 1, 2],
  ['PC/EC', 2, 2],
  ['R=1 W=3 SLOPPY', 1, 3],
  ['R=1 W=3 STRICT', 1, 3],
];

await Experiment.run({}, async (experiment) => {
  experiment.explain(
    `A round trip between nodes now takes ${2 * linkMs} ms. ${repeats} requests each to the key's leader:`,
  );
  for (const from of [1, 2, 3]) {
    for (const to of [1, 2, 3]) if (from !== to) experiment.slow(from, to, linkMs);
  }
  experiment.print('');
  experiment.print('policy          N,R,W   write: best   median   read: best   median');
  for (const [policy, r, w] of policies) {
    const write = await timed(experiment, `DURE.WITH ${policy} DO SET key value`);
    const read = await timed(experiment, `DURE.WITH ${policy} DO GET key`);
    const times = [write.best, write.median, read.best, read.median].map(ms);
    experiment.print(`${policy.padEnd(14)}  3,${r},${w}   ${times.join('   ')}`);
  }
  experiment.explain('At another node, a logged write also pays the hop to the leader.');
});

interface Times {
  readonly best: number;
  readonly median: number;
}

async function timed(experiment: Experiment, command: string): Promise<Times> {
  const leader = 1 + (await leaderOf(experiment.cluster.nodes));
  const times: number[] = [];
  for (let i = 0; i < repeats; i++) {
    const { code, text, tookMs } = await experiment.ask(leader, ...command.split(' '));
    if (code !== '') throw new Error(text);
    times.push(tookMs);
  }
  times.sort((a, b) => a - b);
  return { best: times[0]!, median: times[repeats >> 1]! };
}

function ms(time: number): string {
  return `${time.toFixed(0)} ms`.padStart(9);
}
