/**
 * Keeps the pipelined requests of a connection in order. Its unanswered requests for one group form a linked list, and each
 * attempt names its predecessor, which the leader executes first. Requests for different groups are not ordered.
 *
 * A new epoch may renumber the groups and move keys between them, so two requests for one key could end up in different lists.
 * The requests of a later epoch therefore wait in `ConnectionOrder.later` until all earlier ones are answered. And requests that
 * get their places only after their own epoch all join list 0, because their caller relies on the groups as they were. They too
 * wait until the other lists are empty.
 */

import { assert } from '../../../base/assert.ts';
import type { KeyedRequest } from './keyed-request.ts';

/** A request with a place in its connection's order. `ClientRequest` implements it. */
export interface QueuedRequest extends KeyedRequest {
  /** The neighbors in the list. */
  previous: QueuedRequest | undefined;
  next: QueuedRequest | undefined;
  /** The index of the list in `ConnectionOrder.latest`: the number of the group, or 0 for wide requests. It is -1 without a list. */
  sequence: number;
  /** True for a read once a later write of its list has entered the stream, and so may have been executed. */
  isOvertaken: boolean;
  /** Set once the request has taken from the budget for large values. It may be called again. */
  releaseBudget: (() => void) | undefined;
  /** Chooses the request's list, and appends the request to it. */
  place(): void;
  /** Like `dispatch`, but leaves the later requests waiting. */
  dispatchAlone(): void;
}

/** Returns true if a request must wait for the requests of an earlier epoch. `leaveConnection` has it dispatched after those. */
export function waitsForEpoch(request: QueuedRequest, epoch: number): boolean {
  const { order } = request.options;
  if (order?.requests === 0) order.epoch = epoch;
  if (order === undefined) return false;
  const isOutdated = epoch !== request.table.environment.context.topology.epoch;
  const mayOvertake = isOutdated && order.latest.some((last, list) => list > 0 && last !== undefined);
  if (order.epoch === epoch && order.later.length === 0 && !mayOvertake) return false;
  if (order.later.push(request) === 1) order.laterEpoch = epoch;
  return true;
}

/** Appends a request to one of its connection's lists. */
export function joinConnection(request: QueuedRequest, ownSequence: number): void {
  const { order } = request.options;
  if (order === undefined) return;
  assert(request.sequence < 0, 'a request joins one list');
  const sequence = order.epoch === request.table.environment.context.topology.epoch ? ownSequence : 0;
  request.sequence = sequence;
  request.previous = order.latest[sequence] as QueuedRequest | undefined;
  if (request.previous !== undefined) request.previous.next = request;
  order.latest[sequence] = request;
  order.requests++;
  if (!request.operation.isReadOnly) order.writes++;
}

/** Removes an answered request from its list, and lets the requests go on that were waiting for it. */
export function leaveConnection(request: QueuedRequest): void {
  const { previous, next, sequence, table } = request;
  const { order } = request.options;
  if (order === undefined || sequence < 0) return;
  if (previous !== undefined) previous.next = next;
  if (next !== undefined) next.previous = previous;
  else order.latest[sequence] = previous;
  request.previous = request.next = undefined;
  order.requests--;
  order.serialCount = Math.max(0, Math.min(order.serialCount - 1, order.requests + 1));
  if (!request.operation.isReadOnly) order.writes--;
  if (previous?.phase === 'returned') rerouteInOrder(previous);
  if (next?.phase === 'waiting') table.retry(next);
  if (order.requests > 0 || order.later.length === 0) return;
  // The requests of the new epoch are dispatched at the end of the iteration. If one were dispatched and failed here, its
  // callback could submit a new request, which would overtake the others.
  order.epoch = order.laterEpoch;
  for (const later of order.later.splice(0) as QueuedRequest[]) {
    if (later.phase !== 'waiting') continue;
    later.place();
    table.retry(later);
  }
}

/**
 * Call it when a request has left its stream without a result. Its successors leave the stream too, so that they do not run before it.
 * This stops at a write that a leader may have executed, which must keep its number, or it could run twice.
 */
export function recallSuccessors(request: QueuedRequest): void {
  for (let { next } = request; next?.isInStream && !next.isInDoubt; { next } = next) {
    next.take('waiting');
    request.table.watch(next);
  }
}

/**
 * Routes a request again, without letting the later ones of its connection overtake it.
 *
 * A leader that has returned a request also returns every request that names it as its predecessor. If the request left its
 * stream at once, the leader would forget it, and it would get a new number, perhaps in another group. A successor that the
 * stream then sent again would no longer name it, and could be executed first. So the request stays in its stream, in the phase
 * `returned`, until its successors are answered or returned too. They then leave together, and the first is dispatched.
 */
export function rerouteInOrder(request: QueuedRequest): void {
  const { table } = request;
  request.moveTo('returned');
  if (request.next?.isInStream || request.next?.phase === 'returned') return;
  for (let each: QueuedRequest | undefined = request; each?.phase === 'returned'; each = each.previous) {
    each.take('waiting');
    table.watch(each);
    if (each.previous?.phase !== 'returned') table.retry(each);
  }
}
