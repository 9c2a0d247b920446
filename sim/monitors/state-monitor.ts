/**
 * Watches the cluster state of every process, in every run (P16):
 *
 * - There is one cluster id, and one content for each revision. The content includes the policies that the node applies.
 * - A process never returns to an earlier revision.
 * - A node without the state refuses clients.
 * - An edited configuration takes effect only once the files of all members have been edited, and then it does.
 * - After recovery, all nodes have the same revision.
 */

import { type ByteString, byteString } from '../../src/base/bytes.ts';
import { policyText } from '../../src/policy/policy-text.ts';
import type { ClusterId } from '../../src/ports/cluster-check.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import type { Finding } from '../oracles/oracle.ts';
import { type Plan, patienceOf } from '../plans/plan-types.ts';
import type { Cluster, Machine, SimulatedNode } from '../world/cluster.ts';
import { type CommandLine, sendPipeline } from '../world/resp.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';

/** An edited configuration has a policy for this prefix. */
export const EDITED_PREFIX: ByteString = 'edited:';

/** A node waits ten seconds before it proposes an edited configuration again. */
const convergenceUs = 20_000_000;

/** A node without the state must refuse each of these. */
const probes: readonly CommandLine[] = [
  ['GET', 'stateless'],
  ['ACL', 'SETUSER', 'stateless', 'on', 'nopass'],
];

export interface Revision {
  readonly number: number;
  /** The first node that applied it, and when. */
  readonly node: string;
  readonly at: Micros;
  /** All entries and policies, one on each line. */
  readonly content: string;
}

/** Returns true if the plan loses so many voters' disks that agreed changes may be forgotten. */
function mayForgetState({ faults, nodes, churn }: Plan): boolean {
  const countOf = (...kinds: string[]): number =>
    new Set(faults.flatMap(({ kind, node }) => (kinds.includes(kind) ? node : []))).size;
  const lost = countOf('wipe', 'restore', 'decay');
  return lost > 1 && (2 * lost >= nodes || churn !== undefined || countOf('restore') > 0);
}

export class StateMonitor {
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  readonly #revisions: Map<number, Revision> = new Map();
  #id: ClusterId | undefined = undefined;
  /** Violations that no fault excuses, and those that force or the loss of many disks does. */
  readonly #violations: Set<string> = new Set();
  readonly #conflicts: Set<string> = new Set();
  /** The machines that have run a process with an edited configuration. */
  readonly #edited: Set<string> = new Set();
  #isEditInForce = false;

  /** Create it before any node starts. */
  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#plan = plan;
    cluster.startListeners.push((machine, node) => this.#watch(machine, node));
    const probed = new WeakSet<SimulatedNode>();
    cluster.tickListeners.push((machine, node) => {
      if (!machine.isStarted || probed.has(node)) return;
      probed.add(node);
      if (!node.cluster.hasState) this.#probe(machine, node);
    });
  }

  /** The revisions that any node has applied, in order. */
  get revisions(): Revision[] {
    return [...this.#revisions.values()].sort((a, b) => a.number - b.number);
  }

  /** The content at the first node, now. */
  get finalContent(): string {
    const { node } = this.#cluster.present[0]!;
    return node === undefined ? '' : contentOf(node, this.#plan.n);
  }

  /** True if agreed changes may have been lost, within the guarantees. */
  get isExcused(): boolean {
    return this.#cluster.wasForced || mayForgetState(this.#plan);
  }

  #watch(machine: Machine, node: SimulatedNode): void {
    if (machine.isConfigEdited) this.#edited.add(machine.id);
    let last = 0;
    node.onMetadata(() => {
      const { id, revision } = node.cluster;
      if (id === undefined || revision === 0) return;
      if (revision < last)
        this.#conflicts.add(`${machine.id} went back from revision ${last} to ${revision}`);
      last = revision;
      this.#id ??= id;
      if (id !== this.#id)
        this.#conflicts.add(
          `${machine.id} belongs to the cluster ${id}, although ${this.#id} was founded before`,
        );
      else this.#record(node, revision);
    });
  }

  #record(node: SimulatedNode, number: number): void {
    const content = contentOf(node, this.#plan.n);
    const known = this.#revisions.get(number);
    if (known === undefined) {
      this.#revisions.set(number, { number, node: node.id, at: this.#schedule.now, content });
      this.#trace.log(this.#schedule.now, () => `${node.id} is the first at revision ${number}`);
      this.#checkEdit(node);
    } else if (known.content !== content) {
      const only = (one: string, other: string): string =>
        JSON.stringify(one.split('\n').filter((line) => !other.split('\n').includes(line)));
      this.#conflicts.add(
        `revision ${number} has ${only(known.content, content)} at ${known.node}, and ${only(content, known.content)} at ${node.id}`,
      );
    }
  }

  #checkEdit(node: SimulatedNode): void {
    if (this.#isEditInForce || !hasEditedPolicy(node)) return;
    this.#isEditInForce = true;
    // A node that has joined may leave its policies to the cluster.
    const unedited = this.#cluster.machines
      .slice(0, this.#plan.nodes)
      .filter(({ id }) => node.topology.has(id) && !this.#edited.has(id));
    // The founding takes the most common value, so it may have that of the edited files if they are not a minority.
    if (node.cluster.revision === 1 && this.#edited.size >= unedited.length) return;
    for (const { id } of unedited)
      this.#violations.add(`an edited configuration took effect, although the file of ${id} is unchanged`);
  }

  #probe({ id }: Machine, node: SimulatedNode): void {
    for (const command of probes) {
      const done = ([reply]: readonly unknown[]): void => {
        if (!(reply instanceof ErrorReply) && !node.cluster.hasState)
          this.#violations.add(`${id} served ${command[0]} without the cluster state`);
      };
      sendPipeline(node, [{ commands: [command], done }]);
    }
  }

  /** Waits until the state has converged. Returns what still differs at the time limit. */
  awaitConvergence(): Finding[] {
    const deadline = this.#schedule.now + patienceOf(this.#plan, convergenceUs);
    while (this.#differences().length > 0 && this.#schedule.now < deadline)
      this.#schedule.runUntil(this.#schedule.now + 20_000);
    return this.#differences().map((text) => ({ oracle: 'P16', text: `after healing, ${text}` }));
  }

  #differences(): string[] {
    const { present } = this.#cluster;
    const nodes = present.flatMap(({ node }) => node ?? []);
    const texts = nodes.slice(1).flatMap((node) => {
      const [one, other] = [nodes[0]!.cluster, node.cluster];
      if (one.id !== other.id || one.revision !== other.revision)
        return `${nodes[0]!.id} is at revision ${one.revision} of ${one.id}, and ${node.id} at ${other.revision} of ${other.id}`;
      return contentOf(node, this.#plan.n) === contentOf(nodes[0]!, this.#plan.n)
        ? []
        : `${nodes[0]!.id} and ${node.id} differ in revision ${one.revision}`;
    });
    if (present.every(({ id }) => this.#edited.has(id)) && !nodes.every(hasEditedPolicy))
      texts.push('all members have an edited configuration, but it is not in force');
    return texts;
  }

  check(): Finding[] {
    return [...this.#violations, ...(this.isExcused ? [] : this.#conflicts)].map((text) => ({
      oracle: 'P16',
      text,
    }));
  }
}

function hasEditedPolicy(node: SimulatedNode): boolean {
  return node.policies().some(({ prefix }) => prefix === EDITED_PREFIX);
}

function contentOf(node: SimulatedNode, n: number): string {
  const entries = [...node.metadata].map(
    ([name, value]) => `${name}=${byteString(value).replaceAll('\n', ' ')}`,
  );
  const policies = node.policies().map(({ prefix, policy }) => `policy ${prefix}=${policyText(policy, n)}`);
  return [...entries, ...policies].sort().join('\n');
}
