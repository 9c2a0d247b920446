/** `dure pod-stop`: runs the preStop hook of a Kubernetes pod (`src/autoscaler/pod-stop.ts`). */

import { setTimeout as delay } from 'node:timers/promises';
import { kubernetesProvisioner } from '../../autoscaler/kubernetes.ts';
import { requestLeave } from '../../autoscaler/metrics-poller.ts';
import { type Pod, prepareToStop } from '../../autoscaler/pod-stop.ts';
import { fetchClusterStatus } from '../../http/client/status-fetch.ts';
import { EXIT } from '../exit-codes.ts';
import { findSeeds, loginOf, type Output, type SeedOptions } from './cluster-seeds.ts';

export interface PodStopOptions extends Pod, SeedOptions {
  /** If empty, the pod's namespace. */
  readonly namespace: string;
}

const pollTimeoutMs = 2000;
const pollMs = 1000;

/** Returns the exit code: 0 if the node has left the cluster. Otherwise it remains a member. */
export async function runPodStop(
  options: PodStopOptions,
  out: Output = process.stdout,
  stderr: Output = process.stderr,
): Promise<number> {
  const seeds = findSeeds(options, stderr);
  if (seeds === undefined) return EXIT.failed;
  const { id, statefulSet, namespace } = options;
  const login = loginOf(options);
  try {
    const provisioner = await kubernetesProvisioner({
      statefulSet,
      ...(namespace === '' ? {} : { namespace }),
    });
    const hasLeft = await prepareToStop(options, {
      size: async () => (await provisioner.list()).length,
      nodes: async () => (await fetchClusterStatus(seeds, pollTimeoutMs, login)).nodes,
      leave: (members) => requestLeave(id, members, login),
      report: (line) => out.write(`${line}\n`),
      now: () => performance.now(),
      sleep: () => delay(pollMs),
    });
    if (hasLeft) return 0;
    out.write(`${id} remains a member\n`);
  } catch (error) {
    stderr.write(`dure: ${(error as Error).message}\n`);
  }
  return EXIT.failed;
}
