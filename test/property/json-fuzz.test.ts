/**
 * Damaged and inflated documents, paths and patches. Each is either refused with a `JsonError`, or leaves a canonical document within
 * the limits. With `DURE_TEST_RUNS`, the inputs grow up to the stated limits; run that under `--max-old-space-size=256`.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bytesOf, equalBytes } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { runToEnd, type Steps } from '../../src/base/steps.ts';
import { Budget } from '../../src/commands/json/budget.ts';
import { jsonOf } from '../../src/commands/json/documents.ts';
import { editSelected } from '../../src/commands/json/selections.ts';
import { Draft } from '../../src/json/draft.ts';
import { JsonError } from '../../src/json/error.ts';
import { mergeInto } from '../../src/json/merge-patch.ts';
import { applyPatch, parsePatch } from '../../src/json/patch.ts';
import { PATH_BYTES_MAX, parsePath } from '../../src/json/path-parser.ts';
import { DOCUMENT_BYTES_MAX } from '../../src/json/splices.ts';
import { canonical } from '../support/json-text.ts';
import { seed } from '../support/seed.ts';

const runs = Number(process.env.DURE_TEST_RUNS ?? 2000);
const textBytesMax = process.env.DURE_TEST_RUNS === undefined ? 4000 : DOCUMENT_BYTES_MAX;

const scalars = ['0', '-1.5', 'null', 'true', '"a"', '"\\u00e9\\n"', '[]', '{}'];
const terms = ['@', '@.a', '@..*', '@[*]', '$.a', '$[*]', '$..b', '0', '"a"', '"(a|b)*a.{9}"'];
const steps = ['.a', '.b', '.*', '..a', '..*', '[0]', '[-1]', '[0,0]', '["a","k1"]', '[1:]'];

class Inputs {
  readonly random: Prng;

  constructor(runSeed: number) {
    this.random = new Prng(runSeed);
  }

  pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)]!;
  }

  /** Mostly a few, and sometimes any order of magnitude up to `most`. */
  count(most: number): number {
    return Math.ceil(
      this.random.chance(0.7) ? Math.min(most, 1 + this.random.below(3)) : most ** this.random.unit(),
    );
  }

  /** Repeats one random child, so that a large text is cheap to make. */
  value(bytes: number): string {
    if (bytes < 12 || this.random.chance(0.1)) return this.pick(scalars);
    if (this.random.chance(0.02)) return `"${'ab'.repeat(bytes / 2)}"`;
    if (this.random.chance(0.1)) {
      const depth = this.count(Math.min(130, bytes / 12));
      return `${'{"a":'.repeat(depth)}${this.value(bytes - 6 * depth)}${'}'.repeat(depth)}`;
    }
    const count = this.count(bytes / 10);
    const child = this.value(bytes / count - 10);
    if (this.random.chance(0.5)) return `[${`${child},`.repeat(count - 1)}${this.pick(scalars)}]`;
    return `{${Array.from({ length: count }, (_, at) => `"${['a', 'b'][at] ?? `k${at % 700_000}`}":${child}`)}}`;
  }

  path(): string {
    const condition = `${this.pick(terms)}${this.pick(['==', '<', '!=', '=~', '&&'])}${this.pick(terms)}`;
    const filter = `[?${Array(this.count(500)).fill(condition).join('||')}]`;
    const step = (): string => (this.random.chance(0.2) ? filter : this.pick(steps));
    const last = step();
    return `$${step()}${last.repeat(this.count(PATH_BYTES_MAX / last.length) - 1)}`;
  }

  patch(): string {
    const pointer = (): string =>
      `"${this.pick(['/a', '/0', '/b', '/-']).repeat(this.count(128) - this.random.below(2))}"`;
    const count = this.count(500);
    const operation = (): string => {
      const op = this.pick(['add', 'set', 'unset', 'copy', 'move', 'merge', 'append', 'test']);
      const value = canonical(bytesOf(this.value(100 ** this.random.unit())));
      return `{"op":"${op}","path":${pointer()},"from":${pointer()},"value":${String.fromCharCode(...value)}}`;
    };
    return `[${Array(count).fill(`${operation()},${operation()}`)}]`;
  }

  damaged(text: string): Uint8Array {
    if (this.random.chance(0.9)) return bytesOf(text);
    const at = this.random.below(text.length);
    return bytesOf(
      text.slice(0, at) + this.pick([...'[]{}",:\\\xff.?', '']) + text.slice(at + this.random.below(3)),
    );
  }
}

/** Returns the changed document, or undefined if nothing has changed. */
function* run(inputs: Inputs, budget: Budget): Steps<Uint8Array | undefined> {
  const text = (): Steps<Uint8Array> =>
    jsonOf(inputs.damaged(inputs.value(textBytesMax ** (inputs.random.unit() ** 0.5))), budget);
  const document = new Draft(yield* text());
  const action = inputs.pick(['patch', 'merge', 'set', 'remove']);
  if (action === 'patch')
    yield* applyPatch(document, yield* parsePatch(inputs.damaged(inputs.patch()), budget), budget);
  else {
    const value = yield* text();
    const path = parsePath(inputs.damaged(inputs.random.chance(0.2) ? '$' : inputs.path()), budget);
    yield* editSelected(document, path, action === 'merge' ? 'all' : 'outermost', budget, (match) => {
      if (action === 'merge') return mergeInto(match, value, budget);
      return action === 'set' ? match.replace(value, budget) : match.remove(budget);
    });
  }
  document.endOperation(budget);
  return document.changes === 0 ? undefined : document.text(budget);
}

test('any input is refused, or leaves a canonical document', () => {
  const counts = { refused: 0, changed: 0 };
  for (let at = 0; at < runs; at++) {
    let text: Uint8Array | undefined;
    try {
      text = runToEnd(run(new Inputs(seed * 1_000_003 + at), new Budget()));
    } catch (error) {
      if (!(error instanceof JsonError)) throw new Error(`run ${at}`, { cause: error });
      counts.refused++;
    }
    if (text === undefined) continue;
    counts.changed++;
    assert.ok(text.length <= DOCUMENT_BYTES_MAX && equalBytes(canonical(text), text), `run ${at}`);
  }
  assert.ok(counts.refused > runs / 10 && counts.changed > runs / 10, JSON.stringify(counts));
});
