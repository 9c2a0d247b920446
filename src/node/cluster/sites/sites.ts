/** What the requests of a site lane need to know about the other sites. See docs/internals/sites.md. */

import type { RowKey } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import type { SitePlans } from './site-plans.ts';

export interface Sites {
  /** True if another site has replicas. */
  readonly hasOthers: boolean;
  readonly plans: SitePlans;
  /** Sends a row that this site has stored to the other sites. */
  relay(rowKey: RowKey, row: Row): void;
}
