/** All oracles in reporting order, with the most informative first. */

import { checkAcknowledged } from './acknowledged.ts';
import { checkBounds } from './bounds.ts';
import { checkCollections } from './collections.ts';
import { checkConvergence } from './convergence.ts';
import { checkCounters } from './counters.ts';
import { checkDeleted } from './deleted.ts';
import { checkExactlyOnce } from './exactly-once.ts';
import { checkFailover } from './failover.ts';
import { checkFallbacks } from './fallbacks.ts';
import { checkFlush } from './flush.ts';
import { checkUpdatesHaveReplica } from './from-nothing.ts';
import { checkLinearizable } from './linearizable.ts';
import { checkListing } from './listing.ts';
import { checkLiveness } from './liveness.ts';
import { checkOneRedis } from './one-redis.ts';
import type { Oracle } from './oracle.ts';
import { checkOrder } from './order.ts';
import { checkOutcomes } from './outcomes.ts';
import { checkOverwrites } from './overwrites.ts';
import { checkRestart } from './restart.ts';
import { checkRewrites } from './rewrite.ts';
import { checkSerializable } from './serializable.ts';
import { checkSessions } from './sessions.ts';
import { checkSiblings } from './siblings.ts';
import { checkSnapshots } from './snapshots.ts';
import { checkTopology } from './topology.ts';
import { checkUpdatesSeeWrites } from './updates.ts';

export const ORACLES: readonly Oracle[] = [
  checkLiveness,
  checkFallbacks,
  checkOneRedis,
  checkSnapshots,
  checkLinearizable,
  checkSerializable,
  checkExactlyOnce,
  checkUpdatesHaveReplica,
  checkOverwrites,
  checkCounters,
  checkSessions,
  checkSiblings,
  checkCollections,
  checkAcknowledged,
  checkUpdatesSeeWrites,
  checkOutcomes,
  checkDeleted,
  checkFlush,
  checkOrder,
  checkConvergence,
  checkRestart,
  checkRewrites,
  checkListing,
  checkTopology,
  checkFailover,
  checkBounds,
];
