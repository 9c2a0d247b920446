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
import type { Controller } from '../../autoscale/controller.ts';
import type { Decision } from '../../autoscale/decision-log.ts';
import { Meters } from '../../autoscale/samples.ts';
import type { Lookout, Sight } from './metrics-poller.ts';
import type { Instance, Provisioner } from './provisioner.ts';
import { situationOf } from './situation.ts';

/** An attempted scaling action and its outcome. */
export interface Deed {
  readonly action: 'add' | 'leave' | 'remove';
  readonly node: string;
  /** Empty on success. */
  readonly error: string;
}

export interface AutoscalerOptions {
  readonly controller: Controller;
  readonly lookout: Pick<Lookout, 'look' | 'leave'>;
  /** Without a provisioner, decisions are only reported. */
  readonly provisioner: Provisioner | undefined;
  /** Report decisions without acting on them. */
  readonly dryRun: boolean;
  readonly intervalMs: number;
  /** Called after every poll. */
  readonly onLook?: (decision: Decision) => void;
  /**
   * Called when a decision is added to the controller's log, that is, when it differs from the previous one.
   */
  readonly onDecision: (decision: Decision) => void;
  readonly onDeed: (deed: Deed) => void;
  /** Monotonic clock in milliseconds. Default: `performance.now`. */
  readonly now?: () => number;
}

export class Autoscaler {
  readonly #options: AutoscalerOptions;
  readonly #now: () => number;
  readonly #meters: Meters = new Meters();
  /** The most recently requested instance, and the epoch in which it was requested. */
  #asked: ReadonlyMap<string, number> = new Map();

  constructor(options: AutoscalerOptions) {
    this.#options = options;
    this.#now = options.now ?? (() => performance.now());
  }

  /** Runs until `signal` is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const { intervalMs } = this.#options;
    while (!signal.aborted) {
      const began = this.#now();
      await this.cycle();
      const rest = Math.max(0, intervalMs - (this.#now() - began));
      await delay(rest, undefined, { signal }).catch(() => undefined);
    }
  }

  /** Polls once, decides and acts. Never rejects: failures are reported, and a later cycle retries. */
  async cycle(): Promise<Decision> {
    const { controller, lookout, provisioner, dryRun, onDecision } = this.#options;
    const [sight, listed] = await Promise.all([
      lookout.look(),
      provisioner?.list().catch((error: Error) => error),
    ]);
    const now = this.#now();
    const nodes = this.#nodesOf(sight);
    const members = nodes.map(({ id }) => id);
    // Without a list of instances, assume one removable instance per member.
    const instances = Array.isArray(listed) ? listed : members.map((id) => ({ id, removable: true }));
    const { underWay, progress, obstacle, left } = situationOf(sight, instances, this.#asked, Date.now());
    const decision = controller.observe(now, {
      epoch: sight.topology?.epoch,
      nodes,
      replicas: sight.topology?.replicas ?? 1,
      underWay,
      progress,
      obstacle:
        listed instanceof Error ? together(obstacle, `${provisioner!.name}: ${listed.message}`) : obstacle,
      removable: instances
        .filter(({ id, removable }) => removable && members.includes(id))
        .map(({ id }) => id),
    });
    this.#options.onLook?.(decision);
    if (controller.log.entries.at(-1) === decision) onDecision(decision);
    if (dryRun || provisioner === undefined || listed instanceof Error) return decision;
    if (left !== '') await this.#do('remove', left, () => provisioner.remove(left));
    else if (decision.action !== 'hold') await this.#carryOut(decision, provisioner, instances);
    return decision;
  }

  #nodesOf({ topology, readings }: Sight): ReturnType<Meters['read']> {
    return topology === undefined ? [] : this.#meters.read(topology.members, readings);
  }

  async #carryOut(
    { action, node, epoch }: Decision,
    provisioner: Provisioner,
    instances: readonly Instance[],
  ): Promise<void> {
    const { lookout, controller } = this.#options;
    const error =
      action === 'grow'
        ? await this.#do('add', '', () => this.#add(provisioner, instances, epoch ?? 0))
        : await this.#do('leave', node, () => lookout.leave(node));
    if (error !== '') controller.failed(this.#now(), error);
  }

  async #add(provisioner: Provisioner, instances: readonly Instance[], epoch: number): Promise<string> {
    const id = await provisioner.add(instances);
    this.#asked = new Map([[id, epoch]]);
    return id;
  }

  /** Runs a scaling action and reports its outcome. Returns an error message, or '' on success. */
  async #do(action: Deed['action'], node: string, work: () => Promise<unknown>): Promise<string> {
    const { onDeed } = this.#options;
    try {
      const id = await work();
      onDeed({ action, node: typeof id === 'string' ? id : node, error: '' });
      return '';
    } catch (error) {
      const words = (error as Error).message;
      onDeed({ action, node, error: words });
      return `${action}${node === '' ? '' : ` ${node}`} failed: ${words}`;
    }
  }
}

function together(...problems: readonly string[]): string {
  return problems.filter((problem) => problem !== '').join('; ');
}
