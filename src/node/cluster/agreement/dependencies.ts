/** The parts of the node that the agreement uses. */

import type { Replica } from '../../../replica/replica.ts';
import type { InEpoch, NodeContext } from '../../runtime/context.ts';
import type { Identity } from '../identity/identity.ts';
import type { Links } from '../peers/links.ts';

export interface AgreementContext extends NodeContext, InEpoch {
  readonly identity: Identity;
  readonly links: Links;
  readonly replica: Replica;
}
