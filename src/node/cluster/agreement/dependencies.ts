/** The parts of the node that the agreement uses. */

import type { Replica } from '../../../replica/replica.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { NodeContext } from '../../runtime/context.ts';
import type { Identity } from '../identity/identity.ts';
import type { Links } from '../peers/links.ts';

export interface AgreementContext extends NodeContext {
  readonly identity: Identity;
  readonly links: Links;
  readonly replica: Replica;
  /** That of the current epoch. It changes, so do not cache it. */
  readonly topology: Topology;
}
