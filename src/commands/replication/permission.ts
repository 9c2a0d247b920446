/** SYNC and PSYNC require the permission of DURE.SNAPSHOT, which reads the same data. */

import { replyOfDenial } from '../../users/permissions.ts';
import { recordDenial } from '../acl/authorization.ts';
import { refuse } from '../arguments.ts';
import type { Call } from '../table/command.ts';

/** @throws CommandError */
export function checkPermission(call: Call): void {
  const { name, permissions } = call.session.account;
  if (permissions === undefined) return;
  const request = { command: call.context.table.findFull('dure.snapshot')!, args: [], keys: [] };
  const denial =
    permissions.denialOf(request) ??
    (permissions.canReadAllKeys(request) ? undefined : ({ reason: 'key', object: '*' } as const));
  if (denial === undefined) return;
  recordDenial(call, denial, 'toplevel');
  refuse(replyOfDenial(denial, name));
}
