/**
 * Sessions in a cluster with several sites. Each is renewed at one node just as another node deletes or replaces it. A command
 * that changes only the expiry must not bring the old value back, whichever of the two is later (P4, P5).
 */

import { Prng } from '../../src/base/prng.ts';
import { hasDataLoss, hasLargeClockJumps } from '../faults/faults.ts';
import { CLOCK_UNCERTAINTY_MS, type Finding } from '../oracles/oracle.ts';
import { lastRequestMsOf, type Plan, raceWindowMsOf } from '../plans/plan-types.ts';
import { type Call, type Client, describeCall } from './client.ts';

export const RENEWED_KEYS: readonly string[] = Array.from({ length: 6 }, (_, at) => `login ${at}`);
/** Longer than any run. */
const ttlMs = 36_000_000;
const renewals = [['PEXPIRE', 2 * ttlMs], ['PERSIST'], ['GETEX', 'PX', 2 * ttlMs]] as const;

/** Requests that are sent within this many milliseconds overlap. */
function windowMsOf(plan: Plan): number {
  return raceWindowMsOf(plan) + (plan.sites?.roundTripMs ?? 0);
}

/** The time from a session's first write to its change, which exceeds the difference of any two clocks. */
function ageMsOf(plan: Plan): number {
  return 2 * windowMsOf(plan) + CLOCK_UNCERTAINTY_MS;
}

/** Returns true if the plan has this workload. */
export function hasRenewals(plan: Plan): boolean {
  if (plan.hasOverwrites !== true || new Set(plan.sites?.ofNode).size < 2) return false;
  const isLongEnough = lastRequestMsOf(plan) > ageMsOf(plan) + windowMsOf(plan);
  return isLongEnough && !hasLargeClockJumps(plan) && !hasDataLoss(plan);
}

export class Renewals {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #changes: Map<string, Call> = new Map();

  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x7e4e);
  }

  #send(command: readonly (string | number)[]): Call {
    return this.#client.send(this.#random.pick(this.#client.cluster.present), [command.map(String)]);
  }

  begin(startMs: number): void {
    const [client, random, plan] = [this.#client, this.#random, this.#plan];
    const [windowMs, ageMs] = [windowMsOf(plan), ageMsOf(plan)];
    for (const key of RENEWED_KEYS) {
      const setAt = startMs + random.unit() * (lastRequestMsOf(plan) - ageMs - windowMs);
      let first: Call | undefined;
      let isSet = false;
      client.at(setAt, () => {
        first = this.#send(['SET', key, 'old', 'PX', ttlMs]);
      });
      client.at(setAt + 2 * windowMs, () => {
        isSet = first?.outcome === 'ok';
      });
      client.at(setAt + ageMs, () => {
        if (isSet)
          this.#changes.set(
            key,
            this.#send(
              random.pick([
                ['DEL', key],
                ['SET', key, 'new'],
              ]),
            ),
          );
      });
      const [name, ...options] = random.pick(renewals);
      client.at(setAt + ageMs + (random.unit() * windowMs) / 2, () => this.#send([name, key, ...options]));
    }
  }

  /** Call after recovery. */
  check(): Finding[] {
    return [...this.#changes].flatMap(([key, change]): Finding[] => {
      // A DEL that replies 0 has not seen the key.
      if (change.outcome !== 'ok' || change.reply === 0) return [];
      const { reply } = this.#client.call(this.#random.pick(this.#client.cluster.present), ['GET', key]);
      const text = `${describeCall(change)} was acknowledged, and after a change of its expiry the key has its old value`;
      return reply === 'old' ? [{ oracle: 'P4', text }] : [];
    });
  }
}
