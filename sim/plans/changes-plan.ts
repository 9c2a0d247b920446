/** The variation of a plan that enables the change feed, and follows it (`sim/workloads/change-feed.ts`). */

import type { Prng } from '../../src/base/prng.ts';
import { FEED_BYTES_MIN, FEED_RETENTION_MS_MIN } from '../../src/node/api/changes.ts';
import { causesDataLoss, type PlanFault } from '../faults/faults.ts';
import { lastRequestMsOf, type Plan } from './plan-types.ts';
import { withRoomForLoans } from './transfer-plan.ts';

/** The keys of `sim/workloads/feed-commands.ts`. They are linearizable in every plan, so the feed can run beside any default policy. */
export const FEED_PREFIX = 'feed:';

/** The second list divides the keys of most transactions. */
const prefixLists = [
  [FEED_PREFIX],
  [`${FEED_PREFIX}1`, 'key', '{key0}', 'p:{', 'p:l', 'list', 'cache:', 'first'],
];

export function withChangeFeed(prng: Prng, plan: Plan): Plan {
  // A reader that starts late or falls behind opens a snapshot, which delays writes while it waits for a faulty member.
  const hasSnapshots = plan.liveness === undefined;
  const forMs = lastRequestMsOf(plan);
  const limit = hasSnapshots ? prng.pick(['none', 'none', 'none', 'time', 'bytes'] as const) : 'none';
  const changes = {
    ...(hasSnapshots && prng.chance(0.4) ? { enableAtMs: prng.below(Math.ceil(forMs / 2) + 1) } : {}),
    options: {
      ...(prng.chance(0.25) ? { prefixes: prng.pick(prefixLists) } : {}),
      ...(limit === 'time' ? { retentionMs: FEED_RETENTION_MS_MIN } : {}),
      ...(limit === 'bytes' ? { bytesMax: FEED_BYTES_MIN } : {}),
    },
    // A reader spreads its clock to all groups, which could hide a fault in their order.
    readers: prng.between(limit === 'none' ? 0 : 1, 3),
    snapshots: hasSnapshots ? prng.pick([0, 1, 3]) : 0,
    rounds: prng.pick([12, 12, 12, 40]),
    ...(hasSnapshots && prng.chance(0.15) ? { restartAfterMs: prng.below(Math.ceil(forMs / 2) + 1) } : {}),
  };
  return withRoomForLoans({ ...plan, faults: withinMinority(plan), changes });
}

/** A reader gets a record once a majority has it on disk, whatever W is. So only a minority of the replicas may lose fsynced data. */
function withinMinority({ faults, n }: Plan): PlanFault[] {
  const isLoss = ({ kind }: PlanFault): boolean => causesDataLoss(kind, 'always');
  const lossy = [...new Set(faults.filter(isLoss).map(({ node }) => node))].slice(0, n >> 1);
  return faults.filter((fault) => !isLoss(fault) || lossy.includes(fault.node));
}
