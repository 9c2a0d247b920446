/** Answers a read from this node's own rows, once the leader has named its commit index (Raft's ReadIndex). */

import { assert } from '../../../base/assert.ts';
import { CodedError } from '../../../base/errors.ts';
import { makeRowKey, rowKeyOf } from '../../../rows/key.ts';
import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { ERROR_LARGE_ROW } from '../../execution/admission/large-requests.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { mayBeAheadOfLog } from '../committed-rows.ts';
import { intactRowOf } from '../intact-rows.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import { admitLarge, admitPrefetched } from './flow-control.ts';
import type { LogRequest } from './request.ts';
import type { RequestTable } from './request-table.ts';
import { committedRows, runOnSnapshot } from './snapshot-reads.ts';

/** Answers the request, or routes it to the leader if the rows of `replica` cannot answer it as of `index`. */
export function readLocally(
  table: RequestTable,
  request: LogRequest,
  replica: GroupReplica | undefined,
  index: number,
): void {
  assert(request.mode === 'local' && request.phase === 'sent', 'a position answers a local read');
  const { lane, operation, transaction, options } = request;
  const { large } = lane;
  const rowKey = rowKeyOf(operation.key);
  let reply: UpdateReply | CodedError | undefined;
  // An earlier read of the connection is still unanswered, and must not see newer rows than this one.
  if (request.previous !== undefined) {
    table.reroute(request);
    return;
  }
  if (replica === undefined || replica.applied < index) reply = undefined;
  else if (transaction !== undefined) {
    const rowKeys = transaction.keys.map(makeRowKey);
    // While large values are in flight, further ones are read at the leader, which bounds its replies.
    if (
      !large.isActive ||
      rowKeys.reduce((sum, each) => sum + lane.node.replica.sizeOf(each), 0) <= LARGE_BYTES
    ) {
      lane.node.replica.preload(rowKeys);
      reply = runOnSnapshot(
        transaction,
        lane.node.wall(),
        committedRows(replica, lane, request.unloggedCount),
      );
    }
  } else if (!request.isAdmitted && large.isActive && lane.node.replica.sizeOf(rowKey) > LARGE_BYTES) {
    if (options.isSmallOnly === true) table.finish(request, ERROR_LARGE_ROW);
    else admitLarge(table, request, lane.node.replica.sizeOf(rowKey));
    return;
  } else if (!request.isAdmitted && lane.node.replica.wouldBlock(rowKey, 'value')) {
    admitPrefetched(table, request, rowKey);
    return;
  } else if (
    replica.serves(lane, request.slot) &&
    !mayBeAheadOfLog(lane, request.slot, request.unloggedCount)
  )
    reply = intactRowOf(lane.node, rowKey);
  if (reply !== undefined && !(reply instanceof CodedError) && bytesOfReply(reply) > LARGE_BYTES)
    large.recordLargeRow();
  request.mayReadLocally = false;
  if (reply === undefined) table.reroute(request);
  else if (reply instanceof CodedError) table.finish(request, reply);
  else table.finish(request, undefined, reply);
}
