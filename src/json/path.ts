/** The interface of paths, in Redis's two dialects: JSONPath, which begins with `$`, and legacy paths such as `.a[0]`. */

import { JsonError } from './canonical.ts';
import type { Child, JsonText } from './spans.ts';

/** A value that a path selects. The root has its whole text as its span. */
export interface Match extends Child {
  /** The number of arrays and objects around it; 0 for the root. */
  readonly depth: number;
}

/** What one command may still spend on all its paths. A unit is the work of scanning one byte. */
export interface PathBudget {
  left: number;
}

/** About 100 ms. It also bounds the total size of the matches, because their bytes are counted. */
const unitsPerCommand = 40_000_000;

export function newPathBudget(): PathBudget {
  return { left: unitsPerCommand };
}

/** @throws JsonError if the budget is exhausted */
export function spend(budget: PathBudget, units: number): void {
  budget.left -= units;
  if (budget.left >= 0) return;
  throw new JsonError(
    'the JSON paths of this command need too much work; nothing was changed; use more specific paths, or several commands',
  );
}

export interface JsonPath {
  readonly isLegacy: boolean;
  readonly isRoot: boolean;
  /** True if it has only names and single indexes, and so selects at most one value. */
  readonly isDefinite: boolean;
  /** If its last step is one name: the path before that step, and the name as a canonical JSON string. A write may create that member. */
  readonly creates: { readonly parent: JsonPath; readonly name: JsonText } | undefined;
  /** Returns the matches in Redis's order, with duplicates. @throws JsonError if the budget or the limit on matches is exceeded */
  select(text: JsonText, budget: PathBudget): Match[];
}
