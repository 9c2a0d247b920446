/**
 * Injects the faults of a plan, and records when each began, was detected, ended and was recovered from.
 *
 * A fault is *detected* when all other nodes see the affected node as down; for a cut link, when its receiver does. A link
 * that a detour bridges first has no such time. The cluster has *recovered* when every node responds and sees all others
 * as live.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { NemesisCluster, NemesisNode } from './cluster.ts';
import type { LivenessMonitor } from './liveness-monitor.ts';
import type { PlannedFault } from './plan.ts';

/** An injected fault. Its times are on the clock of the history. */
export interface FaultRecord {
  readonly name: string;
  readonly kind: PlannedFault['kind'];
  readonly from: number;
  to: number;
  /** Since `from`; undefined if the fault ended before it was detected. */
  detectedMs: number | undefined;
  /** Since `to`; undefined if the next fault came first. */
  recoveredMs: number | undefined;
}

/** A cluster that takes longer than this counts as not recovered. */
const recoverMaxMs = 30_000;

export class FaultInjector {
  readonly records: FaultRecord[] = [];
  readonly #cluster: NemesisCluster;
  readonly #monitor: LivenessMonitor;
  readonly #now: () => number;
  readonly #log: (text: string) => void;
  readonly #observations: Promise<void>[] = [];
  /** The end of each node's latest fault. A node has one fault at a time. */
  readonly #busy: Map<number, Promise<unknown>> = new Map();
  #active = 0;
  #stopped = false;

  constructor(
    cluster: NemesisCluster,
    monitor: LivenessMonitor,
    now: () => number,
    log: (text: string) => void,
  ) {
    this.#cluster = cluster;
    this.#monitor = monitor;
    this.#now = now;
    this.#log = log;
  }

  /** Injects each fault at its time after `origin`. */
  async inject(faults: readonly PlannedFault[], origin: number): Promise<void> {
    await Promise.all(
      faults.map(async (fault) => {
        await delay(Math.max(0, origin + fault.atMs - this.#now()));
        // A restart may take longer than planned. The node's next fault then waits.
        const before = Promise.all(fault.nodes.map((index) => this.#busy.get(index)));
        const done = before.then(() => (this.#stopped ? undefined : this.#run(fault)));
        for (const index of fault.nodes) this.#busy.set(index, done);
        await done;
      }),
    );
  }

  /** Cancels the faults that have not begun. */
  stop(): void {
    this.#stopped = true;
  }

  /** Waits until the times of all faults are recorded. */
  async settled(): Promise<void> {
    await Promise.all(this.#observations);
  }

  async #run(fault: PlannedFault): Promise<void> {
    const nodes = fault.nodes.map((index) => this.#cluster.nodes[index]!);
    const record: FaultRecord = {
      name: fault.name,
      kind: fault.kind,
      from: this.#now(),
      to: Number.NaN,
      detectedMs: undefined,
      recoveredMs: undefined,
    };
    this.records.push(record);
    this.#active++;
    this.#log(`${fault.name}, for ${(fault.forMs / 1000).toFixed(1)} s`);
    this.#observations.push(this.#observeDetection(fault, record));
    await this.#apply(fault, nodes);
    record.to = this.#now();
    this.#active--;
    this.#observations.push(this.#observeRecovery(record));
  }

  async #apply(fault: PlannedFault, nodes: readonly NemesisNode[]): Promise<void> {
    const cluster = this.#cluster;
    const over = this.#now() + fault.forMs;
    const wait = (): Promise<void> => delay(Math.max(0, over - this.#now()));
    switch (fault.kind) {
      case 'kill':
      case 'kill-all':
        await Promise.all(nodes.map((node) => cluster.kill(node)));
        await wait();
        await Promise.all(nodes.map((node) => cluster.startNode(node)));
        return;
      case 'crash-loop':
        do {
          for (const node of nodes) await cluster.kill(node);
          for (const node of nodes) await cluster.startNode(node);
          await delay(100);
        } while (this.#now() < over);
        return;
      case 'freeze':
        for (const node of nodes) cluster.freeze(node);
        await wait();
        for (const node of nodes) cluster.thaw(node);
        return;
      case 'disk-full':
        for (const node of nodes) cluster.fillDisk(node);
        await wait();
        for (const node of nodes) cluster.freeDisk(node);
        return;
      default:
        for (const [from, to] of fault.links) cluster.link(from, to).cut(fault.mode);
        await wait();
        for (const [from, to] of fault.links) cluster.link(from, to).heal();
    }
  }

  async #observeDetection(fault: PlannedFault, record: FaultRecord): Promise<void> {
    const { nodes } = this.#cluster;
    // Pairs of an observer and the node that it must see as down. For a cut link, the receiver is the observer.
    const pairs: (readonly [number, number])[] = fault.links.map(([from, to]) => [to, from] as const);
    if (fault.kind !== 'disk-full' && fault.kind !== 'kill-all') {
      for (const target of fault.nodes) {
        for (const { index } of nodes) if (index !== target) pairs.push([index, target]);
      }
    }
    if (pairs.length === 0) return;
    const detected = new Set<string>();
    const at = await this.#monitor.when(
      () => {
        for (const [observer, target] of pairs) {
          if (this.#monitor.answers(observer) && !this.#monitor.sees(observer, target)) {
            detected.add(`${observer} ${target}`);
          }
        }
        return detected.size === pairs.length;
      },
      () => !Number.isNaN(record.to),
    );
    if (at !== undefined) record.detectedMs = at - record.from;
  }

  async #observeRecovery(record: FaultRecord): Promise<void> {
    const all = this.#cluster.nodes.map(({ index }) => index);
    const at = await this.#monitor.when(
      () => all.every((observer) => all.every((node) => this.#monitor.sees(observer, node))),
      () => this.#active > 0 || this.#now() > record.to + recoverMaxMs,
    );
    if (at !== undefined) record.recoveredMs = at - record.to;
  }
}
