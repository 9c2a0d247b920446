/**
 * Holds back a connection's commands while SELECT or RESET is in flight. Their database is unknown until it
 * completes, so their keys cannot be resolved before then.
 */

export class Gate {
  #isShut = false;
  #waiting: (() => void)[] = [];
  #begun = 0;
  #isPassing = false;

  /** True if a new command must wait. */
  get isShut(): boolean {
    return this.#isShut || this.#waiting.length > 0;
  }

  wait(begin: () => void): void {
    this.#waiting.push(begin);
  }

  shut(): void {
    this.#isShut = true;
  }

  /** Starts the waiting commands, until one of them closes the gate again. */
  open(): void {
    this.#isShut = false;
    // A command may complete synchronously and re-enter here. The outer loop continues, so the stack does not
    // grow.
    if (this.#isPassing) return;
    this.#isPassing = true;
    while (!this.#isShut && this.#begun < this.#waiting.length) this.#waiting[this.#begun++]!();
    this.#isPassing = false;
    if (this.#begun * 2 < this.#waiting.length) return;
    this.#waiting = this.#waiting.slice(this.#begun);
    this.#begun = 0;
  }
}
