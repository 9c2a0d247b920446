/**
 * The workload of every ordinary plan with default settings. A few clients keep their connections open, and pipeline reads, writes
 * and transactions on the same keys, across groups and databases (`pipeline-commands.ts`). They send at nearly the same
 * moments, some just before a fault begins or ends, and do not wait for earlier replies. `sim/oracles/one-redis.ts`
 * checks the history.
 */

import { Prng } from '../../src/base/prng.ts';
import type { Session } from '../../src/commands/session/session.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import { formatReply } from '../oracles/linearizability/serial-order.ts';
import {
  finalTimeoutMsOf,
  lastRequestMsOf,
  type Plan,
  patienceOf,
  raceWindowMsOf,
} from '../plans/plan-types.ts';
import type { Machine } from '../world/cluster.ts';
import { type CommandLine, commandLayerOf, openSession, type Reply, sendOnSession } from '../world/resp.ts';
import type { Micros } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';
import type { Client } from './client.ts';
import { type Item, PipelineCommands } from './pipeline-commands.ts';
import type { Workload } from './workload.ts';

const clients = 4;
/** A client with more unanswered commands skips a round. */
const unansweredMax = 8;
/** A client reads its replies for so long, and then pauses as long. That holds up only the requests behind a large reply. */
const readingUs = 23_000;
/** Every command of a pipeline may wait for its own deadline. */
const settleMsMax = 120_000;

export interface PipelinedCommand {
  readonly words: CommandLine;
  readonly sentAt: Micros;
  answeredAt: Micros;
  /** Undefined while there is none. */
  reply: Reply | undefined;
}

export interface ConnectionRecord {
  readonly name: string;
  readonly node: number;
  readonly commands: readonly PipelinedCommand[];
  /** True if every command must succeed, unless it is one that a node may refuse. */
  readonly mustSucceed: boolean;
}

interface Connection extends ConnectionRecord {
  readonly machine: Machine;
  readonly incarnation: number;
  readonly commands: PipelinedCommand[];
  session: Session | undefined;
}

/** Draws the pipelines, and the moments at which they are sent. */
export interface PipelineSource {
  /** The names of the connections begin with it. */
  readonly name: string;
  readonly random: Prng;
  readonly commands: Pick<PipelineCommands, 'pipeline'>;
  /** In each round, most clients send one pipeline. */
  readonly rounds: number;
}

function defaultSourceOf(plan: Plan): PipelineSource {
  const random = new Prng(plan.seed ^ 0x919e);
  const commands = new PipelineCommands(random.fork(), {
    sharedFlushes: plan.ops.some(({ kind }) => kind === 'flush') ? 3 : 0,
    oversizedValues: plan.largeValues === undefined ? 1 : 0,
    // Where collections have parts, a command takes an iteration for each key.
    wideCommands: random.chance(0.3) && plan.parts === undefined ? 1 : 0,
  });
  return { name: 'connection', random, commands, rounds: 7 };
}

export class Pipelines {
  readonly #connections: Connection[] = [];
  /** The current connection of each client. */
  readonly #current: (Connection | undefined)[] = [];
  readonly #client: Client;
  readonly #trace: Trace;
  readonly #workload: Workload;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #source: PipelineSource;
  /** Messages about commands that got no reply, or two. */
  readonly faults: string[] = [];

  /** @param workload the main workload, whose history must have every flush of its keys */
  constructor(
    client: Client,
    trace: Trace,
    workload: Workload,
    plan: Plan,
    source: PipelineSource = defaultSourceOf(plan),
  ) {
    this.#client = client;
    this.#trace = trace;
    this.#workload = workload;
    this.#plan = plan;
    this.#random = source.random;
    this.#source = source;
  }

  get history(): readonly ConnectionRecord[] {
    return this.#connections;
  }

  begin(startMs: number): void {
    const random = this.#random;
    const windowMs = raceWindowMsOf(this.#plan);
    const lastMs = Math.max(0, lastRequestMsOf(this.#plan) - windowMs);
    const starts = (this.#plan.liveness ?? this.#plan).faults.map(({ atMs }) => atMs);
    // The majority has moved on by the end of a fault, and what the other nodes did arrives only afterwards.
    const ends = this.#plan.faults.map(({ atMs, forMs }) => atMs + 0.9 * forMs);
    const moments = [...starts, ...ends].filter((atMs) => atMs <= lastMs);
    for (let round = 0; round < this.#source.rounds; round++) {
      const isAtFault = moments.length > 0 && random.chance(0.6);
      const atMs = isAtFault
        ? Math.max(0, random.pick(moments) - 4 * windowMs * random.unit())
        : random.unit() * lastMs;
      // Clients of one node that send in the same iteration share requests.
      const spreadMs = random.pick([0, windowMs]);
      for (let number = 0; number < clients; number++)
        if (random.chance(0.8))
          this.#client.at(startMs + atMs + random.unit() * spreadMs, () => this.#act(number));
    }
  }

  #act(number: number): void {
    const old = this.#current[number];
    const unanswered = old === undefined ? [] : unansweredOf(old);
    if (unanswered.length > unansweredMax) return;
    const stays = old !== undefined && isOpen(old) && (unanswered.length > 0 || this.#random.chance(0.6));
    const machine = stays ? old.machine : this.#random.pick(this.#client.cluster.present);
    if (!machine.ready) return;
    const mustSucceed = isFaultFree(this.#plan) && this.#plan.churn === undefined;
    const connection = stays ? old : this.#connect(machine, mustSucceed);
    this.#current[number] = connection;
    this.#send(connection, this.#source.commands.pipeline());
  }

  #connect(machine: Machine, mustSucceed: boolean): Connection {
    const name = `${this.#source.name} ${this.#connections.length} at ${machine.id}`;
    const { incarnation, index: node } = machine;
    this.#connections.push({
      name,
      node,
      machine,
      incarnation,
      mustSucceed,
      commands: [],
      session: undefined,
    });
    return this.#connections.at(-1)!;
  }

  /** @param timeoutMs the deadline of a new connection. One that sets it uses no read barriers */
  #send(connection: Connection, items: readonly Item[], timeoutMs?: number): void {
    const { schedule, cluster } = this.#client;
    const { name, machine } = connection;
    const exchanges = items.flatMap(({ commands, flushesShared }) => {
      const flushed = flushesShared ? this.#workload.recordForeignFlush(machine) : undefined;
      return commands.map((words, at) => {
        const command: PipelinedCommand = {
          words,
          sentAt: schedule.now,
          answeredAt: Infinity,
          reply: undefined,
        };
        connection.commands.push(command);
        this.#trace.log(schedule.now, () => `← ${name}: ${formatReply(words)}`);
        const done = ([reply]: readonly Reply[]): void => {
          if (command.reply !== undefined)
            this.faults.push(`${name} got two replies to ${formatReply(words)}`);
          command.reply = reply!;
          command.answeredAt = schedule.now;
          this.#trace.log(schedule.now, () => `→ ${name}: ${formatReply(words)}: ${formatReply(reply!)}`);
          if (at === commands.length - 1) flushed?.(reply!);
        };
        return { commands: [words], done };
      });
    });
    const hasRoom = (): boolean => schedule.now % (2 * readingUs) < readingUs;
    cluster.input(machine, (node) => {
      connection.session ??= openSession(commandLayerOf(node), { timeoutMs, hasRoom });
      sendOnSession(node, connection.session, exchanges);
    });
  }

  /** Waits until every command is answered or lost with its process. */
  settle(): void {
    const { schedule } = this.#client;
    const waiting = (): Connection[] => this.#connections.filter((each) => unansweredOf(each).length > 0);
    const deadline = schedule.now + patienceOf(this.#plan, settleMsMax) * 1000;
    while (waiting().length > 0 && schedule.now < deadline) this.#client.advance(5);
    for (const each of waiting())
      this.faults.push(`${each.name} got no reply to ${formatReply(unansweredOf(each)[0]!.words)}`);
  }

  /** Call it when the cluster is healthy. */
  readAll(): void {
    const connection = this.#connect(this.#random.pick(this.#client.cluster.present), true);
    const item = { commands: PipelineCommands.readAll(), flushesShared: false };
    this.#send(connection, [item], finalTimeoutMsOf(this.#plan));
    this.settle();
  }
}

function isOpen({ machine, incarnation }: Connection): boolean {
  return machine.incarnation === incarnation;
}

function unansweredOf(connection: Connection): PipelinedCommand[] {
  return isOpen(connection) ? connection.commands.filter(({ reply }) => reply === undefined) : [];
}
