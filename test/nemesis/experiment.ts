/**
 * Runs an experiment on real processes, and prints its commands and replies as a transcript. Each node has a
 * terminal, and each link between nodes can be cut or delayed. The cluster is that of the chaos test
 * (docs/internals/chaos-testing.md).
 *
 * ```
 *   terminal 1     terminal 2     terminal 3        a client always reaches its node
 *       │              │              │
 *      n1 ═══link═══  n2 ═══link═══  n3             these links can be cut or delayed
 *       ╚═════════════ link ══════════╝
 * ```
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { utf8Text } from '../../src/base/bytes.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { liveSeenBy, NemesisCluster } from './cluster.ts';
import { closeHttp, getJson } from './http.ts';
import { nodeName } from './plan.ts';
import { type Answer, replyShown, replyText, Terminal } from './terminal.ts';

export interface ExperimentOptions {
  /** 3 by default. N is always 3. */
  readonly nodes?: number;
  /** Policies by key prefix, as in the configuration: `{'cart:': 'PA/EL SIBLINGS'}`. */
  readonly policies?: Readonly<Record<string, string>>;
  /**
   * The interval of anti-entropy. It is 5 s by default instead of 10 minutes, so that replicas converge soon after
   * healing.
   */
  readonly repairInterval?: string;
  /** Receives the transcript; by default, standard output does. */
  readonly print?: (line: string) => void;
}

/** One side of a network partition. Nodes are numbered from 1, as in n1, n2, n3. */
export type Side = readonly number[];

/** The limit on every wait. */
const waitMaxMs = 180_000;
const lineWidth = 100;
const keystrokeMs = 5;
const pauseMs = 250;

export class Experiment {
  readonly cluster: NemesisCluster;
  readonly #directory: string;
  readonly #print: (line: string) => void;
  readonly #terminals: Terminal[];
  /** The display name of each causal context so far. */
  readonly #contexts: Map<string, string> = new Map();
  readonly #stop = (): void => this.#endNow();

  private constructor(
    cluster: NemesisCluster,
    directory: string,
    terminals: Terminal[],
    print: (line: string) => void,
  ) {
    this.cluster = cluster;
    this.#directory = directory;
    this.#terminals = terminals;
    this.#print = print;
    process.once('SIGINT', this.#stop);
    process.once('SIGTERM', this.#stop);
  }

  /** Starts the nodes, and waits until each sees all others. */
  static async start(options: ExperimentOptions = {}): Promise<Experiment> {
    const directory = mkdtempSync(join(tmpdir(), 'dure-lab-'));
    const rules = Object.entries(options.policies ?? {});
    const policies = rules.map(([prefix, policy]) => ({ prefix, policy }));
    try {
      const cluster = await NemesisCluster.start({
        nodes: options.nodes ?? 3,
        directory,
        smallDisks: [],
        links: true,
        settings: {
          clusterName: 'lab',
          policies,
          limits: { repairIntervalMs: options.repairInterval ?? '5s' },
        },
      });
      const terminals = await Promise.all(cluster.nodes.map(({ respPort }) => Terminal.open(respPort)));
      const experiment = new Experiment(
        cluster,
        directory,
        terminals,
        options.print ?? ((line) => console.log(line)),
      );
      return experiment;
    } catch (error) {
      rmSync(directory, { recursive: true, force: true });
      throw error;
    }
  }

  /** Runs `body`, and then ends all processes, even if it throws. */
  static async run(
    options: ExperimentOptions,
    body: (experiment: Experiment) => Promise<void>,
  ): Promise<void> {
    const experiment = await Experiment.start(options);
    try {
      await body(experiment);
    } finally {
      await experiment.close();
    }
  }

  /** Sends a command without printing it. */
  ask(node: number, ...words: readonly (string | Uint8Array)[]): Promise<Answer> {
    return this.#terminals[node - 1]!.ask(...words);
  }

  /** Sends a command, and prints it with its reply. Causal contexts are opaque, so they are shown as C1, C2 and so on. */
  async type(node: number, ...words: readonly string[]): Promise<Answer> {
    const answer = await this.ask(node, ...words);
    // Clocks count milliseconds. The pause gives the next command a later timestamp.
    await delay(keystrokeMs);
    this.#transcribe(node, words, answer);
    return answer;
  }

  /** Sends commands to several nodes concurrently, and prints them with their replies. */
  async typeAtOnce(...commands: readonly (readonly [node: number, command: string])[]): Promise<void> {
    const answers = await Promise.all(
      commands.map(([node, command]) => this.ask(node, ...command.split(' '))),
    );
    for (const [i, [node, command]] of commands.entries()) {
      this.#transcribe(node, command.split(' '), answers[i]!);
    }
  }

  #transcribe(node: number, words: readonly string[], answer: Answer): void {
    const shown = words.map((word, i) => (words[i - 1] === 'CONTEXT' ? this.#nameOfContext(word) : word));
    this.#print(`${nameOf(node)}> ${shown.join(' ')}`);
    const versions = versionsOf(words, answer.reply);
    if (versions === undefined) this.#print(`    ${replyShown(answer.reply)}`);
    else this.#print(`    context ${this.#nameOfContext(versions.context)}: ${versions.values}`);
  }

  /** Types `DURE.GET`, and returns the causal context. */
  async typeGet(node: number, key: string): Promise<string> {
    const { reply } = await this.type(node, 'DURE.GET', key);
    const versions = versionsOf(['DURE.GET'], reply);
    if (versions === undefined) throw new Error(`DURE.GET ${key}: ${replyText(reply)}`);
    return versions.context;
  }

  /** Prints a paragraph as a comment. */
  explain(text: string): void {
    this.#print('');
    let line = '#';
    for (const word of text.split(/\s+/)) {
      if (line.length + word.length >= lineWidth) {
        this.#print(line);
        line = '#';
      }
      line += ` ${word}`;
    }
    this.#print(line);
  }

  /** Prints a line unchanged. */
  print(line: string): void {
    this.#print(line);
  }

  /** Waits briefly, so that acknowledged writes reach all reachable replicas. */
  async pause(): Promise<void> {
    await delay(pauseMs);
  }

  /** Partitions the network, and waits until the nodes have detected that. A node that is on no side is isolated. */
  async partition(...sides: readonly Side[]): Promise<void> {
    await this.pause();
    this.#cutLinks('reset', sides);
    await this.untilDetected(...sides);
  }

  /** Waits until every node sees only its own side. */
  async untilDetected(...sides: readonly Side[]): Promise<void> {
    const all = this.#numbers();
    await this.#until('every node sees its side only', async () => {
      const views = await Promise.all(this.cluster.nodes.map((node) => liveSeenBy(node)));
      return views.every((seen, i) =>
        all.every((node) => seen.has(nameOf(node)) === isTogether(sides, i + 1, node)),
      );
    });
  }

  /**
   * Partitions the network without closing connections, like a switch that drops packets. Does not wait for detection.
   */
  async partitionSilently(...sides: readonly Side[]): Promise<void> {
    await this.pause();
    this.#cutLinks('silent', sides);
  }

  #cutLinks(mode: 'reset' | 'silent', sides: readonly Side[]): void {
    const all = this.#numbers();
    for (const from of all) {
      for (const to of all) {
        if (!isTogether(sides, from, to)) this.cluster.link(from - 1, to - 1).cut(mode);
      }
    }
    const names = all.map((node) => sideOf(sides, node).map(nameOf).join(' '));
    const how = mode === 'silent' ? 'silent ' : '';
    this.#print('');
    this.#print(`=== ${how}network partition: ${[...new Set(names)].join(' | ')} ===`);
  }

  #numbers(): number[] {
    return this.cluster.nodes.map(({ index }) => index + 1);
  }

  /** Restores all links, and waits until the replicas have converged. */
  async heal(): Promise<void> {
    await this.reconnect();
    await this.settled();
  }

  /** Restores all links, and waits only until the nodes see each other. */
  async reconnect(): Promise<void> {
    await this.cluster.healAll();
    await this.cluster.linked(waitMaxMs);
    this.#print('');
    this.#print('=== network healed ===');
  }

  /** Kills a node, and waits until the others see it as down. */
  async kill(node: number): Promise<void> {
    await this.cluster.kill(this.cluster.nodes[node - 1]!);
    this.#print('');
    this.#print(`=== kill -9 of ${nameOf(node)} ===`);
    await this.#until('the others see it as down', async () => {
      const others = this.cluster.nodes.filter(({ index }) => index !== node - 1);
      const views = await Promise.all(others.map((other) => liveSeenBy(other)));
      return views.every((seen) => !seen.has(nameOf(node)));
    });
  }

  /** Restarts a killed node, and waits until it has caught up. */
  async restart(node: number): Promise<void> {
    await this.cluster.startNode(this.cluster.nodes[node - 1]!);
    await this.cluster.linked(waitMaxMs);
    this.#terminals[node - 1]!.close();
    this.#terminals[node - 1] = await Terminal.open(this.cluster.nodes[node - 1]!.respPort);
    this.#print('');
    this.#print(`=== ${nameOf(node)} is started again ===`);
    await this.settled();
  }

  /** Delays the messages from one node to another. */
  slow(from: number, to: number, ms: number): void {
    this.cluster.link(from - 1, to - 1).delay(ms);
  }

  /** Waits until no node has hints, and anti-entropy has found all replicas equal. */
  async settled(): Promise<void> {
    await this.#until('all replicas are equal', async () => {
      const answers = await Promise.all(
        this.cluster.nodes.map(({ httpPort }) => getJson(httpPort, '/status', 1000)),
      );
      return answers.every((answer) => {
        const status = answer?.body as { settled?: boolean; hints?: { count: number } } | undefined;
        return status?.settled === true && status.hints?.count === 0;
      });
    });
  }

  /**
   * Returns the numbers of a key's replicas, in preference order. The slot map would put the leader first, and omit some.
   */
  async replicasOf(key: string): Promise<number[]> {
    const fields = (await this.ask(1, 'DURE.TOPOLOGY', 'KEY', key)).reply as RespValue[];
    const owners = fields[fields.findIndex((field) => replyText(field) === 'owners') + 1] as RespValue[];
    return owners.map((id) => 1 + this.cluster.nodes.findIndex(({ name }) => name === replyText(id)));
  }

  async close(): Promise<void> {
    process.off('SIGINT', this.#stop);
    process.off('SIGTERM', this.#stop);
    for (const terminal of this.#terminals) terminal.close();
    await this.cluster.close();
    closeHttp();
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  }

  #endNow(): void {
    this.cluster.endNow();
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
    process.exit(130);
  }

  #nameOfContext(context: string): string {
    const name = this.#contexts.get(context) ?? `C${this.#contexts.size + 1}`;
    this.#contexts.set(context, name);
    return name;
  }

  async #until(what: string, condition: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + waitMaxMs;
    while (!(await condition())) {
      if (performance.now() > deadline) throw new Error(`not within ${waitMaxMs / 1000} s: ${what}`);
      await delay(20);
    }
  }
}

/** A node that is on no side is isolated. */
function sideOf(sides: readonly Side[], node: number): Side {
  return sides.find((side) => side.includes(node)) ?? [node];
}

function isTogether(sides: readonly Side[], a: number, b: number): boolean {
  return sideOf(sides, a).includes(b);
}

export function nameOf(node: number): string {
  return nodeName(node - 1);
}

/** Parses a RESP2 reply to `DURE.GET`. Returns undefined for any other reply. */
function versionsOf(
  words: readonly string[],
  reply: RespValue,
): { context: string; values: string } | undefined {
  if (words[0] !== 'DURE.GET' || !Array.isArray(reply)) return undefined;
  const [, context, , values] = reply as RespValue[];
  if (!(context instanceof Uint8Array) || !Array.isArray(values)) return undefined;
  const shown = values.map((value) => replyShown(value as RespValue)).join(' and ');
  return { context: utf8Text(context), values: shown === '' ? '(no value)' : shown };
}
