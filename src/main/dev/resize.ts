/**
 * Resizes the cluster of `dure dev` while it serves requests. Nodes join or are decommissioned one at a time,
 * and progress is printed.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { TopologyResponse } from '../../http/api/topology-json.ts';
import { callNode } from '../../http/client/api-call.ts';
import type { Login } from '../../http/client/http-call.ts';
import {
  fetchTopology,
  rebalanceProgressOf,
  type TopologySnapshot,
} from '../../http/client/topology-fetch.ts';
import { changeLine, formatOutcome, membersTable, waitAdvice } from '../cli/node-view.ts';
import type { Output } from '../cli/output.ts';
import { addressOf } from './child-process.ts';
import type { Child, Supervisor } from './supervisor.ts';

const pollIntervalMs = 250;
const pollTimeoutMs = 2000;
/** Minimum interval between progress lines, in milliseconds. */
const reportIntervalMs = 2000;
/** After this many milliseconds, explain what the change is waiting for. */
const slowMs = 5000;
/** How long to wait for a decommissioned node to exit, in milliseconds. */
const exitTimeoutMs = 15_000;

export interface ResizeOptions {
  readonly supervisor: Pick<Supervisor, 'children' | 'isStopping' | 'addNode' | 'markJoined'>;
  readonly login: Login | undefined;
  readonly out: Output;
}

type Outcome = 'done' | 'cancelled';

export class Resize {
  readonly #options: ResizeOptions;
  #reportedAt = Number.NEGATIVE_INFINITY;
  #lastLine = '';

  constructor(options: ResizeOptions) {
    this.#options = options;
  }

  /** Resizes the cluster to `count` nodes, unless the supervisor stops first. Returns true on success. */
  async to(count: number): Promise<boolean> {
    const { supervisor, out } = this.#options;
    if (supervisor.children.length === count) return true;
    for (let left = Math.abs(count - supervisor.children.length); left > 0; left--) {
      const isLarger = supervisor.children.length < count;
      const done = isLarger ? await this.#join() : await this.#leave(supervisor.children.at(-1)!);
      if (!done) return false;
    }
    const [answer] = (await this.#poll()).answers;
    if (answer !== undefined) out.write(`\n${indented(membersTable(answer))}\n`);
    return supervisor.children.length === count;
  }

  async #join(): Promise<boolean> {
    const { supervisor, out } = this.#options;
    const child = supervisor.addNode();
    const { id, respPort } = child.node;
    out.write(`${id} joins, at port ${respPort}.\n`);
    // If the join is cancelled, the node exits by itself.
    const outcomeOf = ({ phase, members }: TopologyResponse): Outcome | undefined =>
      phase === 'steady' && members.some((member) => member.id === id) ? 'done' : undefined;
    const outcome = await this.#wait(outcomeOf, () => child.hasExited);
    if (outcome === 'done') {
      supervisor.markJoined(child);
      await child.settled;
    } else if (child.hasExited && !supervisor.isStopping)
      out.write(`${id} exited before it had joined; the cluster is unchanged.\n`);
    return outcome === 'done';
  }

  async #leave(child: Child): Promise<boolean> {
    const { out } = this.#options;
    const { id } = child.node;
    out.write(`${id} leaves, and transfers its data to the other nodes.\n`);
    const asked = await this.#requestLeave(child);
    if (asked === undefined) return false;
    const outcomeOf = ({ phase, epoch, members }: TopologyResponse): Outcome | undefined => {
      if (phase !== 'steady') return undefined;
      if (!members.some((member) => member.id === id)) return 'done';
      // A steady later epoch that still contains the node means that the change was cancelled.
      return epoch > asked.epoch ? 'cancelled' : undefined;
    };
    const outcome = await this.#wait(outcomeOf, () => false);
    if (outcome === 'cancelled') {
      out.write(
        `${id} stays: its decommissioning was cancelled. To decommission it again: dure node leave ${id}\n`,
      );
    }
    if (outcome !== 'done') return false;
    await Promise.race([child.ended, delay(exitTimeoutMs, undefined, { ref: false })]);
    return true;
  }

  /** Tries the other nodes in order until one accepts the decommission request, and returns its response. */
  async #requestLeave({ node }: Child): Promise<TopologyResponse | undefined> {
    const { supervisor, login } = this.#options;
    const call = { path: `/v1/nodes/${node.id}/leave`, method: 'POST' } as const;
    while (!supervisor.isStopping) {
      for (const other of supervisor.children) {
        if (other.node.id === node.id || !other.isReady || other.hasExited) continue;
        const asked = { id: other.node.id, address: addressOf(other) };
        const reply = await callNode<TopologyResponse>(asked, call, login);
        if ('body' in reply) return reply.body;
        this.#report(reply.problem);
      }
      await delay(pollIntervalMs);
    }
    return undefined;
  }

  /**
   * Polls the topology and prints progress until the change ends.
   *
   * @param outcomeOf returns the outcome according to the latest topology, if the change has ended
   * @param isAbandoned returns true to stop waiting
   * @returns the outcome; undefined if the change was abandoned or the supervisor is stopping
   */
  async #wait(
    outcomeOf: (answer: TopologyResponse) => Outcome | undefined,
    isAbandoned: () => boolean,
  ): Promise<Outcome | undefined> {
    const { supervisor, out } = this.#options;
    const beganAt = performance.now();
    let bytes = 0;
    let hasBegun = false;
    while (!supervisor.isStopping && !isAbandoned()) {
      const { answers } = await this.#poll();
      const [answer] = answers;
      const sum = rebalanceProgressOf(answers);
      const outcome = answer === undefined ? undefined : outcomeOf(answer);
      if (answer !== undefined && outcome !== undefined) {
        if (outcome === 'done')
          out.write(`${formatOutcome(answer.change, answer, bytes, performance.now() - beganAt)}\n`);
        return outcome;
      }
      const isSlow = performance.now() - beganAt > slowMs;
      hasBegun ||= answer !== undefined && answer.phase !== 'steady';
      if (answer !== undefined && hasBegun) {
        bytes = Math.max(bytes, sum.bytes);
        this.#report(`${changeLine(answer, sum)}${isSlow ? advice(answer, answers) : ''}`);
      } else if (isSlow) this.#report("The change has not started yet; the nodes' logs say why.");
      await delay(pollIntervalMs);
    }
    return undefined;
  }

  #poll(): Promise<TopologySnapshot> {
    const { supervisor, login } = this.#options;
    const asked = supervisor.children
      .filter(({ hasExited, isReady }) => isReady && !hasExited)
      .map(addressOf);
    return fetchTopology(asked, login, pollTimeoutMs);
  }

  /** Prints a line, unless it repeats the previous one or follows it too soon. */
  #report(line: string): void {
    const now = performance.now();
    if (line === this.#lastLine || now - this.#reportedAt < reportIntervalMs) return;
    this.#lastLine = line;
    this.#reportedAt = now;
    this.#options.out.write(`${line}\n`);
  }
}

function advice(answer: TopologyResponse, answers: readonly TopologyResponse[]): string {
  const text = waitAdvice(rebalanceProgressOf(answers), answer);
  return text === '' ? '' : `\n${text}`;
}

function indented(text: string): string {
  return text.replace(/^(?=.)/gm, '  ');
}
