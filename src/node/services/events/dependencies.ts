/** The parts of the node that keyspace notifications use. */

import type { NodeId } from '../../../ports/transport.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { NodeLimits } from '../../api/options.ts';
import type { Links } from '../../cluster/peers/links.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import type { NodeContext } from '../../runtime/context.ts';

export interface EventsContext extends Pick<NodeContext, 'self' | 'now' | 'wall'> {
  readonly limits: Pick<NodeLimits, 'silenceMaxMs' | 'requestsMax'>;
  readonly links: Pick<Links, 'all' | 'get' | 'isLive' | 'isDown' | 'oneWayWriter' | 'isClockSkewed'>;
  readonly policies: Pick<Policies, 'isInFeed'>;
  readonly replica: Pick<Replica, 'current'>;
  readonly plans: {
    of(slot: number): { readonly replicas: readonly NodeId[]; readonly targets: readonly NodeId[] };
  };
}
