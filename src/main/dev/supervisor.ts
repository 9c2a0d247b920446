/**
 * The supervisor of `dure dev`: starts, monitors and stops one child process per node.
 *
 * It forwards the children's output, reports an exit together with the command to restart the node, and drops
 * nodes that have left the cluster. A node is restarted only on request (`dure dev restart`). The exception
 * is a joining node that crashes, which has no data to inspect yet.
 *
 * A node may also be restarted manually with the printed command line. That process is not a child, but it is
 * identified by the lock on the node's data directory, adopted, and stopped with the others.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { EXIT } from '../common/exit-codes.ts';
import { lockOwner } from '../process/directory-lock.ts';
import { type Hand, OwnHand } from './child-process.ts';
import { commandOf, restartCommand } from './command-hints.ts';
import type { Treatment } from './fault-injection.ts';
import { dataOf, departedFrom, writeClusterFile } from './files.ts';
import { answerRequest, takeRequest } from './restart.ts';
import { nextSeat, nodeOf, type Seat, writeSeat } from './running-nodes.ts';

export type { Hand } from './child-process.ts';

/** An IPC message from a node to `dure dev`. */
interface NodeMessage {
  readonly ready?: true;
  readonly departed?: 'left' | 'removed';
  readonly treat?: Treatment;
}

/** The link faults that can be injected. The delay applies in each direction. */
const linkFaults = {
  cut: { isCut: true, delayMs: 0 },
  slow: { isCut: false, delayMs: 100 },
  mend: { isCut: false, delayMs: 0 },
} as const;
const killAfterMs = 10_000;
/** How many times a crashing joining node is started, and the pause between attempts in milliseconds. */
const startsMax = 5;
const startAgainMs = 1000;
/** Interval between checks for restart requests and externally started nodes, in milliseconds. */
const lookMs = 250;
/** The CLI entry point: TypeScript in a checkout, JavaScript in the package. */
const script = fileURLToPath(import.meta.url).replace(/dev[\\/]supervisor(\.[jt]s)$/, 'cli$1');

export interface CrewOptions {
  readonly dataDir: string;
  /** Redis port of node `n1`. */
  readonly port: number;
  /** Settings common to all nodes. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** The children's environment, without the variables that must differ between nodes. */
  readonly environment: NodeJS.ProcessEnv;
  /** Use human-readable logs, and prefix each line with its node ID. */
  readonly isPretty: boolean;
}

export class Crew {
  readonly #options: CrewOptions;
  /** In start order. */
  readonly #hands: OwnHand[] = [];
  readonly #terminal: boolean = process.stdout.isTTY === true;
  #isStopping = false;
  readonly #emptied: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #looking: NodeJS.Timeout;

  constructor(options: CrewOptions) {
    this.#options = options;
    this.#looking = setInterval(() => this.#look(), lookMs);
  }

  /** All nodes that were started and have not left the cluster. */
  get hands(): readonly Hand[] {
    return this.#members;
  }

  get #members(): readonly OwnHand[] {
    return this.#hands.filter(({ departed }) => departed === undefined);
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** Resolves when all processes have exited. */
  get emptied(): Promise<void> {
    return this.#emptied.promise;
  }

  /** Starts the cluster's existing nodes. */
  start(seats: readonly Seat[]): void {
    for (const seat of seats) this.#start(seat, seats, false);
    this.#writeFile();
  }

  /** Starts a new node, which joins by itself. @throws Error if no node ID is left */
  hire(): Hand {
    const { dataDir, port } = this.#options;
    const seats = this.#hands.map(({ seat }) => seat);
    const seat = nextSeat(dataDir, seats, port);
    if (seat === undefined) throw new Error('no node ID is left for another node');
    const hand = this.#start(seat, [...this.hands.map((each) => each.seat), seat], true);
    this.#writeFile();
    return hand;
  }

  /** Marks a node as joined. From now on its exit is reported, and it is not restarted automatically. */
  settledIn({ seat }: Hand): void {
    const hand = this.#hands.find((each) => each.seat === seat);
    if (hand !== undefined) hand.isNew = false;
  }

  /** Stops all processes with SIGTERM, and kills those that have not exited after ten seconds. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    for (const hand of this.#hands) if (!hand.isGone) this.#end(hand);
    await Promise.all(this.#hands.map(({ ended }) => ended));
    clearInterval(this.#looking);
  }

  #start(seat: Seat, seats: readonly Seat[], isNew: boolean): Hand {
    const { dataDir, settings } = this.#options;
    const file = writeSeat(dataDir, seat, seats, settings);
    answerRequest(dataDir, seat.member.id);
    const argv = [process.execPath, script, 'start', '--config', file];
    const hand = new OwnHand(seat, nodeOf(seat, file, argv), isNew);
    this.#hands.push(hand);
    this.#run(hand);
    return hand;
  }

  /** Starts a process for a node that is not running. */
  #run(hand: OwnHand): void {
    const child = this.#spawn(hand);
    hand.begins(child.pid ?? 0, child);
    child.on('message', (message: NodeMessage) => {
      if (message.treat !== undefined) this.#treat(message.treat);
      if (message.departed !== undefined) hand.departed = message.departed;
      if (message.ready !== true) return;
      hand.serves();
      answerRequest(this.#options.dataDir, hand.node.id);
      // Enable fault injection on the node's status page.
      child.send({ mayBreak: true }, () => {});
    });
    const gone = (code: number | null, signal: string | null): void => {
      if (code === EXIT.notMember) hand.departed ??= 'removed';
      this.#gone(hand, endWords(code, signal), code !== 0);
    };
    child.once('exit', gone);
    child.once('error', () => {
      if (child.pid === undefined) gone(null, null);
    });
  }

  #spawn({ node }: OwnHand): ChildProcess {
    const environment = { ...this.#options.environment };
    if (this.#options.isPretty) environment.DURE_LOG_FORMAT ??= 'pretty';
    if (this.#terminal) environment.FORCE_COLOR ??= '1';
    const child = spawn(node.argv[0]!, node.argv.slice(1), {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: environment,
    });
    this.#pass(node.id, child);
    return child;
  }

  /** Sends SIGTERM, and SIGKILL if the process does not exit in time. */
  #end(hand: OwnHand): void {
    const { pid, node } = hand;
    this.#signal(hand, 'SIGTERM');
    // It may have been frozen.
    this.#signal(hand, 'SIGCONT');
    const timer = setTimeout(() => {
      if (hand.isGone || hand.pid !== pid) return;
      process.stderr.write(`dure: ${node.id} did not stop within ${killAfterMs / 1000} s and is killed\n`);
      this.#signal(hand, 'SIGKILL');
    }, killAfterMs);
    timer.unref();
  }

  #signal({ child, pid, node }: OwnHand, signal: NodeJS.Signals): void {
    if (child !== undefined) child.kill(signal);
    else signalOwner(dataOf(this.#options.dataDir, node.id), pid, signal);
  }

  /**
   * Handles the exit of a node's process.
   *
   * @param how a description of the exit
   * @param hasFailed true unless it exited cleanly
   */
  #gone(hand: OwnHand, how: string, hasFailed: boolean): void {
    if (!this.#isStopping && hand.departed === undefined) {
      if (hand.isAwaited) {
        this.#run(hand);
        this.#writeFile();
        return;
      }
      if (hand.isNew && hasFailed && hand.starts < startsMax) {
        this.#startAgain(hand, how);
        return;
      }
    }
    hand.goes();
    answerRequest(this.#options.dataDir, hand.node.id);
    if (!this.#isStopping) {
      this.#adopt();
      this.#tellLoss(hand, how);
    }
    if (!this.#hands.every(({ isGone }) => isGone)) return;
    clearInterval(this.#looking);
    this.#emptied.resolve();
  }

  /** Executes a fault-injection request from the status page. */
  #treat({ id, treatment }: Treatment): void {
    if (treatment === 'add') {
      if (!this.#isStopping) this.#add();
      return;
    }
    const hand = this.#members.find(({ node }) => node.id === id);
    if (hand === undefined || this.#isStopping) return;
    if (treatment === 'kill') {
      hand.isKilled = true;
      this.#signal(hand, 'SIGKILL');
    } else if (treatment === 'freeze') this.#signal(hand, 'SIGSTOP');
    else if (treatment !== 'revive') hand.child?.send({ links: linkFaults[treatment] }, () => {});
    else if (hand.isGone) this.#restart(hand);
    else if (hand.isKilled) hand.isAwaited = true;
    else this.#signal(hand, 'SIGCONT');
  }

  /** Adds a node on request from the status page. */
  #add(): void {
    try {
      const hand = this.hire();
      process.stdout.write(`${hand.node.id} joins, at port ${hand.node.respPort}.\n`);
      hand.settled.then(() => this.settledIn(hand));
    } catch (error) {
      process.stderr.write(`dure: ${(error as Error).message}\n`);
    }
  }

  #startAgain(hand: OwnHand, how: string): void {
    process.stderr.write(`dure: joining node ${hand.node.id} ${how}: restarting it\n`);
    setTimeout(() => {
      if (this.#isStopping) {
        this.#gone(hand, how, true);
        return;
      }
      this.#run(hand);
      this.#writeFile();
    }, startAgainMs);
  }

  /** Handles restart requests, and detects the start and exit of external processes. */
  #look(): void {
    const { dataDir } = this.#options;
    if (!this.#isStopping) {
      for (const hand of this.#members) if (takeRequest(dataDir, hand.node.id)) this.#restart(hand);
      this.#adopt();
    }
    for (const hand of this.#members) {
      const { id } = hand.node;
      const isOver = !hand.isGone && hand.child === undefined;
      if (!isOver || lockOwner(dataOf(dataDir, id)) === hand.pid) continue;
      // The exit code of an external process is unavailable, so check the members files.
      const ids = this.#members.map(({ node }) => node.id);
      if (departedFrom(dataDir, ids).has(id)) hand.departed = 'removed';
      this.#gone(hand, 'has exited', false);
    }
  }

  /** Stops a node's process if it is running, and starts a new one. */
  #restart(hand: OwnHand): void {
    if (hand.isGone) {
      this.#run(hand);
      this.#writeFile();
      return;
    }
    hand.isAwaited = true;
    this.#end(hand);
  }

  /** Adopts nodes that exited and were then started externally. */
  #adopt(): void {
    for (const hand of this.#members) {
      const { id } = hand.node;
      const pid = hand.isGone ? lockOwner(dataOf(this.#options.dataDir, id)) : undefined;
      if (pid === undefined) continue;
      hand.begins(pid, undefined);
      hand.serves();
      this.#writeFile();
      process.stdout.write(`${id} was restarted, as process ${pid}: it stops with the other nodes.\n`);
    }
  }

  /** Forwards a node's output line by line, so that the output of two nodes never mixes within a line. */
  #pass(id: string, child: ChildProcess): void {
    const prefix = this.#options.isPretty ? `${id} | ` : '';
    for (const [from, to] of [
      [child.stdout!, process.stdout],
      [child.stderr!, process.stderr],
    ] as const) {
      createInterface({ input: from }).on('line', (line) => to.write(`${prefix}${line}\n`));
    }
  }

  /** Reports an exit, with the command to restart the node unless it has left the cluster. */
  #tellLoss({ node, pid, isReady, departed }: OwnHand, how: string): void {
    const others = this.hands.filter(({ isGone }) => !isGone).length;
    const { dataDir } = this.#options;
    if (departed !== undefined) {
      const hasLeft = departed === 'left';
      // A decommissioned node has transferred all its data. A removed one may not have, so its data is kept.
      if (hasLeft) rmSync(join(dataDir, node.id), { recursive: true, force: true, maxRetries: 3 });
      this.#writeFile();
      const words = hasLeft
        ? `${node.id} has left: its data directory was deleted.`
        : removedWords(dataDir, node.id);
      process.stdout.write(`${words}\n`);
      return;
    }
    // If no node is left, `dure dev` exits too, and cannot restart anything.
    const restart = others === 0 ? [] : ['or', `  ${restartCommand(dataDir, node.id)}`];
    const words = [
      `dure: ${node.id} (process ${pid}) ${how}${isReady ? '' : ' before it was ready'}. ${others} of ` +
        `${this.hands.length} nodes are still running. To start it again:`,
      `  ${commandOf(node.argv)}`,
      ...restart,
    ];
    process.stderr.write(`${words.join('\n')}\n`);
  }

  /**
   * Writes `cluster.json`. A failure, such as a full disk, is not fatal, since the file can be reconstructed.
   */
  #writeFile(): void {
    const nodes = this.hands.map(({ node: { id, ...rest }, pid }) => ({ id, pid, ...rest }));
    try {
      writeClusterFile(this.#options.dataDir, { nodes });
    } catch (error) {
      process.stderr.write(`dure: cluster.json was not written: ${(error as Error).message}\n`);
    }
  }
}

function endWords(code: number | null, signal: string | null): string {
  return signal === null ? `exited with code ${code}` : `was killed by ${signal}`;
}

export function removedWords(dataDir: string, id: string): string {
  return `${id} was removed: its data stays in ${join(dataDir, id)}.`;
}

/** Signals process `pid` if it still holds the lock on `directory`. */
export function signalOwner(directory: string, pid: number, signal: NodeJS.Signals): void {
  if (lockOwner(directory) !== pid) return;
  try {
    process.kill(pid, signal);
  } catch {
    // The process has just exited, or belongs to another user. If it still holds the data or ports, that is
    // reported later.
  }
}
