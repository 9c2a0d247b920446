/**
 * Holds back a connection's commands while SELECT, RESET or an EXEC with a SELECT is in flight. Their database is unknown until it
 * completes, so their keys cannot be resolved before then.
 */

import { Fifo } from '../../base/fifo.ts';

export class ConnectionGate {
  #isClosed = false;
  readonly #waiting: Fifo<() => void> = new Fifo();
  #isDraining = false;

  /** True if a new command must wait. */
  get isClosed(): boolean {
    return this.#isClosed || this.#waiting.length > 0;
  }

  wait(begin: () => void): void {
    this.#waiting.push(begin);
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Starts the waiting commands, until one of them closes the gate again. */
  open(): void {
    this.#isClosed = false;
    // A command may complete synchronously and re-enter here. The outer loop continues, so the stack does not
    // grow.
    if (this.#isDraining) return;
    this.#isDraining = true;
    while (!this.#isClosed && this.#waiting.length > 0) {
      // The command stays queued while it begins, so that a new one cannot overtake it.
      this.#waiting.peek()!();
      this.#waiting.shift();
    }
    this.#isDraining = false;
  }
}
