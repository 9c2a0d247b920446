/**
 * Restarts a node as an orchestrator does. It waits only for what `pod-stop` and `/health/ready` tell it: that no peer which
 * would replace the node in a majority is catching up, and that the new process has caught up.
 */

import { Loading } from '../../src/node/services/status/loading.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import type { Micros, Schedule } from '../world/schedule.ts';

const pollIntervalUs = 50_000;

export interface RestartListener {
  /** The node is taken out of service. */
  stopping(): void;
  ready(): void;
}

/** @param downUs the time from the exit of the process to the start of the next */
export function restartWhenSafe(
  schedule: Schedule,
  cluster: Cluster,
  machine: Machine,
  downUs: Micros,
  listener: RestartListener,
): void {
  const restart = (): void =>
    schedule.after(downUs, () => startAndAwaitReady(schedule, cluster, machine, listener.ready));
  const stop = (): void => {
    listener.stopping();
    cluster.stop(machine.index);
    when(schedule, () => !machine.up, restart);
  };
  when(schedule, () => machine.node?.awaitedPeers.length === 0, stop);
}

export function startAndAwaitReady(
  schedule: Schedule,
  cluster: Cluster,
  machine: Machine,
  ready: () => void,
): void {
  cluster.start(machine.index);
  let loading: Loading | undefined;
  const isReady = (): boolean => {
    if (!machine.ready) return false;
    loading ??= new Loading(machine.node!);
    loading.check();
    return loading.phase === 'serving';
  };
  when(schedule, isReady, ready);
}

function when(schedule: Schedule, condition: () => boolean, then: () => void): void {
  if (condition()) then();
  else schedule.after(pollIntervalUs, () => when(schedule, condition, then));
}
