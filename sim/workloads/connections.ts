/**
 * Long-lived connections that send bursts of SETs at the same moment, so that those share a request. Some send more commands
 * before the replies arrive. Each key has one connection, so the order in which that sent its commands is the only valid one.
 *
 * 1. Under every policy, a read returns a value that was sent before it, by a write that did not fail (P2).
 * 2. Where a log orders the key's requests, it returns the last acknowledged one, or one of unknown outcome (P6, P13).
 * 3. Every command is answered unless its process ends, and without faults it succeeds.
 */

import { bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import type { Session } from '../../src/commands/session/session.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { isAlwaysExact } from '../oracles/fallbacks.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Finding, RunRecord } from '../oracles/oracle.ts';
import { hasLoggedReads, isLinearizablePlan } from '../plans/plan.ts';
import { lastRequestMsOf, type Plan, raceWindowMsOf } from '../plans/plan-types.ts';
import type { Machine } from '../world/cluster.ts';
import { commandLayerOf, openSession, type Reply, replyOf, TRAFFIC } from '../world/resp.ts';
import type { Client } from './client.ts';

const bursts = 8;
const connectionsPerProcess = 3;

export interface SentCommand {
  readonly name: 'SET' | 'GETSET' | 'GET';
  readonly key: string;
  /** The value that it writes, if any. */
  readonly value: string;
  /** Undefined while there is none. */
  reply: Reply | undefined;
}

interface Connection {
  readonly machine: Machine;
  readonly incarnation: number;
  readonly keys: readonly string[];
  readonly sent: SentCommand[];
  session: Session | undefined;
}

export class Connections {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #connections: Connection[] = [];
  readonly #findings: Finding[] = [];

  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0xc044);
  }

  get keys(): readonly string[] {
    return [...new Set(this.#connections.flatMap(({ sent }) => sent.map(({ key }) => key)))];
  }

  begin(startMs: number): void {
    const windowMs = raceWindowMsOf(this.#plan);
    for (let left = bursts; left > 0; left--) {
      const atMs = this.#random.unit() * Math.max(0, lastRequestMsOf(this.#plan) - 5 * windowMs);
      this.#client.at(startMs + atMs, () => this.#burst(startMs + atMs, windowMs));
    }
  }

  #burst(atMs: number, windowMs: number): void {
    const client = this.#client;
    const random = this.#random;
    const machine = random.pick(client.cluster.present);
    if (!machine.ready) return;
    for (const connection of this.#connectionsOf(machine)) {
      for (let left = random.between(1, 3); left > 0; left--) this.#send(connection, 'SET');
      // These follow in the same iteration, while the SETs are in flight, and after their replies.
      for (const delayMs of [0, random.unit() * windowMs, 4 * windowMs]) {
        if (!random.chance(delayMs === 0 ? 0.15 : 0.5)) continue;
        const send = (): void =>
          this.#send(connection, random.pick(['GET', 'GET', 'GETSET', 'SET'] as const));
        if (delayMs === 0) send();
        else client.at(atMs + delayMs, send);
      }
    }
  }

  /** The first key of a connection shares its slot with an account of `transfers.ts`, so that slot is often lent. */
  #connectionsOf(machine: Machine): readonly Connection[] {
    const { incarnation } = machine;
    const own = this.#connections.filter(
      (each) => each.machine === machine && each.incarnation === incarnation,
    );
    while (own.length < connectionsPerProcess) {
      const number = this.#connections.length;
      const keys = [`{key${own.length}}connection ${number}`, `connection ${number}`];
      own.push({ machine, incarnation, keys, sent: [], session: undefined });
      this.#connections.push(own.at(-1)!);
    }
    return own;
  }

  #send(connection: Connection, name: SentCommand['name']): void {
    const { machine, incarnation, keys, sent } = connection;
    if (machine.incarnation !== incarnation) return;
    const key = this.#random.pick(keys);
    this.#client.cluster.input(machine, (node) => {
      const command: SentCommand = {
        name,
        key,
        value: name === 'GET' ? '' : String(sent.length),
        reply: undefined,
      };
      const words = name === 'GET' ? [name, key] : [name, key, command.value];
      const layer = commandLayerOf(node);
      sent.push(command);
      TRAFFIC.get(node)?.sent(words);
      connection.session ??= openSession(layer);
      layer.dispatcher.execute(connection.session, words.map(bytesOf), (reply) => {
        command.reply = replyOf(reply ?? null);
      });
    });
  }

  /** Call it after recovery, before the nodes are killed. */
  checkReplies(): void {
    const mustSucceed = isFaultFree(this.#plan) && this.#plan.churn === undefined;
    for (const { machine, incarnation, sent } of this.#connections) {
      for (const { name, key, reply } of sent) {
        if (reply === undefined && machine.incarnation === incarnation)
          this.#findings.push({ oracle: 'bounds', text: `${name} ${key} at ${machine.id} got no reply` });
        else if (reply instanceof ErrorReply && mustSucceed)
          this.#findings.push({
            oracle: 'availability',
            text: `${name} ${key} at ${machine.id} got ${reply.text}`,
          });
      }
    }
  }

  /** Call it after the restart. */
  readAll(): void {
    for (const { keys, sent } of this.#connections) {
      for (const key of keys) {
        if (!sent.some((command) => command.key === key)) continue;
        const { reply } = this.#client.call(this.#random.pick(this.#client.cluster.present), ['GET', key]);
        sent.push({ name: 'GET', key, value: '', reply });
      }
    }
  }

  check(run: RunRecord): Finding[] {
    const { plan, history } = run;
    const hasFlush = history.some(({ kind }) => kind === 'flush');
    const findings = [...this.#findings];
    for (const { keys, sent } of this.#connections) {
      for (const key of keys) {
        const commands = sent.filter((command) => command.key === key);
        const isExact = hasLoggedReads(plan) && isAlwaysExact(run, [key], ['get', 'set', 'update']);
        const isOrdered = !hasFlush && (isLinearizablePlan(plan) || isExact);
        run.coverage.count('connections', isOrdered, Math.min(1, commands.length));
        const finding = checkOrder(commands, isOrdered);
        if (finding !== undefined) findings.push(finding);
      }
    }
    return findings;
  }
}

/** @param commands those of one key, in the order in which they were sent */
export function checkOrder(commands: readonly SentCommand[], isOrdered: boolean): Finding | undefined {
  const possible: Set<Reply> = new Set([null]);
  let current: Reply = null;
  // A write of unknown outcome may take effect at any later time.
  const inDoubt: Set<Reply> = new Set();
  for (const { name, key, value, reply } of commands) {
    const isOk = reply !== undefined && !(reply instanceof ErrorReply);
    if (name !== 'SET' && isOk) {
      const text = `${name} ${key} returned ${String(reply)}`;
      if (!possible.has(reply))
        return { oracle: 'P2', text: `${text}, which no earlier command has written` };
      if (isOrdered && reply !== current && !inDoubt.has(reply))
        return {
          oracle: 'P6',
          text: `${text}, although its connection had written ${String(current)} since`,
        };
    }
    if (name === 'GET' || (reply instanceof ErrorReply && reply.code !== 'UNKNOWN')) continue;
    possible.add(value);
    if (isOk) current = value;
    else inDoubt.add(value);
  }
  return undefined;
}
