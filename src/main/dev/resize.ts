/**
 * Resizes the cluster of `dure dev` while it serves requests. Nodes join or are decommissioned one at a time,
 * and progress is printed.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { TopologyAnswer } from '../../http/api/topology-json.ts';
import { askNode } from '../cli/cluster-call.ts';
import type { Output } from '../cli/cluster-seeds.ts';
import { changeLine, endWords, membersTable, waitAdvice } from '../cli/node-view.ts';
import { lookAtTopology, moveSumOf, type TopologyLook } from '../cli/topology-fetch.ts';
import { addressWords, type Login } from '../common/http-call.ts';
import type { Crew, Hand } from './supervisor.ts';

const lookEveryMs = 250;
const askMs = 2000;
/** Minimum interval between progress lines, in milliseconds. */
const tellEveryMs = 2000;
/** After this many milliseconds, explain what the change is waiting for. */
const slowMs = 5000;
/** How long to wait for a decommissioned node to exit, in milliseconds. */
const endMs = 15_000;

export interface ResizeOptions {
  readonly crew: Pick<Crew, 'hands' | 'isStopping' | 'hire' | 'settledIn'>;
  readonly login: Login | undefined;
  readonly out: Output;
}

type End = 'done' | 'cancelled';

export class Resize {
  readonly #options: ResizeOptions;
  #toldAt = Number.NEGATIVE_INFINITY;
  #told = '';

  constructor(options: ResizeOptions) {
    this.#options = options;
  }

  /** Resizes the cluster to `count` nodes, unless the supervisor stops first. Returns true on success. */
  async to(count: number): Promise<boolean> {
    const { crew, out } = this.#options;
    if (crew.hands.length === count) return true;
    for (let left = Math.abs(count - crew.hands.length); left > 0; left--) {
      const isLarger = crew.hands.length < count;
      const done = isLarger ? await this.#join() : await this.#leave(crew.hands.at(-1)!);
      if (!done) return false;
    }
    const [answer] = (await this.#look()).answers;
    if (answer !== undefined) out.write(`\n${indented(membersTable(answer))}\n`);
    return crew.hands.length === count;
  }

  async #join(): Promise<boolean> {
    const { crew, out } = this.#options;
    const hand = crew.hire();
    const { id, respPort } = hand.node;
    out.write(`${id} joins, at port ${respPort}.\n`);
    // If the join is cancelled, the node exits by itself.
    const endOf = ({ phase, members }: TopologyAnswer): End | undefined =>
      phase === 'steady' && members.some((member) => member.id === id) ? 'done' : undefined;
    const end = await this.#wait(endOf, () => hand.isGone);
    if (end === 'done') {
      crew.settledIn(hand);
      await hand.settled;
    } else if (hand.isGone && !crew.isStopping)
      out.write(`${id} exited before it had joined; the cluster is unchanged.\n`);
    return end === 'done';
  }

  async #leave(hand: Hand): Promise<boolean> {
    const { out } = this.#options;
    const { id } = hand.node;
    out.write(`${id} leaves, and transfers its data to the other nodes.\n`);
    const asked = await this.#askToLeave(hand);
    if (asked === undefined) return false;
    const endOf = ({ phase, epoch, members }: TopologyAnswer): End | undefined => {
      if (phase !== 'steady') return undefined;
      if (!members.some((member) => member.id === id)) return 'done';
      // A steady later epoch that still contains the node means that the change was cancelled.
      return epoch > asked.epoch ? 'cancelled' : undefined;
    };
    const end = await this.#wait(endOf, () => false);
    if (end === 'cancelled') {
      out.write(
        `${id} stays: its decommissioning was cancelled. To decommission it again: dure node leave ${id}\n`,
      );
    }
    if (end !== 'done') return false;
    await Promise.race([hand.ended, delay(endMs, undefined, { ref: false })]);
    return true;
  }

  /** Tries the other nodes in order until one accepts the decommission request, and returns its response. */
  async #askToLeave({ node }: Hand): Promise<TopologyAnswer | undefined> {
    const { crew, login } = this.#options;
    const call = { path: `/v1/nodes/${node.id}/leave`, method: 'POST' } as const;
    while (!crew.isStopping) {
      for (const other of crew.hands) {
        if (other.node.id === node.id || !other.isReady || other.isGone) continue;
        const asked = { id: other.node.id, address: addressOf(other) };
        const reply = await askNode<TopologyAnswer>(asked, call, login);
        if ('body' in reply) return reply.body;
        this.#tell(reply.problem);
      }
      await delay(lookEveryMs);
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
    endOf: (answer: TopologyAnswer) => End | undefined,
    isLost: () => boolean,
  ): Promise<End | undefined> {
    const { crew, out } = this.#options;
    const beganAt = performance.now();
    let bytes = 0;
    let hasBegun = false;
    while (!crew.isStopping && !isLost()) {
      const { answers } = await this.#look();
      const [answer] = answers;
      const sum = moveSumOf(answers);
      const end = answer === undefined ? undefined : endOf(answer);
      if (answer !== undefined && end !== undefined) {
        if (end === 'done')
          out.write(`${endWords(answer.change, answer, bytes, performance.now() - beganAt)}\n`);
        return end;
      }
      const isSlow = performance.now() - beganAt > slowMs;
      hasBegun ||= answer !== undefined && answer.phase !== 'steady';
      if (answer !== undefined && hasBegun) {
        bytes = Math.max(bytes, sum.bytes);
        this.#tell(`${changeLine(answer, sum)}${isSlow ? advice(answer, answers) : ''}`);
      } else if (isSlow) this.#tell("The change has not started yet; the nodes' logs say why.");
      await delay(lookEveryMs);
    }
    return undefined;
  }

  #look(): Promise<TopologyLook> {
    const { crew, login } = this.#options;
    const asked = crew.hands.filter(({ isGone, isReady }) => isReady && !isGone).map(addressOf);
    return lookAtTopology(asked, login, askMs);
  }

  /** Prints a line, unless it repeats the previous one or follows it too soon. */
  #tell(line: string): void {
    const now = performance.now();
    if (line === this.#told || now - this.#toldAt < tellEveryMs) return;
    this.#told = line;
    this.#toldAt = now;
    this.#options.out.write(`${line}\n`);
  }
}

function advice(answer: TopologyAnswer, answers: readonly TopologyAnswer[]): string {
  const words = waitAdvice(moveSumOf(answers), answer);
  return words === '' ? '' : `\n${words}`;
}

function addressOf({ seat }: Hand): string {
  return addressWords(seat.member.host, seat.member.httpPort);
}

function indented(text: string): string {
  return text.replace(/^(?=.)/gm, '  ');
}
