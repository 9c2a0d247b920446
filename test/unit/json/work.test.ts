/** The work on JSON is linear in its input, and pauses. It is counted in the units of the budget, which do not depend on the machine. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { utf8Bytes, utf8Text } from '../../../src/base/bytes.ts';
import { runToEnd, type Steps, stepsOf } from '../../../src/base/steps.ts';
import { WorkBudget } from '../../../src/json/budget.ts';
import { canonicalJson } from '../../../src/json/canonical.ts';
import { Draft } from '../../../src/json/draft.ts';
import { areEqual } from '../../../src/json/equality.ts';
import { formatted } from '../../../src/json/format.ts';
import { mergeInto } from '../../../src/json/merge-patch.ts';
import { Outline } from '../../../src/json/outline.ts';
import { applyPatch, parsePatch } from '../../../src/json/patch.ts';
import { parsePath } from '../../../src/json/path-parser.ts';
import { withFields } from '../../../src/json/pointer.ts';
import { rootOf } from '../../../src/json/spans.ts';

const range = <T>(length: number, item: (at: number) => T): T[] =>
  Array.from({ length }, (_, at) => item(at));
const textOf = (value: unknown): Uint8Array => utf8Bytes(JSON.stringify(value));
const members = (size: number): [string, unknown][] =>
  range(20 * size, (at) => [`u${at}`, { name: `user ${at}`, score: at, tags: ['a', 'b'] }]);
const players = (size: number): Uint8Array => textOf(Object.fromEntries(members(size)));
/** Both the depth and the innermost value grow with the size. */
const nested = (size: number, last = 0): Uint8Array =>
  utf8Bytes(`${'{"a":'.repeat(size / 10)}[${range(100 * size, () => 0)},${last}]${'}'.repeat(size / 10)}`);

type Job = (size: number, budget: WorkBudget) => Steps<unknown>;

function* select(text: Uint8Array, paths: readonly string[], budget: WorkBudget): Steps<void> {
  const outline = new Outline(text);
  budget.allowFor(text);
  for (const path of paths) yield* parsePath(utf8Bytes(path), budget).select(outline, budget);
}

function* patch(text: Uint8Array, operations: readonly object[], budget: WorkBudget): Steps<Uint8Array> {
  const draft = new Draft(text);
  budget.allowFor(text);
  yield* applyPatch(draft, yield* parsePatch(textOf(operations), budget), budget);
  return draft.text(budget);
}

const jobs: Readonly<Record<string, Job>> = {
  'many paths': (size, budget) =>
    select(
      players(size),
      range(size, (at) => `$.u${20 * at}.score`),
      budget,
    ),
  'a union of names': (size, budget) =>
    select(players(size), [`$[${range(size, (at) => `"u${20 * at}"`)}]`], budget),
  'many indexes': (size, budget) =>
    select(
      textOf(members(size)),
      range(size, (at) => `$[${20 * at}][-1]`),
      budget,
    ),
  'a descent': (size, budget) => select(nested(size), ['$..x', '$..[?@.x]'], budget),
  'a filter that refers to the root': (size, budget) =>
    select(players(size), [`$[?@.score==$.u${20 * size - 1}.score]`], budget),
  'a patch of many fields': (size, budget) =>
    patch(
      players(size),
      range(size, (at) => ({ op: 'increment', path: `/u${20 * at}/score`, value: 1 })),
      budget,
    ),
  'a patch of appends and merges': (size, budget) =>
    patch(
      textOf({ list: members(size) }),
      range(size, (at) =>
        at % 2 === 0
          ? { op: 'append', path: '/list', value: at }
          : { op: 'merge', path: '', value: { [at]: 1 } },
      ),
      budget,
    ),
  'a deep merge': (size, budget) => mergeInto(new Draft(nested(size)), nested(size, 1), budget),
  'a wide merge': (size, budget) =>
    mergeInto(new Draft(players(size)), textOf(Object.fromEntries(members(size).reverse())), budget),
  'a deep comparison': (size, budget) => stepsOf(areEqual(nested(size), nested(size, 1), () => true, budget)),
  'a wide comparison': (size, budget) =>
    stepsOf(areEqual(players(size), textOf(Object.fromEntries(members(size).reverse())), () => true, budget)),
  'the canonical form': (size, budget) => canonicalJson(players(size), budget),
  'the selection of fields': (size, budget) => {
    const text = nested(size);
    return withFields(new Outline(text), rootOf(text), [range(size, () => 'a')], budget);
  },
  indentation: (size, budget) => {
    const space = utf8Bytes(' ');
    return formatted(players(size), { indent: space, newline: space, space }, Infinity, budget);
  },
};

for (const [name, job] of Object.entries(jobs))
  test(`${name}: ten times the input takes at most twelve times the work, in steps of about 10 ms`, () => {
    const [small, large] = [100, 1000].map((size) => {
      const budget = new WorkBudget();
      const steps = job(size, budget);
      for (let [before, isDone] = [0, false]; !isDone; before = budget.spent) {
        isDone = steps.next().done === true;
        assert.ok(budget.spent - before < 5_000_000, `a step of ${budget.spent - before} units`);
      }
      return budget.spent;
    });
    assert.ok(large! < 12 * small!, `${small} and ${large} units`);
  });

test('a draft that holds too much becomes text again, and keeps its changes', () => {
  const budget = new WorkBudget();
  const text = textOf({ long: 'x'.repeat(1_000_000), n: 0 });
  const draft = new Draft(text);
  budget.allowFor(text);
  const operations = textOf([
    { op: 'copy', from: '/long', path: '/copy' },
    { op: 'increment', path: '/n', value: 1 },
  ]);
  const held = range(60, () => {
    runToEnd(applyPatch(draft, runToEnd(parsePatch(operations, budget)), budget));
    return draft.heldBytes;
  });
  assert.ok(Math.max(...held) > 40_000_000 && held.at(-1)! < 20_000_000);
  assert.equal(JSON.parse(utf8Text(draft.text(budget))).n, 60);
});
