/**
 * Overload runs: clients offer ten times what the cluster can execute, through the server's `ClientScheduler`. Unlike in
 * other runs, commands and frames take CPU time. Half of the runs also kill a node.
 *
 * No command may fail at a surviving node, every update must run once, the goodput must stay near the capacity, and a
 * quiet client must be served during the flood and promptly after it.
 */

import { bytesOf } from '../../src/base/bytes.ts';
import { Fifo } from '../../src/base/fifo.ts';
import { Prng } from '../../src/base/prng.ts';
import { Dispatcher } from '../../src/commands/dispatcher.ts';
import type { Session } from '../../src/commands/session/session.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { Node } from '../../src/node/node.ts';
import { policyFor } from '../../src/policy/policy.ts';
import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import { ClientScheduler, Flow } from '../../src/server/client-scheduler.ts';
import { SERVER_LIMITS_DEFAULT } from '../../src/server/limits.ts';
import { drawPlan, type Plan } from '../plans/plan.ts';
import { simMembers, simOptions } from '../run.ts';
import { Cluster, type Machine, type NodeFactory } from '../world/cluster.ts';
import { type CommandLine, openSession, SCRIPTS, SERVER_CONTEXT } from '../world/resp.ts';
import { type Micros, Schedule } from '../world/schedule.ts';
import { Trace } from '../world/trace.ts';

/** CPU time in microseconds, a few times that of a real node, so that a run needs fewer commands. */
const cost = { command: 300, frame: 50, frameByte: 0.5 } as const;
const floodMs = 5000;
const keyCount = 2000;
/** In milliseconds: the quiet client's p99 during the flood, and its longest wait two seconds after it. */
const quietMsMax = { during: 250, after: 50 } as const;
const goodputShareMin = 0.8;

const workloads: Readonly<Record<string, (key: string, number: number) => CommandLine>> = {
  SET: (key, number) => ['SET', key, `${number}`],
  INCR: (key) => ['INCR', key],
  HSET: (key, number) => ['HSET', key, `f${number % 7}`, `${number}`],
  // A push costs more as its list grows. New lists keep the work the same as when the capacity was measured.
  LPUSH: (key, number) => ['LPUSH', `${key}:${Math.floor(number / keyCount)}`, `${number}`],
};

export interface OverloadResult {
  readonly description: string;
  readonly findings: readonly string[];
}

/** One node's client side, as `src/server/resp-server.ts` without sockets. */
interface Server {
  readonly machine: Machine;
  readonly dispatcher: Dispatcher;
  /** Undefined in a run without backpressure. */
  readonly scheduler: ClientScheduler | undefined;
  /** The connections that have replies to write. */
  readonly dirty: Set<Connection>;
  spend(microseconds: Micros): void;
}

interface Pending {
  readonly command: CommandLine;
  reply: RespValue | undefined;
}

/** A client and its connection, as `src/server/connection.ts`. */
class Connection {
  readonly server: Server;
  /** The commands that were sent, and are still in the socket. */
  unread = 0;
  readonly #flow: Flow = new Flow(() => this.read());
  readonly #session: Session = openSession();
  readonly #pending: Fifo<Pending> = new Fifo();
  #first: Pending | undefined = undefined;
  readonly #next: () => CommandLine;
  readonly #onReply: (connection: Connection, pending: Pending) => void;

  constructor(
    server: Server,
    next: () => CommandLine,
    onReply: (connection: Connection, pending: Pending) => void,
  ) {
    this.server = server;
    this.#next = next;
    this.#onReply = onReply;
  }

  get unanswered(): number {
    return this.#pending.length + (this.#first === undefined ? 0 : 1);
  }

  /** Dispatches commands until backpressure applies. */
  read(): void {
    const { dispatcher, scheduler, dirty, spend } = this.server;
    while (this.unread > 0 && this.unanswered < SERVER_LIMITS_DEFAULT.pendingCommandsMax) {
      if (scheduler?.mayStart(this.#flow) === false) return;
      this.unread--;
      const pending: Pending = { command: this.#next(), reply: undefined };
      this.#pending.push(pending);
      spend(cost.command);
      dispatcher.execute(this.#session, pending.command.map(bytesOf), (reply) => {
        pending.reply = reply ?? null;
        dirty.add(this);
      });
      scheduler?.started(this.#flow, true);
    }
  }

  /** Writes the replies that are complete, in order. */
  flush(): void {
    for (this.#first ??= this.#pending.shift(); this.#first?.reply !== undefined;) {
      const pending = this.#first;
      this.#first = this.#pending.shift();
      this.#onReply(this, pending);
    }
    this.server.scheduler?.update(this.#flow, this.unanswered);
    this.read();
  }

  sweep(now: number): void {
    this.server.scheduler?.sweep(this.#flow, now);
  }
}

/** @param hasBackpressure false for a control run, which must fail */
export function runOverload(seed: number, hasBackpressure = true): OverloadResult {
  return new OverloadRun(seed, hasBackpressure).execute();
}

class OverloadRun {
  readonly #schedule = new Schedule();
  readonly #prng: Prng;
  readonly #plan: Plan;
  readonly #workload: string;
  readonly #cluster: Cluster;
  readonly #servers: Server[] = [];
  readonly #connections: Connection[] = [];
  /** The replies to INCR and LPUSH, which count the updates of a key. */
  readonly #counts: Set<string> = new Set();
  readonly #findings: Set<string> = new Set();
  #sent = 0;
  #answered = 0;

  constructor(seed: number, hasBackpressure: boolean) {
    const prng = new Prng(seed ^ 0x0e71);
    const { r, w, strict } = policyFor(prng.pick(['PA/EC', 'PC/EC'] as const), 3);
    const bias = { nodes: [3, 3, 5], n: 3, r, w, strict, faultFree: true, durability: 'interval' } as const;
    const { requestTimeoutMs, requestsMax, repairIntervalMs, horizonIntervalMs } = NODE_LIMITS_DEFAULT;
    const drawn = drawPlan(seed, bias);
    const maintenance = { ...drawn.maintenance, repairIntervalMs, horizonIntervalMs, hintBytesMax: 2 ** 26 };
    this.#plan = { ...drawn, requestTimeoutMs, requestsMax, maintenance };
    this.#prng = prng;
    this.#workload = prng.pick(Object.keys(workloads));
    const config = {
      seed,
      ids: simMembers(drawn.nodes).map(({ id }) => id),
      clocks: drawn.clocks,
      network: { delayMinUs: 100, delayMeanUs: 200, tailShare: 0, delayTailUs: 0, queueFramesMax: 10_000 },
      disk: { ...drawn.disk, delayMeanUs: 200, logBytes: 4 * 1024 * 1024 },
      optionsOf: (index: number) => simOptions(this.#plan, index),
      tickUs: 5000,
      iterationUs: 100,
    };
    this.#cluster = new Cluster(this.#schedule, new Trace(), config, this.#factoryOf(hasBackpressure));
  }

  /** Returns a factory of nodes whose frames take time, and whose iterations end with their server's. */
  #factoryOf(hasBackpressure: boolean): NodeFactory {
    return (options, ports) => {
      const node = new Node(options, ports);
      const machine = this.#cluster.machines.find(({ id }) => id === options.id)!;
      const now = (): number => ports.clock.monotonic();
      const server: Server = {
        machine,
        dispatcher: new Dispatcher(node, SERVER_CONTEXT, SCRIPTS),
        scheduler: hasBackpressure ? new ClientScheduler(now, () => ports.eventLoop.wake()) : undefined,
        dirty: new Set(),
        spend: (microseconds) => {
          machine.busyUntil = Math.max(this.#schedule.now, machine.busyUntil) + Math.round(microseconds);
          machine.busyUs += microseconds;
          ports.eventLoop.wake();
        },
      };
      this.#servers.push(server);
      const [frame, endIteration] = [node.frame.bind(node), node.endIteration.bind(node)];
      node.frame = (peer, bytes) => {
        server.spend(cost.frame + cost.frameByte * bytes.length);
        frame(peer, bytes);
      };
      node.endIteration = () => {
        endIteration();
        const dirty = [...server.dirty];
        server.dirty.clear();
        for (const connection of dirty) connection.flush();
        server.scheduler?.endIteration();
      };
      return node;
    };
  }

  execute(): OverloadResult {
    for (const { index } of this.#cluster.machines) this.#cluster.start(index);
    this.#advance(1500);
    this.#sweep();
    const capacity = this.#measureCapacity();
    const isKilling = this.#prng.chance(0.5);
    const flood = this.#connect(60);
    const answered = this.#answered;
    let isFlooding = true;
    const offer = (): void => {
      if (!isFlooding) return;
      for (const connection of flood)
        this.#send(connection, Math.ceil((10 * capacity * 0.02) / flood.length));
      this.#schedule.after(20_000, offer);
    };
    offer();
    const during = this.#probe(floodMs);
    const share = (this.#answered - answered) / (floodMs / 1000) / capacity;
    if (isKilling) {
      this.#cluster.crash(this.#plan.nodes - 1);
      this.#probe(2000);
    }
    isFlooding = false;
    for (const connection of flood) connection.unread = 0;
    this.#advance(2000);
    const afterMs = this.#probe(500).at(-1)!;
    const duringMs = during[Math.floor(during.length * 0.99)]!;
    const isStuck = this.#connections.some(({ server, unanswered }) => server.machine.up && unanswered > 0);
    const { nodes, strict } = this.#plan;
    return {
      description: `${nodes} nodes, ${strict ? 'strict ' : ''}${this.#workload}${isKilling ? ', a kill' : ''}: capacity ${capacity}/s, goodput ${share.toFixed(2)} of it, the quiet client's p99 ${duringMs} ms`,
      findings: [
        ...this.#cluster.faults,
        ...this.#findings,
        ...(share >= goodputShareMin ? [] : [`the goodput was ${share.toFixed(2)} of the capacity`]),
        ...(duringMs <= quietMsMax.during ? [] : [`the quiet client's p99 was ${duringMs} ms`]),
        ...(afterMs <= quietMsMax.after ? [] : [`after the flood, the quiet client waited ${afterMs} ms`]),
        ...(isStuck ? ['commands were never answered'] : []),
      ],
    };
  }

  /** Returns the commands per second of twelve connections with sixteen commands in flight each. */
  #measureCapacity(): number {
    let isRunning = true;
    const steady = this.#connect(12, (connection) => {
      if (isRunning) connection.unread++;
    });
    for (const connection of steady) this.#send(connection, 16);
    this.#advance(500);
    const answered = this.#answered;
    this.#advance(1000);
    isRunning = false;
    return this.#answered - answered;
  }

  #connect(count: number, onReply?: (connection: Connection) => void): Connection[] {
    const next = (): CommandLine =>
      workloads[this.#workload]!(`k${this.#prng.below(keyCount)}`, this.#sent++);
    const replied = (connection: Connection, pending: Pending): void => {
      if (this.#check(pending)) this.#answered++;
      onReply?.(connection);
    };
    const added = Array.from(
      { length: count },
      (_, at) => new Connection(this.#servers[at % this.#servers.length]!, next, replied),
    );
    this.#connections.push(...added);
    return added;
  }

  /** Returns true if the command succeeded. */
  #check({ command: [name, key], reply }: Pending): boolean {
    if (reply instanceof ErrorReply) {
      this.#findings.add(`${name} answered ${reply.code}`);
      return false;
    }
    if (name !== 'INCR' && name !== 'LPUSH') return true;
    const count = `${key} ${String(reply)}`;
    if (this.#counts.has(count)) this.#findings.add(`an update of ${key} was lost`);
    this.#counts.add(count);
    return true;
  }

  #send(connection: Connection, count: number): void {
    connection.unread += count;
    this.#cluster.input(connection.server.machine, () => connection.read());
  }

  /** Has a client of the first node send an INCR 20 ms after each reply. Returns the sorted latencies in milliseconds. */
  #probe(forMs: number): number[] {
    const latencies: number[] = [];
    let isAnswered = false;
    const quiet = new Connection(
      this.#servers[0]!,
      () => ['INCR', `quiet${latencies.length % 100}`],
      (_, pending) => {
        this.#check(pending);
        isAnswered = true;
      },
    );
    this.#connections.push(quiet);
    for (const end = this.#schedule.now + forMs * 1000; this.#schedule.now < end; this.#advance(20)) {
      isAnswered = false;
      this.#send(quiet, 1);
      let waitedMs = 0;
      for (; !isAnswered && waitedMs < floodMs; waitedMs++) this.#advance(1);
      latencies.push(waitedMs);
    }
    return latencies.sort((a, b) => a - b);
  }

  #sweep(): void {
    for (const { machine, scheduler } of this.#servers) {
      this.#cluster.input(machine, (node) => {
        scheduler?.limit.sweep(node.roundTripMs);
        for (const each of this.#connections)
          if (each.server.machine === machine) each.sweep(node.monotonic());
      });
    }
    this.#schedule.after(1_000_000, () => this.#sweep());
  }

  #advance(ms: number): void {
    this.#schedule.runUntil(this.#schedule.now + ms * 1000);
  }
}
