/** Strings in and out of the functions of `src/json/`. */

import { utf8Bytes, utf8Text } from '../../src/base/bytes.ts';
import { runToEnd } from '../../src/base/steps.ts';
import { WorkBudget } from '../../src/json/budget.ts';
import { canonicalJson } from '../../src/json/canonical.ts';
import { Draft } from '../../src/json/draft.ts';
import { mergeInto } from '../../src/json/merge-patch.ts';
import { Outline } from '../../src/json/outline.ts';
import type { Match } from '../../src/json/path.ts';
import { parsePath } from '../../src/json/path-parser.ts';
import { type JsonText, textAt } from '../../src/json/spans.ts';

export function canonical(input: Uint8Array): JsonText {
  return runToEnd(canonicalJson(input, new WorkBudget()));
}

export function json(source: string): JsonText {
  return canonical(utf8Bytes(source));
}

export function matchesOf(text: JsonText, path: string, budget: WorkBudget = new WorkBudget()): Match[] {
  budget.allowFor(text);
  return runToEnd(parsePath(utf8Bytes(path), budget).select(new Outline(text), budget));
}

/** Returns the matches as the text of a JSON array. */
export function selection(source: string, path: string): string {
  const text = json(source);
  return `[${matchesOf(text, path).map((match) => utf8Text(textAt(text, match)))}]`;
}

export function merged(target: JsonText, patch: JsonText): string {
  const [draft, budget] = [new Draft(target), new WorkBudget()];
  runToEnd(mergeInto(draft, patch, budget));
  return utf8Text(draft.text(budget));
}
