/** The parts of the node that the agreement uses. */

import type { InEpoch } from '../../runtime/context.ts';
import type { TimestampContext } from '../identity/timestamps.ts';

export interface AgreementContext extends TimestampContext, InEpoch {}
