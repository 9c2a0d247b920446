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
import { Lookout } from './metrics-poller.ts';
import type { Provisioner } from './provisioner.ts';

export interface PodStopOptions extends SeedOptions {
  /** The node ID, which is the pod name. */
  readonly id: string;
  readonly statefulSet: string;
  /** If empty, the pod's namespace. */
  readonly namespace: string;
}

const lookTimeoutMs = 2000;
const pollMsDefault = 1000;
/**
 * After this many polls without a response from any member, this node's process is assumed to have exited.
 */
const silentLooksMax = 10;

/** Returns the exit code: 0 if the node has left the cluster. Otherwise it remains a member. */
export async function runPodStop(
  options: PodStopOptions,
  out: Output = process.stdout,
  complain: Output = process.stderr,
): Promise<number> {
  const seeds = findSeeds(options, complain);
  if (seeds === undefined) return EXIT.failed;
  const { id, statefulSet, namespace } = options;
  try {
    const provisioner = await kubernetesProvisioner({
      statefulSet,
      ...(namespace === '' ? {} : { namespace }),
    });
    const lookout = new Lookout({ seeds, timeoutMs: lookTimeoutMs, login: loginOf(options) });
    if (await leaveIfExtra(id, provisioner, lookout, (line) => out.write(`${line}\n`))) return 0;
    out.write(`${id} is within the desired size of ${provisioner.name}: it does not leave\n`);
  } catch (error) {
    complain.write(`dure: ${(error as Error).message}\n`);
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
export async function leaveIfExtra(
  id: string,
  provisioner: Pick<Provisioner, 'list'>,
  lookout: Pick<Lookout, 'look' | 'leave'>,
  tell: (line: string) => void,
  pollMs: number = pollMsDefault,
): Promise<boolean> {
  const isWanted = async (): Promise<boolean> =>
    (await provisioner.list()).some((instance) => instance.id === id);
  if (await isWanted()) return false;
  let isLeaving = false;
  let said = '';
  let silentLooks = 0;
  for (;;) {
    const { topology, problems } = await lookout.look();
    silentLooks = topology === undefined ? silentLooks + 1 : 0;
    if (silentLooks === silentLooksMax) throw new Error(`no member answers: ${problems.join('; ')}`);
    if (topology !== undefined && !topology.members.some((member) => member.id === id)) {
      tell(`${id} has left`);
      return true;
    }
    const words = topology === undefined ? 'no member answers' : await nextStep(id, topology, lookout);
    if (words !== said) tell(words);
    said = words;
    isLeaving ||=
      words === leaves(id) || (topology?.change?.kind === 'leave' && topology.change.nodes.includes(id));
    await delay(pollMs);
    // Several pods may be queued to leave, and the scale-in may have been reverted meanwhile.
    if (!isLeaving && (await isWanted().catch(() => false))) return false;
  }
}

const leaves = (id: string): string => `${id} leaves`;

async function nextStep(
  id: string,
  {
    phase,
    change,
  }: {
    readonly phase: string;
    readonly change?: { readonly kind: string; readonly nodes: readonly string[] };
  },
  lookout: Pick<Lookout, 'leave'>,
): Promise<string> {
  if (phase !== 'steady') {
    const who = change === undefined ? 'a change' : `${change.kind} of ${change.nodes.join(', ')}`;
    return `${who} is in progress`;
  }
  try {
    await lookout.leave(id);
    return leaves(id);
  } catch (error) {
    return (error as Error).message;
  }
}
