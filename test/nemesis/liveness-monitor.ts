/** Polls every node for the members that it sees as live. The times of detection and recovery are derived from that. */

import type { NemesisNode } from './cluster.ts';
import { liveSeenBy } from './cluster.ts';

const pollMs = 100;

export class LivenessMonitor {
  readonly #nodes: readonly NemesisNode[];
  readonly #now: () => number;
  /** The members that each node saw as live at the last poll; empty if it did not respond. */
  readonly #views: Set<string>[];
  #stopped = false;
  readonly #waiting: Set<() => void> = new Set();
  #loops: Promise<void>[] = [];

  constructor(nodes: readonly NemesisNode[], now: () => number) {
    this.#nodes = nodes;
    this.#now = now;
    this.#views = nodes.map(() => new Set(nodes.map(({ name }) => name)));
  }

  begin(): void {
    this.#loops = this.#nodes.map((node) => this.#poll(node));
  }

  async end(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#loops);
    for (const wake of this.#waiting) wake();
  }

  async #poll(node: NemesisNode): Promise<void> {
    while (!this.#stopped) {
      this.#views[node.index] = await liveSeenBy(node);
      for (const wake of this.#waiting) wake();
      await new Promise((next) => setTimeout(next, pollMs));
    }
  }

  /** Returns true if `observer` responds, and sees `node` as live. */
  sees(observer: number, node: number): boolean {
    return this.#views[observer]!.has(this.#nodes[node]!.name);
  }

  answers(observer: number): boolean {
    return this.#views[observer]!.size > 0;
  }

  /** Returns the time at which `condition` first holds, or undefined if `until` holds first or the monitor ends. */
  async when(condition: () => boolean, until: () => boolean): Promise<number | undefined> {
    while (!this.#stopped) {
      if (condition()) return this.#now();
      if (until()) return undefined;
      await new Promise<void>((resolve) => {
        const wake = (): void => {
          this.#waiting.delete(wake);
          resolve();
        };
        this.#waiting.add(wake);
      });
    }
    return undefined;
  }
}
