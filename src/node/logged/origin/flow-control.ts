/** Makes a request wait before it is sent or read: for the budget of large values, or for a slow disk. */

import type { RowKey } from '../../../rows/key.ts';
import type { RequestOptions } from '../../api/api.ts';
import { Prefetch } from '../../execution/admission/prefetch.ts';
import type { LogRequest } from './request.ts';
import type { RequestTable } from './request-table.ts';

/**
 * See `large-requests.ts`. The default timeout begins again once the request is admitted.
 *
 * A connection asks for the budget in the order of its requests. A read learns its size only when it runs, so a later write
 * may have asked already, if a leader has returned both. That write waits for the read, which therefore must not queue.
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
  new Prefetch(request.lane, request.deadline, () => table.retry(request)).start(rowKey, 'value');
}
