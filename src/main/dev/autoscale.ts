/**
 * The provisioner of `dure dev --autoscale`: nodes are child processes of the supervisor. A new process joins
 * the cluster by itself, and a decommissioned one exits by itself.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Controller } from '../../autoscale/controller.ts';
import { MetricsPoller } from '../../autoscaler/metrics-poller.ts';
import type { Instance, Provisioner } from '../../autoscaler/provisioner.ts';
import { formatAddress } from '../../base/address.ts';
import type { Login } from '../../http/client/http-call.ts';
import { autoscalerOf } from '../cli/autoscale.ts';
import type { Output } from '../cli/output.ts';
import type { AutoscaleConfig } from '../config/autoscale.ts';
import type { Child, Supervisor } from './supervisor.ts';

/** Time allowed for a decommissioned node's process to exit, in milliseconds. */
const exitTimeoutMs = 15_000;

type SupervisorApi = Pick<Supervisor, 'children' | 'isStopping' | 'addNode' | 'markJoined'>;

export class ProcessProvisioner implements Provisioner {
  readonly name: string = 'dure dev';
  readonly #supervisor: SupervisorApi;

  constructor(supervisor: SupervisorApi) {
    this.#supervisor = supervisor;
  }

  list(): Promise<readonly Instance[]> {
    return Promise.resolve(this.#children().map(({ node }) => ({ id: node.id, removable: true })));
  }

  async add(instances: readonly Instance[]): Promise<string> {
    if (this.#supervisor.isStopping) throw new Error('the cluster is being stopped');
    const children = this.#children();
    const newest = children.at(-1);
    const child =
      children.length > instances.length && newest !== undefined ? newest : this.#supervisor.addNode();
    return child.node.id;
  }

  async remove(id: string): Promise<void> {
    const child = this.#supervisor.children.find(({ node }) => node.id === id);
    if (child === undefined) return;
    const isGone = await Promise.race([child.ended.then(() => true), delay(exitTimeoutMs, false)]);
    if (!isGone) throw new Error(`the process of ${id} has not exited yet`);
  }

  /**
   * Returns the children, except joining nodes that exited before they became ready. Marks ready ones as
   * joined, so that their exit is reported as a failure from then on.
   */
  #children(): readonly Child[] {
    const children = this.#supervisor.children.filter(({ hasExited, isReady }) => isReady || !hasExited);
    for (const child of children) if (child.isReady) this.#supervisor.markJoined(child);
    return children;
  }
}

export interface LocalAutoscale {
  readonly config: AutoscaleConfig;
  readonly dryRun: boolean;
}

const pollTimeoutMs = 2000;

/** Scales the supervised cluster with its load until `signal` is aborted. */
export async function runLocalAutoscaler(
  supervisor: Supervisor,
  { config, dryRun }: LocalAutoscale,
  login: Login | undefined,
  json: boolean,
  out: Output,
  signal: AbortSignal,
): Promise<void> {
  const seeds = supervisor.children.map(({ spec: { member } }) =>
    formatAddress(member.host, member.httpPort),
  );
  const poller = new MetricsPoller({ seeds, timeoutMs: pollTimeoutMs, login });
  const prefixed: Output = { write: (text) => out.write(json ? text : `autoscale | ${text}`) };
  const { intervalMs: _, ...settings } = config;
  const controller = new Controller(settings);
  const parts = {
    config,
    controller,
    poller,
    provisioner: new ProcessProvisioner(supervisor),
    endpoints: undefined,
  };
  await autoscalerOf(parts, { dryRun, json }, prefixed).run(signal);
}
