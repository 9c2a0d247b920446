/**
 * The order of a connection's requests. Those for one group form a linked list, and each names its predecessor to the leader.
 * Groups are numbered by epoch, so the requests of a later epoch wait until all earlier ones are answered.
 */

import { assert } from '../../../base/assert.ts';
import type { ConnectionOrder } from '../../api/connection-order.ts';
import type { LogRequest } from './request.ts';

/** Returns true if a request must wait for the requests of an earlier epoch. `takeLater` then returns it. */
export function waitsForEpoch(request: LogRequest, epoch: number): boolean {
  const { order } = request.options;
  if (order?.requests === 0) order.epoch = epoch;
  if (order === undefined || order.epoch === epoch) return false;
  order.later.push(request);
  return true;
}

/** Returns the requests that have waited for a new epoch, and have not expired meanwhile. */
export function takeLater(order: ConnectionOrder, epoch: number): readonly LogRequest[] {
  assert(order.requests === 0, 'all requests of the earlier epoch are answered');
  order.epoch = epoch;
  return (order.later.splice(0) as LogRequest[]).filter(({ phase }) => phase === 'waiting');
}

/** Makes a request the last in one of its connection's lists. */
export function joinConnection(request: LogRequest, sequence: number): void {
  const { order } = request.options;
  if (order === undefined) return;
  assert(request.sequence < 0, 'a request joins one list');
  request.sequence = sequence;
  request.previous = order.latest[sequence] as LogRequest | undefined;
  if (request.previous !== undefined) request.previous.next = request;
  order.latest[sequence] = request;
  order.requests++;
  if (!request.operation.isReadOnly) order.writes++;
}

/** Removes an answered request from its list. Returns its connection, if it was in one. */
export function leaveConnection(request: LogRequest): ConnectionOrder | undefined {
  const { previous, next, sequence } = request;
  const { order } = request.options;
  if (order === undefined || sequence < 0) return undefined;
  if (previous !== undefined) previous.next = next;
  if (next !== undefined) next.previous = previous;
  else order.latest[sequence] = previous;
  request.previous = request.next = undefined;
  order.requests--;
  if (!request.operation.isReadOnly) order.writes--;
  return order;
}
