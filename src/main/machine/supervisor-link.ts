/** A process's end of the IPC channel to its machine's supervisor. */

import type { Socket } from 'node:net';
import type { Question, Siblings } from '../../http/machine.ts';
import { type Acceptance, type Call, replyTo, type ToProcess, type ToSupervisor } from './messages.ts';

type Start = NonNullable<ToProcess['start']>;

export class SupervisorLink implements Siblings {
  /** Resolves when the supervisor lets this process start. */
  readonly started: Promise<Start>;
  onQuestion: Siblings['onQuestion'] = undefined;
  hung: Siblings['hung'] = [];
  /** Receives this process's connections of the shared port. */
  onConnection: ((socket: Socket) => void) | undefined = undefined;
  #acceptance: Acceptance = 'never';
  /** The questions of this process that have no answer yet. */
  readonly #calls: Map<number, (answer: unknown) => void> = new Map();
  #lastCallId = 0;

  constructor() {
    const { promise, resolve } = Promise.withResolvers<Start>();
    this.started = promise;
    process.on('message', ({ start, connection, check, probe, call }: ToProcess, socket) => {
      if (start !== undefined) resolve(start);
      if (call !== undefined) void this.#onCall(call);
      if (probe !== undefined) {
        this.hung = probe.hung;
        this.send({ probed: true });
      }
      if (check !== undefined) this.send({ checked: check });
      if (connection !== undefined && socket !== undefined) {
        this.send({ received: connection });
        this.onConnection?.(socket as Socket);
      }
    });
  }

  send(message: ToSupervisor): void {
    // A closed channel stops the node, so the error needs no handling here.
    process.send?.(message, () => {});
  }

  accept(acceptance: Acceptance): void {
    if (this.onConnection === undefined) return;
    if (acceptance !== this.#acceptance) this.send({ accepts: acceptance });
    this.#acceptance = acceptance;
  }

  ask(from: string, to: string, question: Question, timeoutMs: number): Promise<unknown> {
    const id = ++this.#lastCallId;
    return new Promise((resolve) => {
      const settle = (answer?: unknown): void => {
        clearTimeout(timer);
        this.#calls.delete(id);
        resolve(answer);
      };
      const timer = setTimeout(settle, timeoutMs);
      this.#calls.set(id, settle);
      this.send({ call: { id, from, to, question } });
    });
  }

  async #onCall(call: Call): Promise<void> {
    if (call.question === undefined) this.#calls.get(call.id)?.(call.answer);
    else this.send({ call: replyTo(call, await this.onQuestion?.(call.question)) });
  }
}
