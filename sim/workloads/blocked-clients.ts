/**
 * Workers block on lists while producers push distinct elements. Some await several lists, of any groups. Some time out, and
 * some disconnect, even before their command has begun.
 *
 * - No element is delivered twice, or both delivered and left in its list.
 * - No acknowledged element is lost, except one for each pop whose client does not learn the outcome.
 * - A command that begins after its connection has closed takes no element.
 * - After recovery, no worker stays blocked on a list that has elements.
 * - After recovery, the workers of one list are served in order of arrival, whatever their commands and nodes.
 */

import { bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import type { Session } from '../../src/commands/session/session.ts';
import { isLoggedPolicy } from '../../src/policy/policy.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { hasDataLoss, hasLargeClockJumps } from '../faults/faults.ts';
import type { Fallback } from '../monitors/fallbacks.ts';
import { isAlwaysExact } from '../oracles/fallbacks.ts';
import type { Finding } from '../oracles/oracle.ts';
import { hasDefaultSettings, policyOfPlan } from '../plans/plan.ts';
import { lastRequestMsOf, type Plan } from '../plans/plan-types.ts';
import type { Machine } from '../world/cluster.ts';
import { commandLayerOf, openSession, POLLS, type Reply, replyOf } from '../world/resp.ts';
import { type Call, type Client, DEFAULT_TIMEOUT_MS } from './client.ts';

const queues = ['{jobs}a', '{jobs}b', 'mail', 'tasks'];
/** The destinations of BLMOVE. Nobody pops them. */
const destinations = ['{jobs}moved', 'moved'];
export const WORKER_KEYS: readonly string[] = [...queues, ...destinations, 'turns'];
/** A change of leader may reorder the workers once, so the order must hold in one of so many rounds. */
const roundsMax = 3;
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
  /** Its connection closed before the command had begun. */
  isAbandoned: boolean;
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
    for (let left = 70; left > 0; left--) client.at(time(), () => this.#popAny());
    for (let left = 50; left > 0; left--) client.at(time(), () => this.#push(random.pick(queues)));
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

  #push(key: string, timeoutMs?: number): void {
    const random = this.#random;
    const element = `e${this.#pushes.size}`;
    const machine = random.pick(this.#client.cluster.present);
    this.#pushes.set(element, this.#client.send(machine, [['RPUSH', key, element]], timeoutMs));
  }

  #popAny(): void {
    const random = this.#random;
    const machine = random.pick(this.#client.cluster.present);
    const timeout = random.pick(['0', '0', '0.02', '0.3']);
    const destination = random.below(5) === 0 ? random.pick(destinations) : undefined;
    const count = destination === undefined ? random.pick([1, 1, 2, 3]) : 1;
    const first = random.below(queues.length);
    const awaited = [...queues, ...queues].slice(first, first + count);
    if (machine.ready) this.#pop(machine, awaited, destination, timeout, random.below(12) === 0);
  }

  /** @param isGone the connection closes while an earlier command of its pipeline runs */
  #pop(
    machine: Machine,
    awaited: readonly string[],
    destination: string | undefined,
    timeout = '0',
    isGone = false,
  ): Pop {
    const isMove = destination !== undefined;
    const command = isMove
      ? ['BLMOVE', ...awaited, destination, 'LEFT', 'RIGHT', timeout]
      : ['BLPOP', ...awaited, timeout];
    const pop: Pop = {
      text: `${command.join(' ')} at ${machine.id}`,
      awaited,
      isMove,
      machine,
      incarnation: machine.incarnation,
      session: undefined,
      isAbandoned: false,
      reply: undefined,
    };
    this.#pops.push(pop);
    this.#client.cluster.input(machine, (node) => {
      const layer = commandLayerOf(node);
      pop.session = openSession(layer);
      if (isGone)
        layer.dispatcher.execute(pop.session, ['LREM', awaited[0]!, '1', 'done'].map(bytesOf), () => {});
      layer.dispatcher.execute(pop.session, command.map(bytesOf), (value) => {
        pop.reply = replyOf(value ?? null);
      });
      pop.session.inputEnded();
      pop.isAbandoned = isGone && !pop.session.blocked && pop.reply === undefined;
      if (isGone) pop.session.end();
    });
    return pop;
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
    if (starved === undefined) return this.#checkTurns();
    return [
      {
        oracle: 'liveness',
        text: `after healing, ${starved.text} stays blocked although its list has elements`,
      },
    ];
  }

  #checkTurns(): Finding[] {
    if (!this.#isOrdered || this.#plan.isSplit === true) return [];
    let overtaken: Pop | undefined;
    for (let round = 0; round < roundsMax; round++) {
      overtaken = this.#findOvertaken();
      if (overtaken === undefined) return [];
    }
    return [
      { oracle: 'liveness', text: `after healing, later workers are served before ${overtaken?.text}` },
    ];
  }

  /** Lets workers of each kind wait for an empty list, pushes elements one by one, and returns a worker that missed its turn. */
  #findOvertaken(): Pop | undefined {
    const client = this.#client;
    const { present } = client.cluster;
    const workers = (
      [
        [['idle:1', 'turns', 'idle:2', 'idle:3'], undefined],
        [['turns'], undefined],
        [['turns'], undefined],
        [['turns'], destinations[1]],
      ] as const
    ).map(([awaited, destination], at) => {
      const pop = this.#pop(present[at % present.length]!, awaited, destination);
      this.#awaitCondition(() => pop.session?.wait?.hasWaited === true || pop.reply !== undefined);
      return pop;
    });
    let overtaken: Pop | undefined;
    for (const worker of workers) {
      const blocked = this.#blocked.length;
      if (blocked === 0) break;
      this.#push('turns', DEFAULT_TIMEOUT_MS);
      client.settle();
      this.#awaitCondition(() => this.#blocked.length < blocked);
      if (worker.reply === undefined) overtaken ??= worker;
    }
    for (const pop of this.#blocked) this.#disconnect(pop);
    this.#awaitCondition(() => this.#blocked.length === 0);
    return overtaken;
  }

  #awaitCondition(holds: () => boolean): void {
    for (let leftMs = servedWithinMs; leftMs > 0 && !holds(); leftMs -= 2) this.#client.advance(2);
  }

  /** Call after `end`. */
  check(fallbacks: readonly Fallback[]): Finding[] {
    const dead = this.#pops.find(
      ({ isAbandoned, reply }) => isAbandoned && reply && !(reply instanceof ErrorReply),
    );
    if (dead !== undefined)
      return [{ oracle: 'exactly-once', text: `${dead.text} took an element for a closed connection` }];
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
