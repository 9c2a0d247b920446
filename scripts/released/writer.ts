/** Runs nodes of a release for `released-fixture.ts`, and records what must be read back from their data. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Terminal } from '../../test/nemesis/terminal.ts';
import {
  type Bytes,
  type Directories,
  type Entry,
  keyShown,
  type Probe,
  replyTo,
  shown,
} from '../../test/released/manifest.ts';
import { freePortBase } from '../../test/support/ports.ts';
import { TestProcess } from '../../test/support/process.ts';
import { until } from '../../test/support/wait.ts';
import { packData } from './archive.ts';

/** 2100-01-01. */
export const FAR_AWAY = 4_102_444_800_000;

/** Nodes of the release, and what was written to them. */
export class Writer {
  readonly directory: string;
  readonly settings: Readonly<Record<string, unknown>>;
  readonly policies: Record<string, string> = {};
  readonly collections: string[] = [];
  readonly #names: readonly string[];
  readonly #entries: Map<string, Entry> = new Map();
  readonly #command: readonly string[];
  readonly #processes: Map<string, TestProcess> = new Map();
  readonly #terminals: Map<string, Terminal> = new Map();
  /** The site of each node, if the cluster has sites. */
  readonly #sites: Readonly<Record<string, string>>;
  #base = 0;

  constructor(
    scratch: string,
    command: readonly string[],
    names: readonly string[],
    settings: Record<string, unknown>,
    sites: Readonly<Record<string, string>> = {},
  ) {
    this.#sites = sites;
    this.#command = command;
    this.#names = names;
    this.settings = settings;
    this.directory = join(scratch, names.join('-'));
    mkdirSync(this.directory);
  }

  /** Starts the nodes; the second time, on the data and ports that they had. */
  async begin(names: readonly string[] = this.#names): Promise<void> {
    this.#base ||= await freePortBase(this.#names.length);
    await Promise.all(names.map((name) => this.start(name)));
    for (const name of names) {
      const met = (): number => [...this.#processes.get(name)!.stdout.matchAll(/"event":"peer-up"/g)].length;
      await until(() => met() >= names.length - 1, `${name} reaches the others`, 60_000);
    }
  }

  port(name: string): number {
    return this.#base + this.#names.indexOf(name);
  }

  /** Without HTTP: its ports would be in the directories as addresses to ask. */
  async start(name: string): Promise<void> {
    const members = this.#names.map((id, i) => {
      return {
        id,
        site: this.#sites[id],
        respPort: this.#base + i,
        peerPort: this.#base + 1000 + i,
        httpPort: 0,
      };
    });
    const file = join(this.directory, `${name}.json`);
    const log = { level: 'debug', format: 'json' };
    const own = { nodeId: name, dataDir: join(this.directory, name), members, log };
    writeFileSync(file, JSON.stringify({ ...this.settings, ...own }));
    const started = new TestProcess([...this.#command, 'start', '--config', file]);
    this.#processes.set(name, started);
    await started.waitForRedisPort(60_000);
    this.#terminals.set(name, await Terminal.open(this.port(name)));
  }

  async end(name: string, signal: NodeJS.Signals): Promise<void> {
    this.#terminals.get(name)!.close();
    await this.#processes.get(name)!.end(signal);
  }

  /** Sends SIGKILL to the nodes at the same moment. */
  async crash(names: readonly string[]): Promise<void> {
    await Promise.all(names.map((name) => this.end(name, 'SIGKILL')));
  }

  pack(archive: string): void {
    packData(archive, this.directory, this.#names);
  }

  /** Sends a command that may be refused. @returns whether it was executed */
  async attempt(name: string, ...words: readonly string[]): Promise<boolean> {
    return (await this.#terminals.get(name)!.ask(...words)).code === '';
  }

  /** Sends commands on a connection of their own, and records the replies. Only access control may refuse one. */
  async record(name: string, commands: readonly Omit<Probe, 'reply'>[]): Promise<Probe[]> {
    const terminal = await Terminal.open(this.port(name));
    const probes: Probe[] = [];
    try {
      for (const command of commands) {
        const reply = await replyTo(terminal, command);
        const text = JSON.stringify(reply);
        assert.doesNotMatch(text, /\(error\) (?!NOPERM|WRONGPASS)/, `${command.words.join(' ')}: ${text}`);
        probes.push({ ...command, reply });
      }
    } finally {
      terminal.close();
    }
    return probes;
  }

  async ask(name: string, ...words: readonly (string | Uint8Array)[]): Promise<string> {
    const { code, text } = await this.#terminals.get(name)!.ask(...words);
    assert.equal(code, '', `${words.slice(0, 3).join(' ').slice(0, 100)}: ${text}`);
    return text;
  }

  /** Notes what a key must be read as from now on. */
  note(key: string | Uint8Array, value: string | Uint8Array | null, more: Partial<Entry> = {}): void {
    const name = keyShown(Buffer.from(key));
    const held: Bytes | null = value === null ? null : shown(Buffer.from(value));
    this.#entries.set(JSON.stringify(name), { key: name, value: held, ...more });
  }

  async set(name: string, key: string | Uint8Array, value: string | Uint8Array): Promise<void> {
    await this.ask(name, 'SET', key, value);
    this.note(key, value);
  }

  async delete(name: string, key: string): Promise<void> {
    assert.equal(await this.ask(name, 'DEL', key), '(integer) 1');
    this.note(key, null);
  }

  async policy(name: string, prefix: string, words: string): Promise<void> {
    await this.ask(name, 'DURE.POLICY', 'SET', prefix, ...words.split(' '));
    this.policies[prefix] = words;
  }

  /** Writes that do not know of each other, under policy `siblings`. */
  async siblings(names: readonly string[], key: string, values: readonly string[]): Promise<void> {
    for (const [i, value] of values.entries()) await this.ask(names[i % names.length]!, 'SET', key, value);
    const text = await this.ask(names[0]!, 'DURE.GET', key);
    const [, context] = /context, ([^,\]]+), values/.exec(text)!;
    this.note(key, values.at(-1)!, { siblings: values.toSorted(), context: context! });
  }

  get found(): Directories {
    const { settings, policies, collections } = this;
    return { nodes: this.#names, settings, policies, collections, entries: [...this.#entries.values()] };
  }

  kill(): void {
    for (const started of this.#processes.values()) started.child.kill('SIGKILL');
  }
}

/** Bytes that nothing compresses. */
export function noise(bytes: number, seed: string): Buffer {
  const parts = Array.from({ length: Math.ceil(bytes / 32) }, (_, i) =>
    createHash('sha256').update(`${seed}:${i}`).digest(),
  );
  return Buffer.concat(parts).subarray(0, bytes);
}
