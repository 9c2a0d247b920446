/** Strings in and out of the functions of `src/json/`. */

import { utf8Bytes, utf8Text } from '../../src/base/bytes.ts';
import { canonicalJson } from '../../src/json/canonical.ts';
import { type Match, newPathBudget } from '../../src/json/path.ts';
import { parsePath } from '../../src/json/path-parser.ts';
import { type JsonText, textAt } from '../../src/json/spans.ts';

export function json(source: string): JsonText {
  return canonicalJson(utf8Bytes(source));
}

export function matchesOf(text: JsonText, path: string): Match[] {
  return parsePath(utf8Bytes(path)).select(text, newPathBudget());
}

/** Returns the matches as the text of a JSON array. */
export function selection(source: string, path: string): string {
  const text = json(source);
  return `[${matchesOf(text, path).map((match) => utf8Text(textAt(text, match)))}]`;
}
