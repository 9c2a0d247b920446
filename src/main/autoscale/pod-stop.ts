/**
 * `dure pod-stop`: the preStop hook of a Kubernetes pod. Kubernetes stops a pod either to replace it (a
 * rolling update, a drained machine) or to scale in, and the pod is not told which. When scaling in, the node
 * must be decommissioned, or the cluster loses a replica.
 *
 * The size of the StatefulSet distinguishes the two: a pod whose ordinal is not below it will not come back.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { findSeeds, loginOf, type Output, type SeedOptions } from '../cli/cluster-seeds.ts';
import { EXIT } from '../common/exit-codes.ts';
import { kubernetesProvisioner } from './kubernetes.ts';
import { MetricsPoller } from './metrics-poller.ts';
import type { Provisioner } from './provisioner.ts';

export interface PodStopOptions extends SeedOptions {
  /** The node ID, which is the pod name. */
  readonly id: string;
  readonly statefulSet: string;
  /** If empty, the pod's namespace. */
  readonly namespace: string;
}

const pollTimeoutMs = 2000;
const pollMsDefault = 1000;
/**
 * After this many polls without a response from any member, this node's process is assumed to have exited.
 */
const silentPollsMax = 10;

/** Returns the exit code: 0 if the node has left the cluster. Otherwise it remains a member. */
export async function runPodStop(
  options: PodStopOptions,
  out: Output = process.stdout,
  stderr: Output = process.stderr,
): Promise<number> {
  const seeds = findSeeds(options, stderr);
  if (seeds === undefined) return EXIT.failed;
  const { id, statefulSet, namespace } = options;
  try {
    const provisioner = await kubernetesProvisioner({
      statefulSet,
      ...(namespace === '' ? {} : { namespace }),
    });
    const poller = new MetricsPoller({ seeds, timeoutMs: pollTimeoutMs, login: loginOf(options) });
    if (await leaveIfSurplus(id, provisioner, poller, (line) => out.write(`${line}\n`))) return 0;
    out.write(`${id} is within the desired size of ${provisioner.name}: it does not leave\n`);
  } catch (error) {
    stderr.write(`dure: ${(error as Error).message}\n`);
  }
  return EXIT.failed;
}

/**
 * Decommissions a node if its instance is surplus, and waits until it has left. There is no timeout: the
 * pod's termination grace period is the limit.
 *
 * @returns false if the instance is not surplus, or is wanted again before decommissioning begins
 * @throws Error if the provisioner cannot list the instances, or no member responds
 */
export async function leaveIfSurplus(
  id: string,
  provisioner: Pick<Provisioner, 'list'>,
  poller: Pick<MetricsPoller, 'poll' | 'leave'>,
  report: (line: string) => void,
  pollMs: number = pollMsDefault,
): Promise<boolean> {
  const isWanted = async (): Promise<boolean> =>
    (await provisioner.list()).some((instance) => instance.id === id);
  if (await isWanted()) return false;
  let isLeaving = false;
  let lastMessage = '';
  let silentPolls = 0;
  for (;;) {
    const { topology, problems } = await poller.poll();
    silentPolls = topology === undefined ? silentPolls + 1 : 0;
    if (silentPolls === silentPollsMax) throw new Error(`no member answers: ${problems.join('; ')}`);
    if (topology !== undefined && !topology.members.some((member) => member.id === id)) {
      report(`${id} has left`);
      return true;
    }
    const message = topology === undefined ? 'no member answers' : await nextStep(id, topology, poller);
    if (message !== lastMessage) report(message);
    lastMessage = message;
    isLeaving ||=
      message === leavingMessage(id) ||
      (topology?.change?.kind === 'leave' && topology.change.nodes.includes(id));
    await delay(pollMs);
    // Several pods may be queued to leave, and the scale-in may have been reverted meanwhile.
    if (!isLeaving && (await isWanted().catch(() => false))) return false;
  }
}

const leavingMessage = (id: string): string => `${id} leaves`;

async function nextStep(
  id: string,
  {
    phase,
    change,
  }: {
    readonly phase: string;
    readonly change?: { readonly kind: string; readonly nodes: readonly string[] };
  },
  poller: Pick<MetricsPoller, 'leave'>,
): Promise<string> {
  if (phase !== 'steady') {
    const description = change === undefined ? 'a change' : `${change.kind} of ${change.nodes.join(', ')}`;
    return `${description} is in progress`;
  }
  try {
    await poller.leave(id);
    return leavingMessage(id);
  } catch (error) {
    return (error as Error).message;
  }
}
