/** The thresholds of layers 6 to 8, which the simulation does not run. */

import type { Thresholds } from './threshold.ts';

export const OUTER_THRESHOLDS: Thresholds = {};
