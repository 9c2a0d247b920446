/**
 * The autoscaler's control loop. It connects the metrics poller (observed state), the controller (desired
 * state) and a provisioner (which creates and deletes instances).
 *
 * ```
 *  ┌──► poll: topology, metrics, instances
 *  │      │
 *  │      ▼                      change in progress
 *  │    situation ─────────────────────────────────────► delete a decommissioned instance, or wait
 *  │      │ steady
 *  │      ▼
 *  │    controller ── grow ────► provisioner.add()          (the new node joins by itself)
 *  │      │      └─── shrink ──► POST /v1/nodes/ID/leave    (its instance is deleted once it has left)
 *  │      ▼ hold
 *  └── sleep
 * ```
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { Controller } from '../autoscale/controller.ts';
import type { Decision } from '../autoscale/decision-log.ts';
import { LoadSampler } from '../autoscale/samples.ts';
import type { ClusterSnapshot, MetricsPoller } from './metrics-poller.ts';
import type { Instance, Provisioner } from './provisioner.ts';
import { departedOf, scalingStateOf } from './scaling-state.ts';

/** An attempted scaling action and its outcome. */
export interface ScalingAction {
  readonly action: 'add' | 'leave' | 'remove';
  readonly node: string;
  /** Empty on success. */
  readonly error: string;
}

export interface AutoscalerOptions {
  readonly controller: Controller;
  readonly poller: Pick<MetricsPoller, 'poll' | 'leave'>;
  /** Without a provisioner, decisions are only reported. */
  readonly provisioner: Provisioner | undefined;
  /** The site whose nodes are scaled. Required if the cluster has several. */
  readonly site?: string | undefined;
  /** Report decisions without acting on them. */
  readonly dryRun: boolean;
  readonly intervalMs: number;
  /** Called after every poll. */
  readonly onPoll?: (decision: Decision) => void;
  /**
   * Called when a decision is added to the controller's log, that is, when it differs from the previous one.
   */
  readonly onDecision: (decision: Decision) => void;
  readonly onAction: (action: ScalingAction) => void;
  /** Monotonic clock in milliseconds. Default: `performance.now`. */
  readonly now?: () => number;
}

export class Autoscaler {
  readonly #options: AutoscalerOptions;
  readonly #now: () => number;
  readonly #samplers: LoadSampler = new LoadSampler();
  /** The most recently requested instance, and the epoch in which it was requested. */
  #requested: ReadonlyMap<string, number> = new Map();
  #departed: readonly string[] = [];

  constructor(options: AutoscalerOptions) {
    this.#options = options;
    this.#now = options.now ?? (() => performance.now());
  }

  /** Runs until `signal` is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const { intervalMs } = this.#options;
    while (!signal.aborted) {
      const startedAt = this.#now();
      await this.cycle();
      const remainingMs = Math.max(0, intervalMs - (this.#now() - startedAt));
      await delay(remainingMs, undefined, { signal }).catch(() => undefined);
    }
  }

  /** Polls once, decides and acts. Never rejects: failures are reported, and a later cycle retries. */
  async cycle(): Promise<Decision> {
    const { controller, poller, provisioner, dryRun, onDecision } = this.#options;
    const [snapshot, listed] = await Promise.all([
      poller.poll(),
      provisioner?.list().catch((error: Error) => error),
    ]);
    const now = this.#now();
    const nodes = this.#nodesOf(snapshot);
    const members = nodes.map(({ id }) => id);
    // Without a list of instances, assume one removable instance per member.
    const instances = Array.isArray(listed) ? listed : members.map((id) => ({ id, removable: true }));
    if (snapshot.topology !== undefined && Array.isArray(listed))
      this.#departed = departedOf(snapshot.topology, listed, this.#requested, this.#departed);
    const { inProgress, progress, obstacle, left } = scalingStateOf(
      snapshot,
      instances,
      this.#departed,
      Date.now(),
    );
    const decision = controller.observe(now, {
      epoch: snapshot.topology?.epoch,
      nodes,
      replicas: snapshot.topology?.replicas ?? 1,
      changeInProgress: inProgress,
      progress,
      obstacle: joinProblems(
        obstacle,
        this.#siteProblemOf(snapshot),
        listed instanceof Error ? `${provisioner!.name}: ${listed.message}` : '',
      ),
      vacancies: (snapshot.topology?.vacancies ?? [])
        .filter(({ site }) => site === (this.#options.site ?? site))
        .map(({ id }) => id),
      removable: instances
        .filter(({ id, removable }) => removable && members.includes(id))
        .map(({ id }) => id),
    });
    this.#options.onPoll?.(decision);
    if (controller.log.entries.at(-1) === decision) onDecision(decision);
    if (dryRun || provisioner === undefined || listed instanceof Error) return decision;
    if (left !== '') await this.#attempt('remove', left, () => provisioner.remove(left));
    else if (decision.action !== 'hold') await this.#execute(decision, provisioner, instances);
    return decision;
  }

  #nodesOf({ topology, readings }: ClusterSnapshot): ReturnType<LoadSampler['read']> {
    if (topology === undefined) return [];
    const own = topology.members.filter(({ site }) => site === this.#options.site);
    return this.#samplers.read(own.length > 0 ? own : topology.members, readings);
  }

  /** Returns why the members to scale are not known, or ''. */
  #siteProblemOf({ topology }: ClusterSnapshot): string {
    const { site } = this.#options;
    const names = topology?.sites?.map(({ name }) => name) ?? [];
    if (site === undefined && names.length > 1)
      return `the cluster has the sites ${names.join(', ')}: run "dure autoscale --site NAME" for each`;
    if (site === undefined || topology === undefined || names.includes(site)) return '';
    return `the cluster has no site ${site}: see "dure site list"`;
  }

  async #execute(
    { action, node, epoch }: Decision,
    provisioner: Provisioner,
    instances: readonly Instance[],
  ): Promise<void> {
    const { poller, controller } = this.#options;
    const error =
      action === 'grow'
        ? await this.#attempt('add', '', () => this.#add(provisioner, instances, epoch ?? 0))
        : await this.#attempt('leave', node, () => poller.leave(node));
    if (error !== '') controller.failed(this.#now(), error);
  }

  async #add(provisioner: Provisioner, instances: readonly Instance[], epoch: number): Promise<string> {
    const id = await provisioner.add(instances);
    this.#requested = new Map([[id, epoch]]);
    return id;
  }

  /** Runs a scaling action and reports its outcome. Returns an error message, or '' on success. */
  async #attempt(
    action: ScalingAction['action'],
    node: string,
    operation: () => Promise<unknown>,
  ): Promise<string> {
    const { onAction } = this.#options;
    try {
      const id = await operation();
      onAction({ action, node: typeof id === 'string' ? id : node, error: '' });
      return '';
    } catch (error) {
      const message = (error as Error).message;
      onAction({ action, node, error: message });
      return `${action}${node === '' ? '' : ` ${node}`} failed: ${message}`;
    }
  }
}

function joinProblems(...problems: readonly string[]): string {
  return problems.filter((problem) => problem !== '').join('; ');
}
