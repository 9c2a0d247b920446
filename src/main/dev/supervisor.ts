/**
 * The processes of `dure dev`: one a node, started, watched and ended.
 *
 * Starts each, passes on what each says, tells when one is gone and how to bring it back, and lets those go that have left
 * the cluster. None is started again unless that is asked for (`dure dev restart`), but for a newcomer that falls over
 * before it is taken in: it has no data to look at yet.
 *
 * A node may also be started by the command line that this tells. That process is no child of this one, but it is the node
 * whose data it has locked: so it counts as one of the crew, and ends with it.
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

/** What a node says to `dure dev`. */
interface NodeMessage {
  readonly ready?: true;
  readonly departed?: 'left' | 'removed';
  readonly treat?: Treatment;
}

/** What is done to the links of a node: in each direction so many milliseconds. */
const linkFaults = {
  cut: { isCut: true, delayMs: 0 },
  slow: { isCut: false, delayMs: 100 },
  mend: { isCut: false, delayMs: 0 },
} as const;
const killAfterMs = 10_000;
/** A newcomer that ended is started again so often, each time after a pause, milliseconds. */
const startsMax = 5;
const startAgainMs = 1000;
/** How often it is looked for requests, and for nodes that others started, milliseconds. */
const lookMs = 250;
/** Beside this file: a source here, JavaScript in the package. */
const script = fileURLToPath(import.meta.url).replace(/dev[\\/]supervisor(\.[jt]s)$/, 'cli$1');

export interface CrewOptions {
  readonly dataDir: string;
  /** RESP port of node `n1`. */
  readonly port: number;
  /** Settings of every node. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** For the processes, without what would make all nodes the same one. */
  readonly environment: NodeJS.ProcessEnv;
  /** Lines are for people: each says which node it is from. */
  readonly isPretty: boolean;
}

export class Crew {
  readonly #options: CrewOptions;
  /** In the order in which they came. */
  readonly #hands: OwnHand[] = [];
  readonly #terminal: boolean = process.stdout.isTTY === true;
  #isStopping = false;
  readonly #emptied: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #looking: NodeJS.Timeout;

  constructor(options: CrewOptions) {
    this.#options = options;
    this.#looking = setInterval(() => this.#look(), lookMs);
  }

  /** Everybody who was started, but those who have left the cluster. */
  get hands(): readonly Hand[] {
    return this.#members;
  }

  get #members(): readonly OwnHand[] {
    return this.#hands.filter(({ departed }) => departed === undefined);
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** Settles when no process is left. */
  get emptied(): Promise<void> {
    return this.#emptied.promise;
  }

  /** Starts the nodes that belong to the cluster. */
  start(seats: readonly Seat[]): void {
    for (const seat of seats) this.#start(seat, seats, false);
    this.#writeFile();
  }

  /** Starts one more, which joins. @throws Error when there is no name left */
  hire(): Hand {
    const { dataDir, port } = this.#options;
    const seats = this.#hands.map(({ seat }) => seat);
    const seat = nextSeat(dataDir, seats, port);
    if (seat === undefined) throw new Error('no node ID is left for another node');
    const hand = this.#start(seat, [...this.hands.map((each) => each.seat), seat], true);
    this.#writeFile();
    return hand;
  }

  /** A newcomer is a member like the others: should it end, that is told, and it is not started again. */
  settledIn({ seat }: Hand): void {
    const hand = this.#hands.find((each) => each.seat === seat);
    if (hand !== undefined) hand.isNew = false;
  }

  /** Ends all processes: asks them to, and kills those that do not within ten seconds. */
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

  /** Starts a process for a node that has none. */
  #run(hand: OwnHand): void {
    const child = this.#spawn(hand);
    hand.begins(child.pid ?? 0, child);
    child.on('message', (message: NodeMessage) => {
      if (message.treat !== undefined) this.#treat(message.treat);
      if (message.departed !== undefined) hand.departed = message.departed;
      if (message.ready !== true) return;
      hand.serves();
      answerRequest(this.#options.dataDir, hand.node.id);
      // Its page offers from now on what `#treat` does.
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

  /** Asks a process to end, and kills it when it does not. */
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

  /** The process of a node has ended. @param how in words @param hasFailed not because it was told to */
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

  /** Does to a node what somebody asked for on the page, so as to see what the others make of it. */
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

  /** Starts one more because somebody asked for it: it joins by itself. */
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

  /** Does what was asked for, and sees what others did. */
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
      // Nobody tells the exit code of a process that somebody else started.
      const ids = this.#members.map(({ node }) => node.id);
      if (departedFrom(dataDir, ids).has(id)) hand.departed = 'removed';
      this.#gone(hand, 'has exited', false);
    }
  }

  /** Ends the process of a node, if it has one, and starts it. */
  #restart(hand: OwnHand): void {
    if (hand.isGone) {
      this.#run(hand);
      this.#writeFile();
      return;
    }
    hand.isAwaited = true;
    this.#end(hand);
  }

  /** Takes in nodes that ended here and were started by somebody else. */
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

  /** Passes on what a node writes, line by line, so that lines of two nodes never mix. */
  #pass(id: string, child: ChildProcess): void {
    const prefix = this.#options.isPretty ? `${id} | ` : '';
    for (const [from, to] of [
      [child.stdout!, process.stdout],
      [child.stderr!, process.stderr],
    ] as const) {
      createInterface({ input: from }).on('line', (line) => to.write(`${prefix}${line}\n`));
    }
  }

  /** Tells that a process ended: how to bring it back; or, when it has left the cluster, that it is done. */
  #tellLoss({ node, pid, isReady, departed }: OwnHand, how: string): void {
    const others = this.hands.filter(({ isGone }) => !isGone).length;
    const { dataDir } = this.#options;
    if (departed !== undefined) {
      const hasLeft = departed === 'left';
      // What it held was given away before it left; of one that was removed, that cannot be said.
      if (hasLeft) rmSync(join(dataDir, node.id), { recursive: true, force: true, maxRetries: 3 });
      this.#writeFile();
      const words = hasLeft
        ? `${node.id} has left: its data directory was deleted.`
        : removedWords(dataDir, node.id);
      process.stdout.write(`${words}\n`);
      return;
    }
    // Where no node is left, this process ends too.
    const restart = others === 0 ? [] : ['or', `  ${restartCommand(dataDir, node.id)}`];
    const words = [
      `dure: ${node.id} (process ${pid}) ${how}${isReady ? '' : ' before it was ready'}. ${others} of ` +
        `${this.hands.length} nodes are still running. To start it again:`,
      `  ${commandOf(node.argv)}`,
      ...restart,
    ];
    process.stderr.write(`${words.join('\n')}\n`);
  }

  /** It is made anew from the folders of the nodes where it is missing, so a full disk ends nobody. */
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

/** Signals a process that holds the data of a node, if it still does. */
export function signalOwner(directory: string, pid: number, signal: NodeJS.Signals): void {
  if (lockOwner(directory) !== pid) return;
  try {
    process.kill(pid, signal);
  } catch {
    // It has just ended, or belongs to somebody else: whoever needs its data or its ports says so.
  }
}
