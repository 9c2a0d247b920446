/**
 * Draws and sets the values of knobs.
 *
 * The product has no code for this. As a file is loaded or bundled, `declareKnobs` turns each of its knobs into a variable, and
 * registers a function that replaces its value. A constant that is computed from a knob at load time keeps its value.
 */

import assert from 'node:assert/strict';
import { crc32 } from 'node:zlib';
import { Prng } from '../../src/base/prng.ts';
import type { Thresholds } from './threshold.ts';
import { THRESHOLDS } from './thresholds.ts';

/** By `FILE NAME`. */
export type KnobValues = Readonly<Record<string, number>>;

/** Sets a knob, and returns its previous value. */
type Exchange = (value: number) => number;

declare global {
  var knobExchanges: Map<string, Exchange[]> | undefined;
}

function knobsOf(file: string): [name: string, values: readonly number[]][] {
  return Object.entries(THRESHOLDS[file] ?? {}).flatMap(([name, values]) =>
    typeof values === 'string' ? [] : [[name, values]],
  );
}

/** Gives each knob one of its small values with the probability `share`. A knob's draw does not depend on the other knobs. */
export function drawKnobs(seed: number, share: number, among: Thresholds = THRESHOLDS): KnobValues {
  const drawn: Record<string, number> = {};
  for (const file of Object.keys(among)) {
    for (const [name, values] of knobsOf(file)) {
      const id = `${file} ${name}`;
      const prng = new Prng(crc32(`${seed} ${id}`));
      if (prng.chance(share)) drawn[id] = prng.pick(values);
    }
  }
  return drawn;
}

/** Matches the beginning of a top-level constant's declaration, up to its value. */
export function declarationOf(name: string): RegExp {
  return new RegExp(`^(export )?const (${name}(?:: number)?\\s+=)`, 'm');
}

/**
 * Returns the source of a file with its knobs as variables.
 * @param file relative to `src/`
 * @param initial the values that knobs have from the start
 */
export function declareKnobs(file: string, source: string, initial: KnobValues = {}): string {
  let patched = source;
  for (const [name] of knobsOf(file)) {
    const id = `${file} ${name}`;
    patched = patched.replace(declarationOf(name), `$1let $2 ${initial[id]} ??`);
    const exchange = `(value) => { const previous = ${name}; ${name} = value; return previous; }`;
    patched += `(globalThis.knobExchanges ??= new Map()).getOrInsert('${id}', []).push(${exchange});\n`;
  }
  return patched;
}

/** Calls `work` with these values. Knobs of files that are not loaded have no effect. */
export function withKnobs<T>(values: KnobValues, work: () => T): T {
  const exchanges = globalThis.knobExchanges;
  assert.ok(exchanges, 'knobs need sim/knobs/register.ts to be imported before the product');
  const replaced = Object.entries(values).flatMap(([id, value]) =>
    (exchanges.get(id) ?? []).map((exchange) => ({ exchange, previous: exchange(value) })),
  );
  try {
    return work();
  } finally {
    for (const { exchange, previous } of replaced) exchange(previous);
  }
}
