/** Makes a request wait before it is sent or read: for the budget of large values, or for a slow disk. */

import type { RowKey } from '../../../rows/key.ts';
import type { RequestOptions } from '../../api/api.ts';
import { Prefetch } from '../../execution/admission/prefetch.ts';
import type { LogRequest } from './request.ts';
import type { RequestTable } from './request-table.ts';

/**
 * Makes a request wait for the budget of `large-requests.ts`. Its default timeout begins again once it is admitted.
 *
 * A connection normally asks for the budget in the order of its requests. But a read learns its size only when it runs, and
 * if a leader has returned both the read and a later write, that write may have asked already. The write waits for the read,
 * so if the read queued behind it, neither would proceed. Such a read skips the queue.
 */
export function admitLarge(table: RequestTable, request: LogRequest, bytes: number): void {
  const { operation, options, done } = request;
  table.take(request, 'admitting');
  request.isAdmitted = true;
  if (hasAdmittedSuccessor(request)) {
    table.retry(request);
    return;
  }
  if (options.timeoutMs === undefined) request.deadline = Number.POSITIVE_INFINITY;
  const start = (_: RequestOptions, release: () => void): void => {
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
    fail: (error) => table.finish(request, error),
  });
}

function hasAdmittedSuccessor(request: LogRequest): boolean {
  for (let later = request.next; later !== undefined; later = later.next) if (later.isAdmitted) return true;
  return false;
}

/** Loads a row from the disk in the background, and then dispatches its read again. */
export function admitPrefetched(table: RequestTable, request: LogRequest, rowKey: RowKey): void {
  table.take(request, 'admitting');
  request.isAdmitted = true;
  new Prefetch(request.lane.node, request.deadline, () => table.retry(request)).start(rowKey, 'value');
}
