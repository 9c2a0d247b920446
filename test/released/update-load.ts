/** Counters and sets that are updated through every running node of a cluster that is being upgraded. */

import assert from 'node:assert/strict';
import type { Answer, Terminal } from '../nemesis/terminal.ts';
import { replyText } from '../nemesis/terminal.ts';
import type { Nodes } from './nodes.ts';

/** Enough slots that every node leads some. */
const slots = 6;

const incrementBoth = "redis.call('INCR', KEYS[2]) return redis.call('INCR', KEYS[1])";

/** The replies to the increments of one key. */
interface Counter {
  readonly replies: number[];
  unknown: number;
}

export class UpdateLoad {
  readonly #nodes: Nodes;
  readonly #crossesSlots: boolean;
  readonly #counters: Map<string, Counter> = new Map();
  readonly #members: Map<string, string[]> = new Map();
  /** Error replies of nodes that were not being stopped. */
  readonly errors: string[] = [];
  /** Part of every key, so that `reset` starts afresh. */
  #generation = 0;
  #added = 0;

  /** @param crossesSlots also increments pairs of counters in different slots, each pair atomically */
  constructor(nodes: Nodes, crossesSlots: boolean) {
    this.#nodes = nodes;
    this.#crossesSlots = crossesSlots;
  }

  /** Increments a linearizable and a default counter and adds a set member, through all nodes at once. */
  async round(i: number): Promise<void> {
    const tag = `{${i % slots}}${this.#generation}`;
    const through = async (name: string, terminal: Terminal): Promise<void> => {
      const ask = async (...words: string[]): Promise<Answer | undefined> => {
        const answer = await terminal.ask(...words).catch(() => undefined);
        if (answer?.code !== '' && this.#nodes.terminals.get(name) === terminal)
          this.errors.push(`${name}: ${words.join(' ')}: ${answer?.text ?? 'connection lost'}`);
        return answer;
      };
      this.#count(`strict:${tag}`, await ask('DURE.WITH', 'PC/EC', 'DO', 'INCR', `strict:${tag}`));
      this.#count(`default:${tag}`, await ask('INCR', `default:${tag}`));
      if (this.#crossesSlots) {
        // Without a hash tag, so that the slots of the other keys are not lent.
        const key = `pair:${i % slots}:${this.#generation}`;
        this.#count(key, await ask('EVAL', incrementBoth, '2', key, `${key}:twin`));
      }
      const [set, member] = [`set:${tag}`, `member${this.#added++}`];
      if ((await ask('SADD', set, member))?.code === '')
        this.#members.set(set, [...(this.#members.get(set) ?? []), member]);
    };
    await Promise.all([...this.#nodes.terminals].map(([name, terminal]) => through(name, terminal)));
  }

  #count(key: string, answer: Answer | undefined): void {
    const counter = this.#counters.get(key) ?? { replies: [], unknown: 0 };
    this.#counters.set(key, counter);
    if (answer === undefined || answer.code === 'UNKNOWN') counter.unknown++;
    else if (answer.code === '') counter.replies.push(answer.reply as number);
  }

  /**
   * Asserts that no set member or linearizable increment was lost since the last call, and that pairs are equal. No round may be running.
   * @returns the acknowledged increments under the default policy, and how many of them were lost or applied twice
   */
  async verify(name: string): Promise<{ acknowledged: number; wrong: number }> {
    const read = (...words: string[]): Promise<Answer> =>
      this.#nodes.terminals.get(name)!.ask('DURE.WITH', 'PC/EC', 'DO', ...words);
    for (const [key, members] of this.#members) {
      const stored = new Set(((await read('SMEMBERS', key)).reply as Uint8Array[]).map(replyText));
      assert.deepEqual(
        members.filter((member) => !stored.has(member)),
        [],
        key,
      );
    }
    const total = { acknowledged: 0, wrong: 0 };
    for (const [key, { replies, unknown }] of this.#counters) {
      const { reply, text } = await read('GET', key);
      if (key.startsWith('pair:')) assert.equal((await read('GET', `${key}:twin`)).text, text, key);
      const value = reply === null ? 0 : Number(text);
      const lost = Math.max(replies.length - value, replies.length - new Set(replies).size);
      const wrong = lost + Math.max(0, value - replies.length - unknown);
      if (key.startsWith('strict:')) assert.equal(wrong, 0, `${key} is ${text}; replies: ${replies}`);
      else {
        total.acknowledged += replies.length;
        total.wrong += wrong;
      }
    }
    this.reset();
    return total;
  }

  /** Continues on new keys. */
  reset(): void {
    this.#counters.clear();
    this.#members.clear();
    this.#generation++;
  }
}
