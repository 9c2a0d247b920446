/**
 * The "else" half of PACELC: on a healthy network, consistency costs latency. Every link is delayed, as between
 * data centres, and each policy is timed.
 *
 * `npx node examples/consistency/06-latency.ts`
 */

import { Lab } from '../../test/nemesis/lab.ts';
import type { Answer } from '../../test/nemesis/terminal.ts';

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

await Lab.run({}, async (lab) => {
  lab.say(
    `A round trip between nodes now takes ${2 * linkMs} ms. ${repeats} requests each to n1, a replica of the key:`,
  );
  for (const from of [1, 2, 3]) {
    for (const to of [1, 2, 3]) if (from !== to) lab.slow(from, to, linkMs);
  }
  lab.show('');
  lab.show('policy          N,R,W   write: best   median   read: best   median');
  for (const [policy, r, w] of policies) {
    const write = await timed((i) => lab.ask(1, ...`DURE.WITH ${policy} DO SET key ${i}`.split(' ')));
    const read = await timed(() => lab.ask(1, ...`DURE.WITH ${policy} DO GET key`.split(' ')));
    const times = [write.best, write.median, read.best, read.median].map(ms);
    lab.show(`${policy.padEnd(14)}  3,${r},${w}   ${times.join('   ')}`);
  }
  lab.say("n1 leads the key's group. At another node, a logged write also pays the hop to n1.");
});

interface Times {
  readonly best: number;
  readonly median: number;
}

async function timed(request: (i: number) => Promise<Answer>): Promise<Times> {
  const times: number[] = [];
  for (let i = 0; i < repeats; i++) {
    const { code, text, tookMs } = await request(i);
    if (code !== '') throw new Error(text);
    times.push(tookMs);
  }
  times.sort((a, b) => a - b);
  return { best: times[0]!, median: times[repeats >> 1]! };
}

function ms(time: number): string {
  return `${time.toFixed(0)} ms`.padStart(9);
}
