/**
 * The preStop hook of a Kubernetes pod. Kubernetes does not tell a pod why it is stopped, so the hook
 * derives that from the desired size of the StatefulSet:
 *
 * | Desired size                          | Meaning     | The hook                                      |
 * |---------------------------------------|-------------|-----------------------------------------------|
 * | above the pod's ordinal               | replacement | waits while another member is down or behind  |
 * | at least the number of bootstrap pods | scale-in    | decommissions the node                        |
 * | less                                  | pause       | returns at once, and the node stays a member  |
 *
 * A replacement must wait here, because the StatefulSet controller waits only for pods with a higher ordinal, and ignores
 * the disruption budget. A bootstrap pod is never decommissioned, because it could not rejoin.
 */

import type { NodeReport } from '../http/client/status-fetch.ts';
import { partitionsToRebuild } from '../http/health.ts';
import type { StatusResponse } from '../http/status.ts';
import { machineCountOf, machineOf } from '../ring/machines.ts';
import { ApiRefusal } from './kubernetes.ts';

export interface Pod {
  /** The node ID, which is the pod name. */
  readonly id: string;
  readonly statefulSet: string;
  /** The number of bootstrap pods. */
  readonly bootstrapPods: number;
  /** The event that deletes the node's data. */
  readonly dataLostOn: 'never' | 'scale-in' | 'stop';
  /** The longest wait for an unavailable member, unless stopping could lose data. */
  readonly waitMs: number;
}

/** The hook's access to Kubernetes, the cluster and time. */
export interface PodEnvironment {
  /** Returns the desired size of the StatefulSet. @throws ApiRefusal, or Error if the API server is unavailable */
  size(): Promise<number>;
  /** Returns the status of every member, or nothing if this pod's node does not respond. */
  nodes(): Promise<readonly NodeReport[]>;
  /** Asks another of `members` to decommission this pod's node. */
  leave(members: readonly NodeReport[]): Promise<void>;
  report(line: string): void;
  /** Monotonic time in milliseconds. */
  now(): number;
  /** Waits until the next poll. */
  sleep(): Promise<void>;
}

/** A node that does not respond for this long is hung or has not started, so waiting would protect nothing. */
const silenceMsMax = 12_000;

/**
 * Resolves when the pod may stop. The size is read at every poll, since a scale-in may be reverted or become a pause.
 * A wait that protects data is limited only by the pod's termination grace period.
 *
 * @returns true if the node has left the cluster
 * @throws ApiRefusal if the StatefulSet or the pod's access to it is gone, as after `helm uninstall`
 */
export async function prepareToStop(pod: Pod, environment: PodEnvironment): Promise<boolean> {
  // Until the API server responds, assume that the pod is replaced.
  let size = Number.POSITIVE_INFINITY;
  let isLeaving = false;
  let limit: { readonly ms: number; readonly since: number } | undefined;
  let lastReason = '';
  for (;;) {
    size = await environment.size().catch((error: unknown) => {
      if (error instanceof ApiRefusal) throw error;
      return size;
    });
    if (isPaused(pod, size)) return false;
    const nodes = await environment.nodes();
    if (hasLeft(pod.id, nodes)) {
      environment.report(`${pod.id} has left`);
      return true;
    }
    const own = nodes.find(({ id }) => id === pod.id)?.answer;
    isLeaving ||= own?.change?.kind === 'leave' && own.change.nodes.includes(pod.id);
    let wait = own === undefined ? silence : waitOf(pod, size, isLeaving, own, nodes);
    if (wait === undefined) return false;
    if (wait === 'leave') {
      wait = { reason: `${pod.id} leaves` };
      try {
        await environment.leave(nodes);
        isLeaving = true;
      } catch (error) {
        wait = { reason: (error as Error).message };
      }
    }
    if (wait.reason !== lastReason) environment.report(wait.reason);
    lastReason = wait.reason;
    const { limitMs = Number.POSITIVE_INFINITY } = wait;
    if (limit?.ms !== limitMs) limit = { ms: limitMs, since: environment.now() };
    if (environment.now() - limit.since >= limit.ms) return false;
    await environment.sleep();
  }
}

/** A reason not to stop yet. */
interface Wait {
  readonly reason: string;
  /** Absent if there is no limit. */
  readonly limitMs?: number;
}

const silence: Wait = { reason: "this pod's node does not respond", limitMs: silenceMsMax };

/** Returns NaN for a member of another StatefulSet. */
function ordinalOf(id: string, { statefulSet }: Pod): number {
  return id.startsWith(`${statefulSet}-`) ? Number(id.slice(statefulSet.length + 1)) : Number.NaN;
}

/** If a scale-in deletes volumes and some pods remain, the joined pods must still transfer their data to them. */
function isPaused(pod: Pod, size: number): boolean {
  const isRemoved = ordinalOf(pod.id, pod) >= size;
  return isRemoved && size < pod.bootstrapPods && (pod.dataLostOn === 'never' || size === 0);
}

function hasLeft(id: string, nodes: readonly NodeReport[]): boolean {
  const others = nodes.flatMap((node) => (node.id === id ? [] : (node.answer ?? [])));
  const [newest] = others.sort((a, b) => b.epoch - a.epoch);
  const ownEpoch = nodes.find((node) => node.id === id)?.answer?.epoch ?? 0;
  return newest !== undefined && newest.epoch >= ownEpoch && !newest.members.some((each) => each.id === id);
}

/** Returns undefined if the pod may stop now, and `leave` if its decommissioning can begin. */
function waitOf(
  pod: Pod,
  size: number,
  isLeaving: boolean,
  own: StatusResponse,
  nodes: readonly NodeReport[],
): Wait | 'leave' | undefined {
  const ordinal = ordinalOf(pod.id, pod);
  if (ordinal < size && !isLeaving) return waitOfReplacement(pod, own, nodes);
  if (ordinal < pod.bootstrapPods && !isLeaving) {
    // A membership change needs every member.
    const joined = own.members.filter(({ id }) => ordinalOf(id, pod) >= pod.bootstrapPods);
    return joined.length === 0 ? undefined : { reason: `waiting for ${idsOf(joined)} to leave` };
  }
  const down = own.members.filter(({ reachable, state }) => !reachable && state !== 'gone');
  if (down.length > 0) {
    const reason = `${pod.id} cannot leave without ${idsOf(down)}`;
    return pod.dataLostOn === 'never' ? { reason, limitMs: pod.waitMs } : { reason };
  }
  // A rebalance may outlast the grace period, and the request to leave cancels it.
  if (own.change === undefined || own.change.kind === 'rebalance') return 'leave';
  return { reason: `${own.change.kind} of ${own.change.nodes.join(', ')} is in progress` };
}

function waitOfReplacement(pod: Pod, own: StatusResponse, nodes: readonly NodeReport[]): Wait | undefined {
  const site = own.members.find(({ id }) => id === pod.id)?.site;
  const peers = own.members.filter(
    (each) => machineOf(each.id) !== pod.id && each.site === site && each.state !== 'gone',
  );
  const statusOf = (id: string): StatusResponse | undefined => nodes.find((node) => node.id === id)?.answer;
  const down = peers.filter(({ id, reachable }) => !reachable || statusOf(id)?.fault !== '');
  const rebuilding = peers.filter((peer) => !down.includes(peer) && isRebuilding(statusOf(peer.id)!));
  const isEphemeral = pod.dataLostOn === 'stop';
  if (down.length + rebuilding.length === 0) {
    const behind = peers.filter(({ id }) => (statusOf(id)?.groupsCatchingUp ?? 0) > 0);
    if (behind.length > 0) {
      const reason = `waiting for ${idsOf(behind)} to catch up`;
      return { reason, limitMs: pod.waitMs };
    }
    const hints = nodes.flatMap(({ id, answer }) => (machineOf(id) === pod.id ? (answer?.hints ?? []) : []));
    const hasHints = hints.some(({ count, unreadable }) => count > unreadable);
    return isEphemeral && hasHints ? { reason: 'delivering hints', limitMs: pod.waitMs } : undefined;
  }
  const reason = `waiting for ${down.length > 0 ? `${idsOf(down)} to return` : `${idsOf(rebuilding)} to rebuild`}`;
  const otherReplicas = Math.min(own.replicas - 1, machineCountOf(peers));
  if (isEphemeral && (rebuilding.length > 0 || (otherReplicas > 0 && machineCountOf(down) >= otherReplicas)))
    return { reason: `${reason}: ${pod.id} may hold the last copy of some keys` };
  return { reason, limitMs: pod.waitMs };
}

/** A rebuild cannot complete while a member is down. It is then enough that the node has read all live replicas. */
function isRebuilding(status: StatusResponse): boolean {
  if (status.past === undefined || status.past.whole) return false;
  return partitionsToRebuild(status) > 0 || status.members.every(({ reachable }) => reachable);
}

function idsOf(members: readonly { readonly id: string }[]): string {
  return members.map(({ id }) => id).join(', ');
}
