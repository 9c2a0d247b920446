/**
 * A threshold is a constant at which the product changes its method: the size of a cache, a page, a chunk or a step. Results must not
 * depend on its value, yet ordinary tests have too little data to reach it.
 *
 * The files that are imported here list them all. Most are *knobs*, as in FoundationDB: tests replace them by small values. The others
 * are part of a format, or cannot change for another reason, and name the test that crosses them.
 *
 * A limit beyond which the product refuses requests, or puts off work until other work ends, is no knob. With a small value,
 * a correct product would fail the checks.
 */

import { COMMAND_THRESHOLDS } from './commands.ts';
import { CORE_THRESHOLDS } from './core.ts';
import { NODE_THRESHOLDS } from './node.ts';
import { OUTER_THRESHOLDS } from './outer.ts';
import type { Thresholds } from './threshold.ts';

export const THRESHOLDS: Thresholds = {
  ...CORE_THRESHOLDS,
  ...NODE_THRESHOLDS,
  ...COMMAND_THRESHOLDS,
  ...OUTER_THRESHOLDS,
};
