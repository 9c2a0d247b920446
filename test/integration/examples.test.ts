/**
 * Runs the experiments of docs/concepts/consistency.md and compares their output with the page's transcripts. Measured
 * times are checked against ranges, and the reasons given in errors are ignored.
 */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import {
  comparable,
  consistencyDocument,
  documentedTranscript,
  EXPERIMENTS,
  experimentFile,
} from '../../scripts/docs/consistency.ts';
import { run } from '../support/process.ts';

/** The key lines of each experiment, which must appear in this order whatever the page says. */
const essential: Readonly<Record<string, readonly string[]>> = {
  '01-quorum': [
    '"zero"',
    '"zero"',
    '"one"',
    '"two"',
    '"two"',
    '"three"',
    '"four"',
    'TRYAGAIN',
    'TRYAGAIN',
    '"four"',
  ],
  '02-partition': [
    'n3> SET seat:a bob',
    'TRYAGAIN',
    'n3> GET item:a',
    '"before"',
    'network healed',
    '"ann"',
    '"right"',
  ],
  '03-siblings': [
    '"eggs+tea" and "eggs+milk"',
    '"eggs+milk+tea"',
    '"eggs+milk+tea+rice" and "eggs+milk+tea+jam"',
    '"soap" and ',
    'DURE.DEL',
    ': "soap"',
  ],
  '04-sloppy-stale-read': [
    'SET sloppy:{account} second',
    'OK',
    '"first"',
    'TRYAGAIN',
    'network healed',
    '"second"',
  ],
  '05-last-write-wins': ['(integer) 11', '(integer) 11', 'network healed', '"bob"', '"11"', '"bob"'],
  '06-latency': ['PA/EL', 'PA/EC', 'PC/EL', 'PC/EC', 'R=1 W=3 SLOPPY', 'R=1 W=3 STRICT'],
  '07-deletes-and-expiry': [
    '(nil)',
    '"old"',
    'network healed',
    '(nil)',
    '(nil)',
    '(nil)',
    '"new"',
    '"new"',
    '(nil)',
  ],
  '08-unknown': [
    'SET item:a bob',
    'UNKNOWN',
    'SET seat:a bob',
    'UNKNOWN',
    'SET item:a eve',
    'TRYAGAIN',
    ...['"before"', '"before"', '"bob"'],
    'network healed',
    ...['"bob"', '"bob"', '"bob"'],
    ...['"before"', '"before"', '"before"'],
  ],
};

function assertInOrder(transcript: string, words: readonly string[]): void {
  let at = 0;
  for (const word of words) {
    const found = transcript.indexOf(word, at);
    assert.ok(
      found >= 0,
      `${word} is missing after:\n${transcript.slice(0, at)}\n---\n${transcript.slice(at)}`,
    );
    at = found + word.length;
  }
}

/** All numbers with this unit. */
function times(text: string, unit: 'ms' | 's'): number[] {
  return [...text.matchAll(new RegExp(` ([\\d.]+) ${unit}\\b`, 'g'))].map(([, number]) => Number(number));
}

describe('the experiments of docs/concepts/consistency.md', { concurrency: 2 }, () => {
  const document = consistencyDocument();

  for (const name of EXPERIMENTS) {
    it(`${name} prints the documented transcript`, async () => {
      const { code, stdout, stderr } = await run([process.execPath, experimentFile(name)], {
        timeoutMs: 120_000,
      });
      assert.equal(code, 0, `${stdout}\n${stderr}`);
      assertInOrder(stdout, essential[name]!);
      assert.equal(comparable(stdout), comparable(documentedTranscript(document, name)));
      if (name === '01-quorum') {
        const [w1, w2, w3] = times(stdout.slice(stdout.indexOf('W=1:')), 's') as [number, number, number];
        assert.ok(w1 < 0.2 && w2 >= 0.5 && w3 >= 0.8, `writes took ${w1}, ${w2}, ${w3} s`);
      }
      if (name === '06-latency') checkLatencies(stdout);
    });
  }

  it('include every script in the folder, and the page and the script say how to run each', () => {
    const folder = fileURLToPath(new URL('../../examples/consistency', import.meta.url));
    const scripts = readdirSync(folder).filter((file) => /^\d/.test(file));
    assert.deepEqual(
      scripts.sort(),
      EXPERIMENTS.map((name) => `${name}.ts`),
    );
    for (const name of EXPERIMENTS) {
      const command = `node examples/consistency/${name}.ts`;
      assert.ok(document.includes(command), `${command} is not in docs/concepts/consistency.md`);
      assert.ok(
        readFileSync(experimentFile(name), 'utf8').includes(command),
        `${name}.ts does not say how to run it`,
      );
    }
  });
});

/** A round trip takes 80 ms. The fastest request takes a whole number of round trips, however busy the machine. */
function checkLatencies(stdout: string): void {
  const row = (preset: string): number[] =>
    times(new RegExp(`^${preset}.*$`, 'm').exec(stdout)?.[0] ?? '', 'ms');
  const isLocal = (time: number): boolean => time < 40;
  const isTrip = (time: number): boolean => time >= 78 && time < 155;
  const isTwoTrips = (time: number): boolean => isTrip(time - 80);
  for (const [preset, write, read] of [
    ['PA/EL', isLocal, isLocal],
    ['PA/EC', isTrip, isTrip],
    ['PC/EL', isTrip, isLocal],
    ['PC/EC', isTrip, isTrip],
    ['R=1 W=3 SLOPPY', isTwoTrips, isLocal],
    ['R=1 W=3 STRICT', isTwoTrips, isTrip],
  ] as const) {
    const [writeMs, , readMs] = row(preset) as [number, number, number, number];
    assert.ok(write(writeMs) && read(readMs), `${preset}: ${writeMs} ms, ${readMs} ms`);
  }
}
