/**
 * Clients that add and remove elements of sets and lists, under both policies. Each element is added once, and only the
 * client that added it may remove it. The replies therefore determine the final state, whatever network partitions
 * occurred.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../src/base/prng.ts';
import { examplesMax, type Violation } from './checker.ts';
import { replyText } from './terminal.ts';
import type { KeyPolicy } from './update-history.ts';
import { FailoverConnection, type UpdaterOptions } from './updates.ts';

type Outcome = 'ok' | 'fail' | 'unknown';

export interface Member {
  readonly key: string;
  readonly name: string;
  readonly added: Outcome;
  /** `ok` means that the element was found and removed. */
  removed: Outcome | undefined;
}

export interface SetResult {
  readonly added: number;
  readonly removed: number;
  readonly violations: readonly Violation[];
}

const clientCount = 3;
const setsPerPolicy = 2;
const removeShare = 0.4;
const pauseMaxMs = 100;
const readsMax = 10;

type Operation = 'add' | 'remove' | 'read';

/** Lists are used like sets. */
function commandOf(operation: Operation, key: string, name = ''): string[] {
  const isList = key.includes(':list:');
  if (operation === 'add') return [isList ? 'RPUSH' : 'SADD', key, name];
  if (operation === 'remove') return isList ? ['LREM', key, '0', name] : ['SREM', key, name];
  return isList ? ['LRANGE', key, '0', '-1'] : ['SMEMBERS', key];
}

export class SetClients {
  readonly members: Member[] = [];
  readonly #options: UpdaterOptions;
  #running: Promise<void>[] = [];
  #isEnding = false;

  constructor(options: UpdaterOptions) {
    this.#options = options;
  }

  begin(): void {
    const { seed, ports } = this.#options;
    this.#running = Array.from({ length: clientCount }, (_, i) =>
      this.#run(
        `s${i + 1}`,
        new Prng(seed + 1000 + i),
        new FailoverConnection(this.#options, i % ports.length),
      ),
    );
  }

  async end(): Promise<void> {
    this.#isEnding = true;
    await Promise.all(this.#running);
  }

  async #run(name: string, prng: Prng, connection: FailoverConnection): Promise<void> {
    const own: Member[] = [];
    for (let step = 0; !this.#isEnding; step++) {
      await delay(prng.between(0, pauseMaxMs));
      if (!(await connection.open())) continue;
      if (own.length > 0 && prng.chance(removeShare)) {
        const [member] = own.splice(prng.below(own.length), 1);
        const { outcome, replies } = await connection.ask(commandOf('remove', member!.key, member!.name));
        // A reply of 0 came from replicas that had not seen the element, so it remains.
        if (outcome !== 'ok' || replies[0]!.reply === 1) member!.removed = outcome;
        continue;
      }
      const policy: KeyPolicy = prng.chance(0.5) ? 'strict' : 'loose';
      const key = `${policy}:${prng.pick(['set', 'list'])}:${prng.below(setsPerPolicy)}`;
      const member: Member = { key, name: `${name}.${step}`, added: 'unknown', removed: undefined };
      const { outcome } = await connection.ask(commandOf('add', key, member.name));
      const known = { ...member, added: outcome };
      this.members.push(known);
      if (outcome === 'ok') own.push(known);
    }
    connection.leave();
  }

  /** Reads each set through each node of the quiescent cluster. A failed read gives undefined. */
  async readAll(): Promise<Map<string, (ReadonlySet<string> | undefined)[]>> {
    const keys = new Set(this.members.map(({ key }) => key));
    const all = new Map<string, (ReadonlySet<string> | undefined)[]>();
    for (const key of keys) {
      const seen = this.#options.ports.map((_, node) => this.#read(key, node));
      all.set(key, await Promise.all(seen));
    }
    return all;
  }

  async #read(key: string, node: number): Promise<ReadonlySet<string> | undefined> {
    for (let attempt = 0; attempt < readsMax; attempt++) {
      const connection = new FailoverConnection(this.#options, node);
      const result = (await connection.open()) ? await connection.ask(commandOf('read', key)) : undefined;
      connection.leave();
      const reply = result?.replies[0]?.reply;
      if (result?.outcome === 'ok' && Array.isArray(reply))
        return new Set(reply.map((name) => replyText(name)));
      await delay(pauseMaxMs);
    }
    return undefined;
  }
}

/** @param seen the result of `readAll` */
export function checkSets(
  members: readonly Member[],
  seen: ReadonlyMap<string, readonly (ReadonlySet<string> | undefined)[]>,
): SetResult {
  const found = new Map<string, string[]>();
  const find = (guarantee: string, text: string): void => {
    found.set(guarantee, [...(found.get(guarantee) ?? []), text]);
  };
  for (const [key, nodes] of seen) {
    for (const [node, names] of nodes.entries()) {
      if (names === undefined) find('a set could not be read at the end', `${key} through n${node + 1}`);
    }
  }
  for (const { key, name, added, removed } of members) {
    const holders = (seen.get(key) ?? []).filter((names) => names !== undefined);
    const count = holders.filter((names) => names.has(name)).length;
    const where = `${name} of ${key}: at ${count} of ${holders.length} nodes`;
    const mustBe = added === 'ok' && (removed === undefined || removed === 'fail');
    const mustNotBe = added === 'fail' || removed === 'ok';
    if (mustBe && count < holders.length) find('a member of a set was lost', where);
    else if (mustNotBe && count > 0) find('a member that was removed, or never added, is there', where);
    else if (count > 0 && count < holders.length) find('nodes differ over a member of a set', where);
  }
  return {
    added: members.filter(({ added }) => added === 'ok').length,
    removed: members.filter(({ removed }) => removed === 'ok').length,
    violations: [...found].map(([guarantee, examples]) => ({
      guarantee,
      count: examples.length,
      examples: examples.slice(0, examplesMax),
    })),
  };
}
