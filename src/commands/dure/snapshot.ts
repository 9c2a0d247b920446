/** DURE.SNAPSHOT, through which `dure backup` and `dure export` read a snapshot (`src/node/services/snapshots/codec.ts`). */

import { isOpenRequest } from '../../node/services/snapshots/codec.ts';
import { ErrorReply } from '../../resp/value.ts';
import { snapshotNeeds } from '../acl/command-needs.ts';
import { refuse } from '../arguments.ts';
import type { Call, CommandSpec, HandlerTable } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

const errorKeys = new ErrorReply(
  'NOPERM',
  'a snapshot needs read access to all keys (%R~*), and no rule that takes SELECT away',
);

function snapshot(call: Call): void {
  const { node, session, context } = call;
  const request = call.args[2]!;
  const isAllowed = session.account.meets(snapshotNeeds(context.table));
  if (isOpenRequest(request)) {
    const requester = { user: session.account.name, from: session.address };
    context.audit?.logAction(requester, 'dure.snapshot', '', isAllowed ? 'done' : 'NOPERM');
  }
  if (!isAllowed) refuse(errorKeys);
  node.snapshotRequest(call.text(1), request, (error, reply) => {
    call.reply(reply ?? new ErrorReply(error!.code === 'invalid' ? 'ERR' : 'TRYAGAIN', error!.message));
  });
}

export const SNAPSHOT_HANDLERS: HandlerTable = { 'dure.snapshot': snapshot };

export const SNAPSHOT_COMMANDS: readonly CommandSpec[] = commandFamily('dure', [
  {
    name: 'dure.snapshot',
    flags: 'admin noscript no_multi',
    since: '0.3.0',
    summary: "Open, read or close a node's part of a snapshot",
    complexity: 'O(N) for N rows in a page',
    syntax: 'node request',
    order: 'free',
    differs:
      'Internal to `dure backup` and `dure export`, and their permission. It also needs read access to all keys, and covers all databases. The request and reply are binary, and may change between releases.',
  },
]);
