/** All oracles in reporting order, with the most informative first. */

import { judgeAcknowledged } from './acknowledged.ts';
import { judgeBounds } from './bounds.ts';
import { judgeCollections } from './collections.ts';
import { judgeConvergence } from './convergence.ts';
import { judgeCounters } from './counters.ts';
import { judgeDeleted } from './deleted.ts';
import { judgeFlush } from './flush.ts';
import { judgeLinearizable } from './linearizable.ts';
import { judgeListing } from './listing.ts';
import type { Oracle } from './oracle.ts';
import { judgeOrder } from './order.ts';
import { judgeOutcomes } from './outcomes.ts';
import { judgeRestart } from './restart.ts';
import { judgeRewrites } from './rewrite.ts';
import { judgeSessions } from './sessions.ts';
import { judgeSiblings } from './siblings.ts';
import { judgeSnapshots } from './snapshots.ts';
import { judgeTopology } from './topology.ts';
import { judgeUpdatesSee } from './updates.ts';

export const ORACLES: readonly Oracle[] = [
  judgeSnapshots,
  judgeLinearizable,
  judgeCounters,
  judgeSessions,
  judgeSiblings,
  judgeCollections,
  judgeAcknowledged,
  judgeUpdatesSee,
  judgeOutcomes,
  judgeDeleted,
  judgeFlush,
  judgeOrder,
  judgeConvergence,
  judgeRestart,
  judgeRewrites,
  judgeListing,
  judgeTopology,
  judgeBounds,
];
