/**
 * The policy of a prefix changes while clients increment its counters. No increment may count twice. None may be lost either,
 * if each of the policies alone would have kept them all: a logged one unless a write of that counter fell back, and a
 * leaderless one without faults. That holds with members that are cut off too, unless the cluster has sites, and the change was
 * forced.
 */

import { Prng } from '../../src/base/prng.ts';
import { isLoggedPolicy, type Policy } from '../../src/policy/policy.ts';
import { policyFromText, policyText } from '../../src/policy/policy-text.ts';
import { hasDataLoss, hasLargeClockJumps } from '../faults/faults.ts';
import type { Fallback } from '../monitors/fallbacks.ts';
import { isAlwaysExact } from '../oracles/fallbacks.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Finding } from '../oracles/oracle.ts';
import { policyOfPlan } from '../plans/plan.ts';
import { lastRequestMsOf, type Plan, raceWindowMsOf } from '../plans/plan-types.ts';
import { LONG_ISOLATION_MS } from '../plans/stress-plan.ts';
import type { Call, Client } from './client.ts';

export const CHANGING_PREFIX = 'changing:';
const keys = [`${CHANGING_PREFIX}a`, `${CHANGING_PREFIX}b`];
const policies = ['PA/EC', 'PC/EC', 'PC/EL', 'PA/EC LEADERLESS', 'PA/EL'];
const incrementsPerChange = 30;

export class PolicyChanges {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;
  /** The first is the plan's. */
  readonly #policies: Policy[];
  #hasForced = false;
  readonly #increments: { readonly key: string; readonly call: Call }[] = [];

  /** @param plan must have `policyChanges` */
  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x901c);
    this.#policies = [policyOfPlan(plan)];
  }

  /** The increments are sent while a change spreads. Returns the time of the last. */
  begin(startMs: number): number {
    const client = this.#client;
    const random = this.#random;
    const plan = this.#plan;
    // A change takes two decrees and a switch.
    const windowMs = 12 * raceWindowMsOf(plan) + 8 * (plan.sites?.roundTripMs ?? 0);
    const times = Array.from(
      { length: plan.policyChanges! },
      () => random.unit() * Math.max(0, lastRequestMsOf(plan) - windowMs),
    );
    if (plan.faults.some(({ forMs }) => forMs === LONG_ISOLATION_MS))
      times[0] = LONG_ISOLATION_MS - 500 - windowMs;
    for (const fromMs of times.map((atMs) => startMs + atMs)) {
      client.at(fromMs + windowMs / 8, () => this.#change());
      for (let left = incrementsPerChange; left > 0; left--) {
        client.at(fromMs + random.unit() * windowMs, () => {
          const key = random.pick(keys);
          this.#increments.push({
            key,
            call: client.send(random.pick(client.cluster.present), [['INCR', key]]),
          });
        });
      }
    }
    return Math.max(...times) + windowMs;
  }

  #change(): void {
    const { cluster } = this.#client;
    const machine = this.#random.pick(cluster.present);
    const { sites, churn, n } = this.#plan;
    const homes = churn === undefined ? (sites?.sites ?? []).filter(({ role }) => role === 'full') : [];
    const texts = [...policies, ...homes.map(({ name }) => `PA/EC HOME=${name}`)];
    const policy = policyFromText(this.#random.pick(texts), n);
    if (!machine.ready) return;
    this.#policies.push(policy);
    const force = this.#random.chance(0.3);
    this.#hasForced ||= force;
    cluster.input(machine, (node) => node.setPolicy(CHANGING_PREFIX, policy, () => {}, { force }));
  }

  /** Call after recovery. */
  check(fallbacks: readonly Fallback[]): Finding[] {
    const { cluster } = this.#client;
    const plan = this.#plan;
    const names = this.#policies.map((policy) => policyText(policy, plan.n)).join(' to ');
    const isLogged = this.#policies.every((policy) => isLoggedPolicy(policy, plan.n));
    return keys.flatMap((key): Finding[] => {
      const outcomes = this.#increments.filter((one) => one.key === key).map(({ call }) => call.outcome);
      const acknowledged = outcomes.filter((outcome) => outcome === 'ok').length;
      const possible = outcomes.filter((outcome) => outcome !== 'fail').length;
      const read = this.#client.call(cluster.present[0]!, ['GET', key]);
      const sum = Number(read.reply);
      if (read.outcome !== 'ok')
        return [{ oracle: 'bounds', text: `after healing, the read of ${key} failed` }];
      if (sum > possible)
        return [
          {
            oracle: 'counter',
            text: `${key} is ${sum}, and only ${possible} increments were acknowledged or unknown`,
          },
        ];
      if (sum >= acknowledged || !this.#keepsAll(isLogged) || !isAlwaysExact({ fallbacks }, [key])) return [];
      return [
        {
          oracle: 'policy',
          text: `a change from ${names} left ${key} at ${sum} after ${acknowledged} acknowledged increments`,
        },
      ];
    });
  }

  #keepsAll(isLogged: boolean): boolean {
    const plan = this.#plan;
    const { cluster } = this.#client;
    if (plan.ops.some(({ kind }) => kind === 'flush')) return false;
    if (!isLogged) return isFaultFree(plan) && plan.churn === undefined;
    // A member that a forced change has passed over may still write in its site's log.
    if (plan.sites !== undefined && this.#hasForced) return false;
    return !cluster.wasForced && !hasDataLoss(plan) && !hasLargeClockJumps(plan);
  }
}
