/** The parts of the node that the conversion of old consensus records uses. */

import type { PeerRecords } from '../../../node/cluster/identity/peer-records.ts';
import type { TimestampContext } from '../../../node/cluster/identity/timestamps.ts';
import type { Topology } from '../../../topology/topology.ts';

export interface UpgradeContext extends TimestampContext {
  /** That of the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
  readonly peerRecords: PeerRecords;
}
