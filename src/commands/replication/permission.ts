/** SYNC and PSYNC require the permissions of DURE.SNAPSHOT, which reads the same data. */

import { requireOfCall } from '../acl/authorization.ts';
import { snapshotNeeds } from '../acl/command-needs.ts';
import type { Call } from '../table/command.ts';

/** @throws CommandError */
export function checkPermission(call: Call): void {
  requireOfCall(call, snapshotNeeds(call.context.table));
}
