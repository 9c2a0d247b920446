/**
 * The supervisor of a machine with several processes: starts them, restarts one that has crashed or hangs (`watchdog.ts`),
 * and stops them together.
 *
 * It takes no part in the cluster, and stores nothing. A further process joins by itself, and a surplus one requests its
 * own decommissioning, so a machine that restarts during either just continues. When a process exits:
 *
 * | The process                                  | The supervisor                                                    |
 * |----------------------------------------------|-------------------------------------------------------------------|
 * | is the first, and no longer a member         | stops the machine, with its exit code                             |
 * | is a further one, and no longer a member     | deletes its directory, or renames it if its data may still matter |
 * | cannot start, and a restart would not help   | stops the machine, with its exit code                             |
 * | otherwise                                    | restarts it, with backoff                                         |
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, renameSync, rmSync } from 'node:fs';
import { namesIn } from '../../adapters/storage/private-files.ts';
import type { Log } from '../../ports/log.ts';
import { machineOf } from '../../ring/machines.ts';
import { processOf } from '../../topology/processes.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { readIdentity, readMembersFile } from '../process/identity-file.ts';
import {
  CLI_SCRIPT,
  type Confirmations,
  describeExit,
  MORE_PROCESSES_REASON,
  type MoreProcesses,
  type NodeReport,
  terminate,
} from '../process/node-child.ts';
import { PortReservation } from '../process/port-reservation.ts';
import { oldStoresOf } from '../process/rejoining.ts';
import { portError } from '../process/start-error.ts';
import { type Call, replyTo, type ToProcess, type ToSupervisor } from './messages.ts';
import { isSurplus, processConfigOf, processOfDirectory } from './process-config.ts';
import { SharedPort } from './shared-port.ts';
import { isWorking, WATCHDOG_TICK_MS, Watchdog } from './watchdog.ts';

/** The pause before a restart doubles between these bounds, until a process runs for the longer. Milliseconds. */
const restartMsMin = 250;
const restartMsMax = 30_000;

/** Returns the numbers of the processes to run: the configured ones, and any other that may still be a member. */
export function processesToRun({ nodeId, dataDir, processes }: NodeConfig): number[] {
  const configured = Array.from({ length: processes }, (_, at) => at + 1);
  const members = readMembersFile({ dataDir })?.members.filter(({ id }) => machineOf(id) === nodeId) ?? [];
  const stored = namesIn(dataDir).flatMap((name) => processOfDirectory(name) ?? []);
  return [...new Set([...configured, ...members.map(({ id }) => processOf(id)), ...stored])];
}

/** A member of the machine, and its current process. */
interface Member {
  readonly config: NodeConfig;
  child: ChildProcess | undefined;
  /** Watches `child`. */
  watchdog: Watchdog | undefined;
  /** What the current or last process has reported. */
  report: NodeReport;
  /** True once any of its processes has been ready. */
  wasReady: boolean;
  restartMs: number;
}

export class MachineSupervisor {
  readonly #config: NodeConfig;
  readonly #confirmed: Confirmations;
  readonly #log: Log;
  readonly #first: Member;
  readonly #members: readonly Member[];
  readonly #port: SharedPort;
  /** Resolves when the first process has locked the data directory and obtained the certificate that the others use. */
  readonly #secured: PromiseWithResolvers<void> = Promise.withResolvers();
  /** Resolves when the first process has started, which shows that the machine is a member. */
  readonly #firstReady: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #ended: PromiseWithResolvers<number> = Promise.withResolvers();
  /** Set once the machine is stopping. */
  #exitCode: number | undefined = undefined;
  /** Set if it stops only to start again. */
  #more: MoreProcesses | undefined = undefined;

  /** @param processes see `processesToRun` */
  constructor(config: NodeConfig, processes: readonly number[], confirmed: Confirmations, log: Log) {
    const memberOf = (process: number): Member => ({
      config: processConfigOf(config, process),
      child: undefined,
      watchdog: undefined,
      report: {},
      wasReady: false,
      restartMs: restartMsMin,
    });
    this.#config = config;
    this.#confirmed = confirmed;
    this.#log = log;
    this.#first = memberOf(1);
    this.#members = [this.#first, ...processes.filter((process) => process > 1).map(memberOf)];
    this.#port = new SharedPort(config, log, (error) =>
      this.#stop(portError(error, config, 'respPort').message, EXIT.failed),
    );
  }

  /**
   * Runs the machine until it stops. Returns its exit code, unless it must start again with more processes.
   * @throws StartError if a port is in use
   */
  async run(): Promise<number | MoreProcesses> {
    // A member that cannot start blocks every membership change, so nothing joins unless all ports are free.
    for (const config of [this.#config, ...this.#members.map((member) => member.config)]) {
      const reservation = new PortReservation(config);
      await reservation.reserve().finally(() => reservation.releaseAll());
    }
    const stops = ['SIGTERM', 'SIGINT', 'SIGHUP', 'disconnect'].map((event) => {
      const stop = (): void => {
        this.#more = undefined;
        this.#stop(event === 'disconnect' ? 'the parent process exited' : event, 0);
      };
      process.on(event, stop);
      return { event, stop };
    });
    const timer = setInterval(() => this.#watch(), WATCHDOG_TICK_MS);
    for (const member of this.#members) this.#start(member);
    const members = this.#members.map(({ config }) => config.nodeId).join(',');
    this.#log.write('info', 'machine-starting', { members, pid: process.pid });
    const exitCode = await this.#ended.promise;
    clearInterval(timer);
    if (this.#more === undefined) return exitCode;
    for (const { event, stop } of stops) process.off(event, stop);
    return this.#more;
  }

  #start(member: Member): void {
    if (this.#exitCode !== undefined) return;
    const { config } = member;
    const child = spawn(process.execPath, [...process.execArgv, CLI_SCRIPT, 'process', config.nodeId], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      serialization: 'advanced',
    });
    member.child = child;
    member.report = {};
    const watched = {
      probe: () => send(child, { probe: { hung: this.#hung() } }),
      isStarting: () => member.report.ready !== true,
      isWorking: () => isWorking(child.pid),
    };
    member.watchdog = new Watchdog(watched, config.limits.silenceMaxMs);
    const startedAt = performance.now();
    // Unlike `exit`, this follows the last message, and also comes if the process could not be created.
    child.once('close', (code, signal) => {
      member.child = undefined;
      member.watchdog = undefined;
      this.#port.onExit(child);
      if (performance.now() - startedAt > restartMsMax) member.restartMs = restartMsMin;
      this.#onExit(member, code, signal);
    });
    child.on('error', ({ message }) => this.#log.write('error', 'process-failed', { reason: message }));
    child.on('message', (message: ToSupervisor) => this.#onMessage(member, child, message));
    const confirmed = {
      acceptStorageLoss: this.#confirmed.acceptStorageLoss && !member.wasReady,
      newCluster: this.#confirmed.newCluster && member === this.#first && !member.wasReady,
    };
    const start = { config, confirmed };
    if (member === this.#first) send(child, { start });
    else void this.#secured.promise.then(() => send(child, { start }));
  }

  #onMessage(member: Member, child: ChildProcess, message: ToSupervisor): void {
    const { secured, probed, processes, call, ready, departed } = message;
    this.#port.onMessage(child, message);
    if (probed) {
      member.watchdog?.onAnswer();
      this.#port.setResponsive(child, true);
    }
    if (processes !== undefined) this.#onProcesses(processes);
    if (call !== undefined) this.#forward(call, child);
    if (secured) this.#secured.resolve();
    if (ready) member.report = { ...member.report, ready };
    if (departed !== undefined) member.report = { ...member.report, departed };
    member.wasReady ||= ready === true;
    if (this.#first.wasReady) this.#firstReady.resolve();
    if (ready && this.#members.every((each) => each.report.ready || isSurplus(each.config)))
      this.#log.write('info', 'machine-ready', { processes: this.#config.processes });
  }

  #watch(): void {
    // `terminate` has its own time limit.
    if (this.#exitCode !== undefined) return;
    for (const { config, child, watchdog } of this.#members) {
      if (child === undefined || watchdog === undefined) continue;
      const before = watchdog.state;
      watchdog.tick();
      if (watchdog.state === before) continue;
      const id = config.nodeId;
      this.#port.setResponsive(child, false);
      if (watchdog.state === 'hung') {
        const meaning =
          'it does not respond, and gets no connections; unless it recovers, it will be restarted';
        this.#log.write('alarm', 'process-hung', { id, pid: child.pid, meaning });
      } else if (watchdog.state === 'overdue') {
        const meaning = 'it still hangs, and is restarted; for its data, that is the same as a crash';
        this.#log.write('alarm', 'process-killed', { id, pid: child.pid, meaning });
        child.kill('SIGKILL');
      }
    }
  }

  /** A process that was killed counts until it has exited, which a stuck disk can prevent. */
  #hung(): string[] {
    return this.#members
      .filter(({ watchdog }) => watchdog?.state === 'hung' || watchdog?.state === 'overdue')
      .map(({ config }) => config.nodeId);
  }

  #onProcesses(processes: readonly number[]): void {
    const running = this.#members.map(({ config }) => processOf(config.nodeId));
    if (this.#exitCode !== undefined || processes.every((process) => running.includes(process))) return;
    this.#more = { processes };
    this.#stop(MORE_PROCESSES_REASON, 0);
  }

  #forward(call: Call, sender: ChildProcess): void {
    const receiver = this.#members.find(({ config }) => config.nodeId === call.to)?.child;
    if (receiver !== undefined) send(receiver, { call });
    else if (call.question !== undefined) send(sender, { call: replyTo(call, undefined) });
  }

  #onExit(member: Member, code: number | null, signal: string | null): void {
    const how = `${member.config.nodeId} ${describeExit(code, signal)}`;
    const hasDeparted = member.report.departed !== undefined || code === EXIT.notMember;
    const isFirst = member === this.#first;
    // A further process that cannot join yet must not stop a machine that serves.
    const cannotStart =
      code === EXIT.config ||
      code === EXIT.storageLost ||
      (code === EXIT.failed && isFirst && !member.wasReady);
    if (hasDeparted && !isFirst) void this.#firstReady.promise.then(() => this.#onDeparted(member));
    else if (this.#exitCode !== undefined) {
      // A process that is still starting has no signal handlers yet, and nothing to save.
      if (member.report.ready) this.#exitCode ||= code ?? EXIT.failed;
    } else if (hasDeparted || cannotStart) this.#stop(how, code ?? EXIT.failed);
    else {
      this.#log.write('alarm', 'process-exited', { reason: how, restartInMs: member.restartMs });
      this.#restart(member);
    }
    this.#endIfStopped();
  }

  #restart(member: Member): void {
    setTimeout(() => this.#start(member), member.restartMs);
    member.restartMs = Math.min(2 * member.restartMs, restartMsMax);
  }

  /** Handles a further process that is no longer a member. If the whole machine has departed, its data stays as it is. */
  #onDeparted(member: Member): void {
    if (this.#first.report.departed !== undefined) return;
    const { config, report } = member;
    const { nodeId: id, dataDir } = config;
    // A process that never joined has no identity. Nor has one that is rejoining, but it has its old database.
    if (
      report.departed === 'left' ||
      (readIdentity(config) === undefined && oldStoresOf(config).length === 0)
    )
      rmSync(dataDir, { recursive: true, force: true });
    else if (existsSync(dataDir)) {
      const keptIn = `${dataDir}-removed-${Date.now()}`;
      renameSync(dataDir, keptIn);
      this.#log.write('warn', 'process-removed', { id, keptIn, meaning: 'this data is no longer used' });
    }
    // An operator who has just removed it, or cancelled its join, does not want another membership change.
    if (!isSurplus(config) && report.departed !== 'removed') this.#restart(member);
    else this.#log.write('info', 'process-ended', { id });
  }

  #stop(reason: string, exitCode: number): void {
    if (this.#exitCode !== undefined) return;
    this.#exitCode = exitCode;
    this.#log.write(exitCode === 0 ? 'info' : 'error', 'machine-stopping', { reason });
    for (const member of this.#members) {
      const { child, config } = member;
      if (child === undefined) continue;
      const isRunning = (): boolean => member.child === child;
      terminate(config.nodeId, (signal) => child.kill(signal), isRunning, config.limits.drainGraceMs);
    }
    this.#endIfStopped();
  }

  #endIfStopped(): void {
    const isRunning = this.#members.some(({ child }) => child !== undefined);
    if (this.#exitCode !== undefined && !isRunning) this.#ended.resolve(this.#exitCode);
  }
}

/** A message to a process that has just exited is dropped. */
function send(child: ChildProcess, message: ToProcess): void {
  if (child.connected) child.send(message, () => {});
}
