/**
 * A gate in front of the commands of a connection. While SELECT or RESET is under way nobody knows yet which database those behind
 * it are for: they wait here, and are looked at when it is done.
 */

export class Gate {
  #isShut = false;
  #waiting: (() => void)[] = [];
  #begun = 0;
  #isPassing = false;

  /** Whether what comes now has to wait. */
  get isShut(): boolean {
    return this.#isShut || this.#waiting.length > 0;
  }

  wait(begin: () => void): void {
    this.#waiting.push(begin);
  }

  shut(): void {
    this.#isShut = true;
  }

  /** Lets in what waits, up to a command that shuts the gate again. */
  open(): void {
    this.#isShut = false;
    // One that is let in may be done at once: the loop, and not the stack, goes on then.
    if (this.#isPassing) return;
    this.#isPassing = true;
    while (!this.#isShut && this.#begun < this.#waiting.length) this.#waiting[this.#begun++]!();
    this.#isPassing = false;
    if (this.#begun * 2 < this.#waiting.length) return;
    this.#waiting = this.#waiting.slice(this.#begun);
    this.#begun = 0;
  }
}
