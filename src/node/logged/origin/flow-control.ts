/** Makes a request wait: for its turn behind large replies, or in the phase `admitting` for their budget or a slow disk. */

import { MovingKeys } from '../../../policy/moving-keys.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { RequestOptions } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { Prefetch } from '../../execution/admission/prefetch.ts';
import type { QueuedRequest } from './connection-queue.ts';
import type { KeyedRequest } from './keyed-request.ts';

/**
 * The bytes that a read takes from the budget after a leader has returned it for the size of its reply. The leader does not name
 * that size, which may be 96 MiB, so the read takes enough to use the budget up.
 */
const returnedReadBytes = 16 * 1024 * 1024;

/** How often a request checks whether its client has read the earlier replies, in milliseconds. */
const roomPollMs = 10;

/**
 * Call it when a request turns out to have a large reply. The other requests that its connection has made by then may have such
 * replies too, and so may the next one. They therefore take turns: each waits for the one before, and until the client has room.
 */
export function takeTurns({ options: { order } }: QueuedRequest): void {
  if (order !== undefined) order.serialCount = order.requests + 1;
}

/** Returns true if a request must wait because of `takeTurns`. */
export function waitsForTurn(request: QueuedRequest, now: number): boolean {
  const { order } = request.options;
  if (order === undefined || order.serialCount === 0) return false;
  if (request.previous !== undefined) return true;
  if (order.hasRoom()) return false;
  awaitClient(request, now);
  return true;
}

/**
 * A client may read slowly for any time, and that must not hold up others. So its requests give back the budget for large values.
 * They do not use up their timeouts either, except during a change of policy, which waits for all writes in flight.
 */
function awaitClient(request: QueuedRequest, now: number): void {
  const { policies, limits } = request.lane.node;
  const isChanging = policies.moving !== MovingKeys.NONE;
  for (let each: QueuedRequest | undefined = request; each !== undefined; each = each.next) {
    each.releaseBudget?.();
    if (!isChanging || each.phase !== 'waiting' || each.deadline < Number.POSITIVE_INFINITY) continue;
    each.startTimeout(now);
    each.table.watch(each);
  }
  if (!isChanging) request.prolong(now + limits.requestTimeoutMs);
  request.resumeAt = now + roomPollMs;
  request.table.watch(request);
}

/** Call it when a request has succeeded. The default timeouts of those that wait for their turns begin again. */
export function passTurn({ options, next, lane: { node } }: QueuedRequest): void {
  if ((options.order?.serialCount ?? 0) > 0) next?.prolong(node.now() + node.limits.requestTimeoutMs);
}

/** Returns the bytes that a request must take from the budget before it is sent, or 0. */
export function largeBytesOf(request: KeyedRequest): number {
  if (request.isAdmitted) return 0;
  if (request.operation.isReadOnly) return request.returnReason === 'large-reply' ? returnedReadBytes : 0;
  const { bytes } = request;
  return bytes > LARGE_BYTES ? bytes : 0;
}

/**
 * Makes a request wait for the budget of `large-requests.ts`. Its default timeout begins again once it is admitted.
 *
 * A connection normally asks for the budget in the order of its requests. But a read learns its size only when it runs, and
 * if a leader has returned both the read and a later write, that write may have asked already. The write waits for the read,
 * so the two would deadlock if the read queued behind the write. Such a read skips the queue.
 */
export function admitLarge(request: QueuedRequest, bytes: number): void {
  const { table, operation, options, done } = request;
  request.take('admitting');
  request.isAdmitted = true;
  if (hasAdmittedSuccessor(request)) {
    table.retry(request);
    return;
  }
  if (options.timeoutMs === undefined) request.deadline = Number.POSITIVE_INFINITY;
  const start = (_: RequestOptions, release: () => void): void => {
    request.releaseBudget = release;
    request.done = (...result) => {
      release();
      done(...result);
    };
    table.retry(request);
  };
  request.lane.large.submit({
    key: operation.key,
    bytes,
    isWrite: !operation.isReadOnly,
    options,
    start,
    fail: (error) => request.finish(error),
  });
}

function hasAdmittedSuccessor(request: QueuedRequest): boolean {
  for (let later = request.next; later !== undefined; later = later.next) if (later.isAdmitted) return true;
  return false;
}

/** Loads a row from the disk without blocking the event loop, and then dispatches its read again. */
export function admitPrefetched(request: KeyedRequest, rowKey: RowKey): void {
  request.take('admitting');
  request.isAdmitted = true;
  new Prefetch(request.lane.node, request.deadline, () => request.table.retry(request)).start(
    rowKey,
    'value',
  );
}
