/** Answers a read from this node's own rows, once the leader has named its commit index (Raft's ReadIndex). */

import { assert } from '../../../base/assert.ts';
import { CodedError } from '../../../base/errors.ts';
import { makeRowKey, rowKeyOf } from '../../../rows/key.ts';
import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { mayBeAheadOfLog } from '../committed-rows.ts';
import { intactRowOf } from '../intact-rows.ts';
import { admitPrefetched } from './flow-control.ts';
import type { KeyedRequest } from './keyed-request.ts';
import { committedRows, runOnSnapshot } from './snapshot-reads.ts';

/** Answers a read from this node's replica. If the replica has not applied `index` or lacks the rows, the leader gets the read. */
export function readLocally(request: KeyedRequest, index: number): void {
  assert(request.mode === 'local' && request.phase === 'sent', 'a position answers a local read');
  const { lane, operation, transaction } = request;
  const replica = request.table.replicaOf(request.group!);
  const { large } = lane;
  const rows = lane.node.replica;
  const rowKey = rowKeyOf(operation.key);
  let reply: UpdateReply | CodedError | undefined;
  if (replica === undefined || replica.applied < index) reply = undefined;
  else if (transaction !== undefined) {
    const rowKeys = transaction.keys.map(makeRowKey);
    // While other large values are in flight, a transaction with large rows goes to the leader, whose budget limits such replies.
    if (!large.isActive || rowKeys.reduce((sum, each) => sum + rows.sizeOf(each), 0) <= LARGE_BYTES) {
      rows.preload(rowKeys);
      const snapshot = committedRows(replica, lane, request.unloggedCount);
      reply = runOnSnapshot(transaction, lane.node.wall(), snapshot);
    }
  } else if (!request.isAdmitted && large.isActive && rows.sizeOf(rowKey) > LARGE_BYTES) {
    request.onLargeRow(rows.sizeOf(rowKey));
    return;
  } else if (!request.isAdmitted && rows.wouldBlock(rowKey, 'value')) {
    admitPrefetched(request, rowKey);
    return;
  } else if (
    replica.serves(lane, request.slot) &&
    !mayBeAheadOfLog(lane, request.slot, request.unloggedCount)
  )
    reply = intactRowOf(lane.node, rowKey);
  if (reply !== undefined && !(reply instanceof CodedError) && bytesOfReply(reply) > LARGE_BYTES)
    large.recordLargeRow();
  // If this replica could not answer, the next dispatch must choose the leader, or the read could loop until its deadline.
  request.mayReadLocally = false;
  if (reply === undefined) request.reroute();
  else if (reply instanceof CodedError) request.finish(reply);
  else request.finish(undefined, reply);
}
