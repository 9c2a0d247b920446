/**
 * The addresses at which a transport looks for one member.
 *
 * A member that has moved is not at the address in the topology until a majority has recorded the new one, and that needs
 * connections. So the transport also tries suggested addresses, in turn. A wrong one is harmless, because the handshake
 * checks who has answered.
 */

export interface DialTarget {
  readonly host: string;
  readonly port: number;
}

const suggestionsMax = 3;

function isSame(a: DialTarget, b: DialTarget): boolean {
  return a.host === b.host && a.port === b.port;
}

export class DialTargets {
  /** The address in the topology. */
  #recorded: DialTarget;
  /** Oldest first. */
  #suggested: DialTarget[] = [];
  #current: DialTarget;

  constructor(recorded: DialTarget) {
    this.#recorded = recorded;
    this.#current = recorded;
  }

  /** The address of the open connection, or of the present or next attempt. */
  get current(): DialTarget {
    return this.#current;
  }

  get hasSeveral(): boolean {
    return this.#all.length > 1;
  }

  get #all(): DialTarget[] {
    return [this.#recorded, ...this.#suggested.filter((target) => !isSame(target, this.#recorded))];
  }

  /** Takes the address from a new topology. Returns true if `current` has changed. */
  record(target: DialTarget): boolean {
    if (isSame(target, this.#recorded)) return false;
    this.#suggested = this.#suggested.filter((each) => !isSame(each, this.#recorded));
    this.#recorded = target;
    return this.#select(target);
  }

  /** Makes an address the next to try. Returns true if `current` has changed. */
  suggest(target: DialTarget): boolean {
    const others = this.#suggested.filter((each) => !isSame(each, target));
    this.#suggested = [...others, target].slice(-suggestionsMax);
    return this.#select(target);
  }

  #select(target: DialTarget): boolean {
    const isNew = !isSame(target, this.#current);
    this.#current = target;
    return isNew;
  }

  /** The member has answered at `current`, so the other suggestions are obsolete. */
  reached(): void {
    this.#suggested = [this.#current];
  }

  /** An attempt at `current` has failed. */
  missed(): void {
    const all = this.#all;
    this.#current = all[(all.findIndex((each) => isSame(each, this.#current)) + 1) % all.length]!;
  }
}
