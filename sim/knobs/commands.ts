/** The thresholds of `src/commands/` and `src/autoscale/`. */

import type { Thresholds } from './threshold.ts';

export const COMMAND_THRESHOLDS: Thresholds = {};
