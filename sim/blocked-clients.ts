/**
 * Workers block on lists while producers push distinct elements. Some workers time out, and some disconnect.
 *
 * - No element is delivered twice, or both delivered and left in its list.
 * - No acknowledged element is lost, except one for each pop whose client does not learn the outcome.
 * - After recovery, no worker stays blocked on a list that has elements.
 */

import { bytesOf } from '../src/base/bytes.ts';
import { Prng } from '../src/base/prng.ts';
import type { Session } from '../src/commands/session/session.ts';
import { isLoggedPolicy } from '../src/policy/policy.ts';
import { ErrorReply } from '../src/resp/value.ts';
import type { Call, Client } from './client.ts';
import type { Machine } from './cluster.ts';
import type { Fallback } from './fallbacks.ts';
import { hasDataLoss, hasLargeClockJumps } from './faults.ts';
import { isAlwaysExact } from './oracles/fallbacks.ts';
import type { Finding } from './oracles/oracle.ts';
import { hasDefaultSettings, policyOfPlan } from './plan.ts';
import { lastRequestMsOf, type Plan } from './plan-types.ts';
import { commandLayerOf, openSession, POLLS, type Reply, replyOf } from './resp.ts';

const queues = ['{jobs}a', '{jobs}b', 'jobs'];
/** The destination of BLMOVE. Nobody pops it. */
const moved = '{jobs}moved';
export const WORKER_KEYS: readonly string[] = [...queues, moved];
const pollEveryUs = 10_000;
/** After recovery, a worker is served within so many milliseconds. */
const servedWithinMs = 4000;

interface Pop {
  readonly text: string;
  readonly awaited: readonly string[];
  readonly isMove: boolean;
  readonly machine: Machine;
  readonly incarnation: number;
  session: Session | undefined;
  /** Undefined until the reply. */
  reply: Reply | undefined;
}

export class BlockedWorkers {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #pushes: Map<string, Call> = new Map();
  readonly #pops: Pop[] = [];

  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0xb10c);
  }

  /** There are more pops than pushes, so that the lists are mostly empty. */
  begin(startMs: number): void {
    const client = this.#client;
    const random = this.#random;
    const time = (): number => startMs + random.unit() * lastRequestMsOf(this.#plan);
    for (let left = 70; left > 0; left--) client.at(time(), () => this.#pop());
    for (let left = 50; left > 0; left--) client.at(time(), () => this.#push());
    for (let left = 8; left > 0; left--) client.at(time(), () => this.#disconnect(random.pick(this.#pops)));
    this.#poll();
  }

  #poll(): void {
    const { cluster, schedule } = this.#client;
    schedule.after(pollEveryUs, () => this.#poll());
    for (const machine of new Set(this.#blocked.map((pop) => pop.machine)))
      cluster.input(machine, (node) => {
        const checks = POLLS.get(node);
        for (const check of checks ?? []) if (check()) checks!.delete(check);
      });
  }

  get #blocked(): readonly Pop[] {
    return this.#pops.filter(
      ({ reply, machine, incarnation }) =>
        reply === undefined && machine.ready && machine.incarnation === incarnation,
    );
  }

  #push(): void {
    const random = this.#random;
    const element = `e${this.#pushes.size}`;
    const machine = random.pick(this.#client.cluster.present);
    this.#pushes.set(element, this.#client.send(machine, [['RPUSH', random.pick(queues), element]]));
  }

  #pop(): void {
    const random = this.#random;
    const { cluster } = this.#client;
    const machine = random.pick(cluster.present);
    if (!machine.ready) return;
    const timeout = random.pick(['0', '0', '0.02', '0.3']);
    const isMove = random.below(5) === 0;
    const awaited = isMove ? [queues[0]!] : random.pick([...queues.map((key) => [key]), queues.slice(0, 2)]);
    const command = isMove
      ? ['BLMOVE', ...awaited, moved, 'LEFT', 'RIGHT', timeout]
      : ['BLPOP', ...awaited, timeout];
    const pop: Pop = {
      text: `${command.join(' ')} at ${machine.id}`,
      awaited,
      isMove,
      machine,
      incarnation: machine.incarnation,
      session: undefined,
      reply: undefined,
    };
    this.#pops.push(pop);
    cluster.input(machine, (node) => {
      const layer = commandLayerOf(node);
      pop.session = openSession(layer);
      layer.dispatcher.execute(pop.session, command.map(bytesOf), (value) => {
        pop.reply = replyOf(value ?? null);
      });
      pop.session.inputEnded();
    });
  }

  #disconnect(pop: Pop | undefined): void {
    if (pop === undefined || !this.#blocked.includes(pop)) return;
    this.#client.cluster.input(pop.machine, () => pop.session?.end());
  }

  #read(key: string): readonly string[] | undefined {
    const { outcome, reply } = this.#client.call(this.#client.cluster.present[0]!, [
      'LRANGE',
      key,
      '0',
      '-1',
    ]);
    return outcome === 'ok' ? (reply as readonly string[]) : undefined;
  }

  /** Call after recovery, before the replicas are compared. It disconnects the remaining workers. */
  end(): Finding[] {
    this.#client.advance(servedWithinMs);
    const filled = queues.filter((key) => (this.#read(key)?.length ?? 0) > 0);
    const starved = this.#blocked.find(({ awaited }) => awaited.some((key) => filled.includes(key)));
    for (const pop of this.#blocked) this.#disconnect(pop);
    this.#client.advance(servedWithinMs);
    const stuck = this.#blocked[0];
    if (stuck !== undefined)
      return [{ oracle: 'bounds', text: `${stuck.text} has not ended with its connection` }];
    if (starved === undefined) return [];
    return [
      {
        oracle: 'liveness',
        text: `after healing, ${starved.text} stays blocked although its list has elements`,
      },
    ];
  }

  /** Call after `end`. */
  check(fallbacks: readonly Fallback[]): Finding[] {
    if (!this.#isOrdered || !isAlwaysExact({ fallbacks }, WORKER_KEYS)) return [];
    const lists = WORKER_KEYS.map((key) => this.#read(key));
    if (lists.includes(undefined))
      return [{ oracle: 'bounds', text: 'after healing, the read of a list failed' }];
    const found = lists.flatMap((list) => list ?? []);
    const restored: string[] = [];
    let unknown = 0;
    for (const { reply, isMove, session } of this.#pops) {
      if (isMove) continue;
      if (reply === undefined || (reply instanceof ErrorReply && reply.code === 'UNKNOWN')) unknown++;
      // A node pushes the element of a disconnected client back, which may fail like any write.
      else if (Array.isArray(reply)) (session?.closed === true ? restored : found).push(reply[1]);
    }
    const repeated = found.find((element, at) => found.indexOf(element) !== at);
    if (repeated !== undefined)
      return [{ oracle: 'exactly-once', text: `the element ${repeated} was delivered twice` }];
    const lost = [...this.#pushes]
      .filter(
        ([element, { outcome }]) =>
          outcome === 'ok' && !found.includes(element) && !restored.includes(element),
      )
      .map(([element]) => element);
    const isFlushed = this.#plan.ops.some(({ kind }) => kind === 'flush');
    if (lost.length <= unknown || isFlushed) return [];
    const text = `the elements ${lost.join(', ')} are lost, and only ${unknown} blocking pops have an unknown outcome`;
    return [{ oracle: 'exactly-once', text }];
  }

  /** True if one log orders all commands on a list, and no fault may undo them. */
  get #isOrdered(): boolean {
    const plan = this.#plan;
    if (hasDefaultSettings(plan)) return true;
    const losesNode = plan.churn?.changes.some(({ kind }) =>
      ['remove', 'replace', 'remove-site'].includes(kind),
    );
    if (losesNode === true || plan.sites !== undefined || plan.eviction !== undefined) return false;
    if (plan.ops.some(({ kind }) => kind === 'flush') || hasDataLoss(plan) || hasLargeClockJumps(plan))
      return false;
    return isLoggedPolicy(policyOfPlan(plan), plan.n);
  }
}
