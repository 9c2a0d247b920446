/** The interface of paths, in Redis's two dialects: JSONPath, which begins with `$`, and legacy paths such as `.a[0]`. */

import type { Steps } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import type { Draft } from './draft.ts';
import type { Outline } from './outline.ts';
import type { Child, JsonText } from './spans.ts';

/** A value that a path selects. The root has its whole text as its span. */
export interface Match extends Child {
  /** The number of arrays and objects around it; 0 for the root. */
  readonly depth: number;
}

export interface JsonPath {
  readonly isLegacy: boolean;
  readonly isRoot: boolean;
  /** True if it has only names and single indexes, and so selects at most one value. */
  readonly isDefinite: boolean;
  /** If its last step is one name: the path before that step, and the name as a canonical JSON string. A write may create that member. */
  readonly creates: { readonly parent: JsonPath; readonly name: JsonText } | undefined;
  /** Returns the matches in Redis's order, with duplicates. @throws JsonError if the budget or the limit on matches is exceeded */
  select(document: Outline, budget: WorkBudget): Steps<Match[]>;
  /** Follows its leading names and indexes. Returns the value there, if it exists, and the path that selects the matches from that. */
  enter(document: Draft, budget: WorkBudget): { readonly scope: Draft; readonly rest: JsonPath } | undefined;
}
