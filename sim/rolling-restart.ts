/**
 * Restarts a node as an orchestrator does. It waits only for what `pod-stop` and `/health/ready` tell it: that no peer which
 * would replace the node in a majority is catching up, and that the new process has caught up.
 */

import { Loading } from '../src/node/status/loading.ts';
import type { Cluster, Machine, SimulatedNode } from './cluster.ts';
import type { Micros, Schedule } from './schedule.ts';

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
  const when = (condition: () => boolean, then: () => void): void => {
    if (condition()) then();
    else schedule.after(pollIntervalUs, () => when(condition, then));
  };
  const start = (): void => {
    cluster.start(machine.index);
    let loading: Loading | undefined;
    const isServing = (node: SimulatedNode): boolean => {
      loading ??= new Loading(node);
      loading.check();
      return loading.phase === 'serving';
    };
    when(() => machine.ready && isServing(machine.node!), listener.ready);
  };
  when(
    () => machine.node?.awaitedPeers.length === 0,
    () => {
      listener.stopping();
      cluster.stop(machine.index);
      when(
        () => !machine.up,
        () => schedule.after(downUs, start),
      );
    },
  );
}
