/** The client of the small workloads beside `workload.ts`. It sends each request on a connection of its own, and records the outcome. */

import type { RequestOptions } from '../../src/node/api/api.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import { type CommandLine, type Reply, sendPipeline } from '../world/resp.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';

/** The deadline of requests that must succeed: the product's default, in milliseconds. */
export const DEFAULT_TIMEOUT_MS = 3000;

/** Longer than any deadline with its extensions. */
const waitMaxUs = 25_000_000;

export interface Call {
  /** The node and the commands, for messages. */
  readonly text: string;
  readonly sentAt: Micros;
  /** Infinity while there is no reply. */
  answeredAt: Micros;
  /** `unknown` also while there is no reply, and if the node's process exited first. */
  outcome: 'ok' | 'fail' | 'unknown';
  /** The reply to the last command, and the first error in it. */
  reply: Reply | undefined;
  error: ErrorReply | undefined;
  /** The replies to all its commands. */
  replies: readonly Reply[];
}

/** Wraps commands in MULTI and EXEC. */
export function transaction(...commands: readonly CommandLine[]): CommandLine[] {
  return [['MULTI'], ...commands, ['EXEC']];
}

export function describeCall({ text, sentAt }: Call): string {
  return `${text} (${(sentAt / 1000).toFixed(3)} ms)`;
}

export class Client {
  readonly schedule: Schedule;
  readonly cluster: Cluster;
  readonly #trace: Trace;
  readonly #slowdown: number;
  /** The unanswered requests, each with a test of whether its process still runs. */
  readonly #pending: Map<Call, () => boolean> = new Map();

  /** @param slowdown multiplies the deadline of `call`, and every wait */
  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, slowdown = 1) {
    this.#slowdown = slowdown;
    this.schedule = schedule;
    this.cluster = cluster;
    this.#trace = trace;
  }

  /** Runs an action at a virtual time, in milliseconds. */
  at(timeMs: number, action: () => void): void {
    this.schedule.at(Math.round(timeMs * 1000), action);
  }

  advance(ms: number): void {
    this.schedule.runUntil(this.schedule.now + ms * 1000);
  }

  /** A request to a node that is not ready fails at once, like a refused connection. */
  send(machine: Machine, commands: readonly CommandLine[], timeoutMs?: number): Call {
    const { schedule } = this;
    const words = commands.map((command) => command.map((word) => word.slice(0, 24).trim()).join(' '));
    const call: Call = {
      ...{ text: `${words.join('; ')} at ${machine.id}`, sentAt: schedule.now, answeredAt: Infinity },
      ...{ outcome: 'unknown', reply: undefined, error: undefined, replies: [] },
    };
    const done = (replies: readonly Reply[]): void => {
      this.#pending.delete(call);
      call.answeredAt = schedule.now;
      call.replies = replies;
      call.reply = replies.at(-1)!;
      call.error = [call.reply].flat().find((reply) => reply instanceof ErrorReply);
      // A transaction that was split has a reply for each part.
      if (call.error === undefined) call.outcome = 'ok';
      else if (call.error === call.reply && call.error.code !== 'UNKNOWN') call.outcome = 'fail';
      this.#trace.log(
        schedule.now,
        () => `→ ${call.text}: ${call.error?.text ?? String(call.reply).slice(0, 200)}`,
      );
    };
    this.#trace.log(schedule.now, () => `← ${call.text}`);
    const { incarnation } = machine;
    this.#pending.set(call, () => machine.incarnation === incarnation);
    if (!machine.ready) done([new ErrorReply('LOADING', 'the node is not ready')]);
    else this.cluster.input(machine, (node) => sendPipeline(node, [{ commands, done }], { timeoutMs }));
    return call;
  }

  /** Sends a request with the default deadline, and waits for its reply. */
  call(machine: Machine, ...commands: readonly CommandLine[]): Call {
    const call = this.send(machine, commands, this.#slowdown * DEFAULT_TIMEOUT_MS);
    this.settle();
    return call;
  }

  /** Waits until the requests, by default all, are answered or lost with their process. */
  settle(calls: readonly Call[] = [...this.#pending.keys()]): void {
    this.#waitWhile(() => calls.some((call) => this.#pending.get(call)?.()));
  }

  #waitWhile(condition: () => boolean): void {
    const deadline = this.schedule.now + this.#slowdown * waitMaxUs;
    while (condition() && this.schedule.now < deadline) this.advance(1);
  }

  /** Reads each key at each node, one at a time, so that damaged rows are found and repaired. */
  readKeys(keys: readonly string[], options: RequestOptions): void {
    for (const key of keys) {
      for (const machine of this.cluster.present) {
        let isAnswered = false;
        this.cluster.input(machine, (node) =>
          node.read(key, options, () => {
            isAnswered = true;
          }),
        );
        this.#waitWhile(() => !isAnswered);
      }
    }
  }
}
