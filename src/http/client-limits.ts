/**
 * Adds a reason to a node's status when its Redis listener is at a limit, and rejects or delays clients.
 */

import type { NodeStatus, StatusReason } from '../node/api/status.ts';
import { REFUSED_RECENTLY_MS, verdictOf } from '../node/api/verdict.ts';

/**
 * When the listener last rejected a connection or command, and since when it has been saturated or has delayed commands, by
 * `performance.now()`. Implemented by `ServerStatistics`.
 */
export interface RejectionTimes {
  readonly connectionRejectedAt?: number;
  readonly commandRefusedAt?: number;
  readonly saturatedSince?: number;
  readonly delayedSince?: number;
}

/** A shorter saturation is a burst, which needs no attention. */
const saturatedMsMin = 10_000;

export function withClientLimits(status: NodeStatus, times: RejectionTimes): NodeStatus {
  const { node: subject } = status;
  const isRecent = (at: number | undefined): boolean =>
    at !== undefined && performance.now() - at < REFUSED_RECENTLY_MS;
  const found: StatusReason[] = [];
  if (isRecent(times.connectionRejectedAt)) {
    found.push({
      code: 'connections-full',
      severity: 'critical',
      subject,
      what: `${subject} is rejecting connections: it has reached limits.clientsMax`,
      meaning: 'connected clients are served; new ones get "max number of clients reached"',
      action: 'look for a client that leaks connections (CLIENT LIST), or raise limits.clientsMax',
    });
  }
  if (isRecent(times.commandRefusedAt)) {
    found.push({
      code: 'client-buffers-full',
      severity: 'critical',
      subject,
      what: `${subject} is rejecting commands: its client buffers are full`,
      meaning: 'rejected commands get TRYAGAIN and change nothing',
      action:
        'look for clients that do not read their replies (CLIENT LIST), or raise limits.bufferedBytesMax',
    });
  }
  const isLasting = (since = Number.POSITIVE_INFINITY): boolean =>
    performance.now() - since >= saturatedMsMin;
  const isSaturated = isLasting(times.saturatedSince);
  const isDelayed = isLasting(times.delayedSince);
  if (found.length === 0 && !isSaturated && !isDelayed) return status;
  const reasons = [...found, ...status.reasons];
  if (isSaturated && (status.wideShare ?? 0) > 0.5) {
    reasons.push({
      code: 'wide-leader-saturated',
      severity: 'degraded',
      subject,
      what: `${subject} receives more commands over several slots than the wide leader can execute`,
      meaning:
        'one node executes all of them, so more nodes do not help; clients wait longer, and nothing is lost',
      action:
        'give the keys that are used together a common {hash tag}; for a cache, CONFIG SET cross-slot split',
    });
  } else if (isSaturated && status.hotSlot !== undefined) {
    reasons.push({
      code: 'slot-saturated',
      severity: 'degraded',
      subject,
      what: `${subject} receives more commands for slot ${status.hotSlot} than its replicas can execute`,
      meaning:
        'a key, a {hash tag} and each database but 0 lie in one slot, so more nodes do not help; clients wait longer, and nothing is lost',
      action:
        'find the keys with `dure top`, and split that counter, queue or database into keys of different slots',
    });
  } else if (isSaturated) {
    reasons.push({
      code: 'saturated',
      severity: 'degraded',
      subject,
      what: `${subject} receives more commands than the cluster can execute`,
      meaning: 'the clients that send most wait longer; no command is rejected or lost',
      action: 'nothing during a bulk load; otherwise reduce the load or add nodes, and check disk latency',
    });
  } else if (isDelayed) {
    reasons.push({
      code: 'pipeline-delayed',
      severity: 'degraded',
      subject,
      what: `commands at ${subject} wait over a second behind the earlier ones of their connection`,
      meaning:
        'a client sends more through one connection than runs in order there; nothing is rejected or lost',
      action:
        'nothing during a bulk load; otherwise spread that client over several connections (CLIENT LIST)',
    });
  }
  return { ...status, reasons, verdict: verdictOf(reasons) };
}
