/** A parsed path: a list of steps, each of which selects from the values that the step before it selected. */

import type { PatternMatcher } from './path-pattern.ts';
import type { JsonText } from './spans.ts';

export type Step =
  /** The names are canonical JSON strings. */
  | { readonly kind: 'names'; readonly names: readonly JsonText[] }
  | { readonly kind: 'indexes'; readonly indexes: readonly number[] }
  | { readonly kind: 'slice'; readonly from: number; readonly to: number; readonly stride: number }
  | { readonly kind: 'wildcard' }
  /** The `..` before another step: a value, and all values within it. */
  | { readonly kind: 'descent' }
  | { readonly kind: 'filter'; readonly condition: Condition };

export type Comparator = '==' | '!=' | '<=' | '>=' | '<' | '>';

export type Condition =
  | { readonly kind: 'or' | 'and'; readonly parts: readonly Condition[] }
  | { readonly kind: 'exists'; readonly term: Term }
  | { readonly kind: 'compare'; readonly left: Term; readonly comparator: Comparator; readonly right: Term }
  | { readonly kind: 'match'; readonly left: Term; readonly right: Term; readonly matcher: PatternMatcher };

export type Term =
  | { readonly kind: 'literal'; readonly text: JsonText }
  /** A path that begins with `@` or `$`. */
  | { readonly kind: 'current' | 'root'; readonly steps: readonly Step[] };
