/** The list of thresholds agrees with the sources, and the simulator changes them. */

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { declarationOf, declareKnobs, withKnobs } from '../../../sim/knobs/knobs.ts';
import { THRESHOLDS } from '../../../sim/knobs/thresholds.ts';

const at = (path: string): URL => new URL(`../../../${path}`, import.meta.url);

test('every threshold is a constant of its file, and has small values or a test', () => {
  for (const [file, thresholds] of Object.entries(THRESHOLDS)) {
    const source = readFileSync(at(`src/${file}`), 'utf8');
    for (const [name, threshold] of Object.entries(thresholds)) {
      assert.match(source, declarationOf(name), `${file} has no constant ${name}: update sim/knobs/`);
      if (typeof threshold === 'string') assert.ok(existsSync(at(`test/${threshold}.test.ts`)), threshold);
      else assert.ok(threshold.length > 0, `${file} ${name}`);
    }
  }
});

test('a knob has its initial value, another one during some work, and then the first again', async () => {
  const file = 'node/services/keyspace/cluster-scan.ts';
  const id = `${file} roundsMax`;
  const declarations = Object.keys(THRESHOLDS[file]!).map((name) => `export const ${name} = 8 * 8;\n`);
  const load = (initial = {}): Promise<{ roundsMax: number }> =>
    import(`data:text/javascript,${encodeURIComponent(declareKnobs(file, declarations.join(''), initial))}`);
  const [usual, small] = [await load(), await load({ [id]: 2 })];
  const values = (): number[] => [usual.roundsMax, small.roundsMax];
  assert.deepEqual(values(), [64, 2]);
  assert.deepEqual(withKnobs({ [id]: 1 }, values), [1, 1]);
  assert.deepEqual(values(), [64, 2]);
});
