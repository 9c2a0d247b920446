/** `dure pod-stop`: runs the preStop hook of a Kubernetes pod (`src/autoscaler/pod-stop.ts`). */

import { setTimeout as delay } from 'node:timers/promises';
import { kubernetesProvisioner } from '../../autoscaler/kubernetes.ts';
import { requestLeave } from '../../autoscaler/metrics-poller.ts';
import { type Pod, prepareToStop } from '../../autoscaler/pod-stop.ts';
import { tlsOfLogin } from '../../http/client/http-call.ts';
import { fetchClusterStatus } from '../../http/client/status-fetch.ts';
import { EXIT } from '../exit-codes.ts';
import { loginOf, requireSeeds, type SeedOptions } from './cluster-seeds.ts';
import { fail } from './output.ts';

export interface PodStopOptions extends Pod, SeedOptions {
  /** If empty, the pod's namespace. */
  readonly namespace: string;
}

const pollTimeoutMs = 2000;
const pollMs = 1000;

/** Returns the exit code: 0 if the node has left the cluster. Otherwise it remains a member. */
export async function runPodStop(options: PodStopOptions): Promise<number> {
  const seeds = requireSeeds(options);
  const { id, statefulSet, namespace } = options;
  const login = loginOf(options);
  try {
    const provisioner = await kubernetesProvisioner({ statefulSet, namespace: namespace || undefined });
    const hasLeft = await prepareToStop(options, {
      size: async () => (await provisioner.list()).length,
      nodes: async () => (await fetchClusterStatus(seeds, pollTimeoutMs, { tls: tlsOfLogin(login) })).nodes,
      leave: (members) => requestLeave(id, members, login),
      report: (line) => process.stdout.write(`${line}\n`),
      now: () => performance.now(),
      sleep: () => delay(pollMs),
    });
    if (hasLeft) return 0;
    process.stdout.write(`${id} remains a member\n`);
    return EXIT.failed;
  } catch (error) {
    return fail((error as Error).message);
  }
}
