/** Makes a request wait before it is sent or read: for the budget of large values, or for a slow disk. */

import type { RowKey } from '../../../rows/key.ts';
import type { RequestOptions } from '../../api/api.ts';
import { Prefetch } from '../../requests/prefetch.ts';
import type { LogRequest } from './request.ts';
import type { RequestTable } from './request-table.ts';

/** See `large-requests.ts`. The default timeout begins again once the request is admitted. */
export function admitLarge(table: RequestTable, request: LogRequest, bytes: number): void {
  const { operation, options, done } = request;
  table.take(request, 'admitting');
  request.isAdmitted = true;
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

/** Loads a row from the disk in the background, and then dispatches its read again. */
export function admitPrefetched(table: RequestTable, request: LogRequest, rowKey: RowKey): void {
  table.take(request, 'admitting');
  request.isAdmitted = true;
  new Prefetch(request.lane.context, request.deadline, () => table.retry(request)).start(rowKey, 'value');
}
