/** Faults and single steps for a pumped cluster. */

import assert from 'node:assert/strict';
import type { UpdateReply } from '../../src/node/api/api.ts';
import type { NodeId } from '../../src/ports/transport.ts';
import type { PumpedCluster } from './pumped-cluster.ts';
import type { Call } from './watched-calls.ts';

export function directionsOf({ ids }: PumpedCluster): readonly (readonly [NodeId, NodeId])[] {
  return ids.flatMap((from) => ids.filter((to) => to !== from).map((to) => [from, to] as const));
}

export function holdAll(cluster: PumpedCluster): void {
  for (const [from, to] of directionsOf(cluster)) cluster.hold(from, to);
}

/** Cuts both directions between `id` and each of `others`. */
export function cutBetween(cluster: PumpedCluster, id: NodeId, ...others: readonly NodeId[]): void {
  for (const other of others) {
    cluster.cut(id, other);
    cluster.cut(other, id);
  }
}

/** Delivers the waiting frames of one direction, even if it is held, and lets all nodes react. */
export function deliverAll(cluster: PumpedCluster, from: NodeId, to: NodeId): void {
  cluster.endIterations();
  while (cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
  while (cluster.endIterations());
}

/** Delivers one frame, of the first direction that has any. Returns false if none waits. */
export function deliverOne(cluster: PumpedCluster): boolean {
  while (cluster.endIterations());
  const next = directionsOf(cluster).find(([from, to]) => cluster.waiting(from, to).length > 0);
  if (next !== undefined) cluster.deliver(...next);
  while (cluster.endIterations());
  return next !== undefined;
}

/** Lets one network delay pass, in which every waiting frame arrives. With `holdAll`, its replies wait for the next call. */
export function hop(cluster: PumpedCluster, ms = 1): void {
  const due = directionsOf(cluster).map(
    ([from, to]) => [from, to, cluster.waiting(from, to).length] as const,
  );
  for (const [from, to, count] of due) for (let left = count; left > 0; left--) cluster.deliver(from, to);
  cluster.advance(ms, Math.min(ms, 10));
}

/**
 * Stops a node as SIGSTOP does: its connections stay open, so its peers notice only silence.
 * @returns a function that resumes the node. It first reads the frames that were waiting when it stopped.
 */
export function freeze(cluster: PumpedCluster, id: NodeId): () => void {
  cluster.endIterations();
  const others = cluster.ids.filter((other) => other !== id);
  const unread = others.map((from) => [from, [...cluster.waiting(from, id)]] as const);
  cluster.machine(id).running = false;
  return () => {
    cluster.machine(id).running = true;
    for (const [from, frames] of unread) {
      cluster.refill(from, id, frames);
      deliverAll(cluster, from, id);
    }
  };
}

/** Lets time pass until the condition holds. Returns the milliseconds that it took. */
export function advanceUntil(cluster: PumpedCluster, isReached: () => boolean, msMax = 5000): number {
  cluster.pump();
  let ms = 0;
  for (; !isReached(); ms += 10) {
    assert.ok(ms < msMax, `${isReached} holds within ${msMax} ms`);
    cluster.advance(10, 10);
  }
  return ms;
}

/** Waits for the reply to a request that must succeed. */
export function replyOf(cluster: PumpedCluster, call: Call<never>): UpdateReply {
  advanceUntil(cluster, () => call.isDone);
  assert.equal(call.error, undefined, call.error?.message);
  return call.reply;
}

/** Waits for a request to end. Returns `ok`, or the outcome of its error. */
export function outcomeOf(cluster: PumpedCluster, call: Call<never>): string {
  advanceUntil(cluster, () => call.isDone);
  return call.error?.outcome ?? 'ok';
}
