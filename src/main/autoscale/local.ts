/**
 * The provisioner of `dure dev --autoscale`: nodes are child processes of the supervisor. A new process joins
 * the cluster by itself, and a decommissioned one exits by itself.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Controller } from '../../autoscale/controller.ts';
import type { Output } from '../cli/cluster-seeds.ts';
import { addressWords, type Login } from '../common/http-call.ts';
import type { Crew, Hand } from '../dev/supervisor.ts';
import { autoscalerOf } from './command.ts';
import { Lookout } from './metrics-poller.ts';
import type { Instance, Provisioner } from './provisioner.ts';
import type { AutoscaleConfig } from './settings.ts';

/** Time allowed for a decommissioned node's process to exit, in milliseconds. */
const endMs = 15_000;

type CrewPart = Pick<Crew, 'hands' | 'isStopping' | 'hire' | 'settledIn'>;

export class CrewProvisioner implements Provisioner {
  readonly name: string = 'dure dev';
  readonly #crew: CrewPart;

  constructor(crew: CrewPart) {
    this.#crew = crew;
  }

  list(): Promise<readonly Instance[]> {
    return Promise.resolve(this.#hands().map(({ node }) => ({ id: node.id, removable: true })));
  }

  async add(instances: readonly Instance[]): Promise<string> {
    if (this.#crew.isStopping) throw new Error('the cluster is being stopped');
    const hands = this.#hands();
    const newest = hands.at(-1);
    const hand = hands.length > instances.length && newest !== undefined ? newest : this.#crew.hire();
    return hand.node.id;
  }

  async remove(id: string): Promise<void> {
    const hand = this.#crew.hands.find(({ node }) => node.id === id);
    if (hand === undefined) return;
    const isGone = await Promise.race([hand.ended.then(() => true), delay(endMs, false)]);
    if (!isGone) throw new Error(`the process of ${id} has not exited yet`);
  }

  /**
   * Returns the children, except joining nodes that exited before they became ready. Marks ready ones as
   * joined, so that their exit is reported as a failure from then on.
   */
  #hands(): readonly Hand[] {
    const hands = this.#crew.hands.filter(({ isGone, isReady }) => isReady || !isGone);
    for (const hand of hands) if (hand.isReady) this.#crew.settledIn(hand);
    return hands;
  }
}

export interface LocalAutoscale {
  readonly config: AutoscaleConfig;
  readonly dryRun: boolean;
}

const lookTimeoutMs = 2000;

/** Scales the supervised cluster with its load until `signal` is aborted. */
export async function scaleCrew(
  crew: Crew,
  { config, dryRun }: LocalAutoscale,
  login: Login | undefined,
  json: boolean,
  out: Output,
  signal: AbortSignal,
): Promise<void> {
  const seeds = crew.hands.map(({ seat: { member } }) => addressWords(member.host, member.httpPort));
  const lookout = new Lookout({ seeds, timeoutMs: lookTimeoutMs, login });
  const prefixed: Output = { write: (text) => out.write(json ? text : `autoscale | ${text}`) };
  const { intervalMs: _, ...settings } = config;
  const controller = new Controller(settings);
  const parts = { config, controller, lookout, provisioner: new CrewProvisioner(crew), page: undefined };
  await autoscalerOf(parts, { dryRun, json }, prefixed).run(signal);
}
