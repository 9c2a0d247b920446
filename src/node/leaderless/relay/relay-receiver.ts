/** Writes the rows of a RELAY to the replicas in this node's site, and acknowledges once a majority of them holds each. */

import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { reachableNodes } from '../../../quorum/plan.ts';
import { AllStored } from '../../../replica/all-stored.ts';
import { isRowKey, rowKeySlot } from '../../../rows/key.ts';
import { isRowIntact, ROW_HEADER_BYTES, rowTimestamp } from '../../../rows/row.ts';
import { writeRefused } from '../../../wire/messages.ts';
import type { RelayedRow } from '../../../wire/site-messages.ts';
import { isTooFarAhead, observeRow } from '../../cluster/identity/timestamps.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { QuorumLane } from '../quorum/dependencies.ts';
import { PendingAcknowledgement } from '../quorum/pending-acknowledgement.ts';
import { QuorumWrite } from '../quorum/quorum-write.ts';

/** @param lane the site lane */
export function receiveRelay(lane: QuorumLane, link: Link, id: number, rows: readonly RelayedRow[]): void {
  const { plans } = lane;
  const { links, limits, inFlight, now } = lane.node;
  const refusal = refusalOf(lane, rows);
  if (refusal !== undefined) {
    const writer = links.writer(link);
    if (writer !== undefined) writeRefused(writer, id, refusal);
    return;
  }
  const all = new AllStored(rows.length, new PendingAcknowledgement(lane.node, link, id));
  const stored = (error: CodedError | undefined): void => all.stored(error);
  const deadline = now() + limits.requestTimeoutMs;
  for (const [at, { rowKey, row }] of rows.entries()) {
    const plan = plans.of(rowKeySlot(rowKey));
    // A site without a majority still serves reads with R=1, so it takes the row too.
    const w = Math.max(1, Math.min((plan.replicas.length >> 1) + 1, reachableNodes(plan, true)));
    const policy = { r: 1, w, strict: false };
    observeRow(lane.node, row);
    const request = {
      rowKey,
      content: row,
      plan,
      policy,
      deadline,
      isRelayed: true,
      staysWithPrevious: at > 0,
    };
    const write = new QuorumWrite(lane, request, stored);
    write.start(true);
    // No client waits for it.
    inFlight.markAnswered(write);
  }
}

/** @throws CodedError `protocol` if a row is malformed */
function refusalOf(lane: QuorumLane, rows: readonly RelayedRow[]): ErrorCode | undefined {
  const { topology } = lane;
  const { self, inFlight, limits, counters } = lane.node;
  if (rows.some(({ rowKey, row }) => !isRowKey(rowKey) || row.length < ROW_HEADER_BYTES))
    throw new CodedError('protocol', 'none', 'a RELAY with a malformed row');
  if (!topology.has(self) || inFlight.closed) return 'unavailable';
  // Clients of this site come first. Anti-entropy brings the rows later.
  if (!inFlight.hasRoomForBackground(limits.requestsMax, rows.length)) return 'overloaded';
  if (rows.some(({ rowKey, row }) => !isRowIntact(rowKey, row))) return 'corrupt';
  const wall = lane.node.wall();
  if (!rows.some(({ row }) => isTooFarAhead(lane.node, rowTimestamp(row), wall))) return undefined;
  counters.rowsRefusedClock++;
  return 'clock-offset';
}
