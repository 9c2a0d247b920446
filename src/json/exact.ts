/**
 * Prepares JSON that is stored as a string for reading and changing in place. Unlike a document, such a value keeps the text
 * of its numbers, so that a change of one field neither rounds a long decimal elsewhere nor turns `1.50` into `1.5`.
 */

import { ByteWriter, equalBytes } from '../base/bytes.ts';
import type { Steps } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import { canonicalJson } from './canonical.ts';
import { JsonError } from './error.ts';
import { isDigit, JsonScanner, MINUS } from './scanner.ts';
import type { JsonText } from './spans.ts';

const tokenUnits = 48;

/**
 * Returns the canonical text with the numbers of the input. `typeAt` and `numberAt` do not apply to those.
 * @throws JsonError also if an object repeats a name, because a change would drop one of the values
 */
export function* exactJson(input: Uint8Array, budget: WorkBudget): Steps<JsonText> {
  const canonical = yield* canonicalJson(input, budget);
  if (equalBytes(canonical, input)) return input;
  const out = new ByteWriter(input.length);
  const [own, token] = [new JsonScanner(input), new JsonScanner(canonical)];
  let copied = 0;
  while (own.next()) {
    budget.spend(tokenUnits + 2 * (own.end - own.start));
    if (budget.isPauseDue()) yield;
    // The canonical text has the same tokens, unless it has dropped a member.
    if (!token.next()) throw new JsonError('an object has two members with the same name');
    if (input[own.start] !== MINUS && !isDigit(input[own.start])) continue;
    out.raw(canonical.subarray(copied, token.start));
    out.raw(input.subarray(own.start, own.end));
    copied = token.end;
  }
  out.raw(canonical.subarray(copied));
  return out.view();
}
