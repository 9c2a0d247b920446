/** The thresholds of `src/node/`. */

import type { Thresholds } from './threshold.ts';

export const NODE_THRESHOLDS: Thresholds = {
  'node/services/keyspace/cluster-scan.ts': { roundsMax: [1, 2] },
};
