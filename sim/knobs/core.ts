/** The thresholds of layers 0 to 3. */

import type { Thresholds } from './threshold.ts';

export const CORE_THRESHOLDS: Thresholds = {};
