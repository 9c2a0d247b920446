/** `dure start`: loads the configuration, and runs its node in this process, or supervises several processes. */

import { SystemClock } from '../../adapters/clock.ts';
import { DeduplicatingLog } from '../../adapters/deduplicating-log.ts';
import { PinoLog } from '../../adapters/pino-log.ts';
import { fail } from '../cli/output.ts';
import { formatProblems, loadConfig, type NodeConfig } from '../config/config.ts';
import type { ConfigProblem, Sources } from '../config/sources.ts';
import { EXIT } from '../exit-codes.ts';
import { MachineSupervisor, processesToRun } from '../machine/supervisor.ts';
import { SupervisorLink } from '../machine/supervisor-link.ts';
import type { Confirmations, MoreProcesses } from './node-child.ts';
import { StartError } from './start-error.ts';

export interface StartOptions {
  readonly sources: Sources;
  /** Problems already found on the command line. */
  readonly problems: readonly ConfigProblem[];
  readonly confirmed: Confirmations;
}

/** Sets `process.exitCode` if the start fails. Otherwise the process exits when the node stops. */
export async function runStart(options: StartOptions): Promise<void> {
  let more = await runMachine(options, []);
  while (more !== undefined) more = await runMachine(options, more.processes);
}

/** @param listed processes to run besides those of `processesToRun` */
async function runMachine(
  { sources, confirmed, ...options }: StartOptions,
  listed: readonly number[],
): Promise<MoreProcesses | undefined> {
  const processesOf = (config: NodeConfig): number[] => [...new Set([...processesToRun(config), ...listed])];
  const loaded = loadConfig(sources, (config) => processesOf(config).length);
  const problems = [...options.problems, ...loaded.problems];
  const { config } = loaded;
  if (config === undefined || problems.length > 0) {
    process.exitCode = fail(formatProblems(problems), EXIT.config);
    process.disconnect?.();
    return undefined;
  }
  const log = await openLog(config);
  for (const warning of loaded.warnings) log.write('warn', 'config-warning', { warning });
  const processes = processesOf(config);
  return reportingFailure(log, async () => {
    if (processes.length > 1) {
      const end = await new MachineSupervisor(config, processes, confirmed, log).run();
      log.flush();
      return typeof end === 'number' ? process.exit(end) : end;
    }
    // Imported only here, since a supervisor does not need it.
    const { runNode } = await import('./run-node.ts');
    return runNode(config, { log, ...confirmed });
  });
}

/** `dure process`: one of several processes, started by their supervisor. */
export async function runProcess(): Promise<void> {
  if (process.send === undefined) {
    process.stderr.write('dure: this command is internal; use "dure start --processes"\n');
    process.exit(EXIT.config);
  }
  const supervisor = new SupervisorLink();
  const { runNode } = await import('./run-node.ts');
  const { config, confirmed } = await supervisor.started;
  const log = await openLog(config, true);
  await reportingFailure(log, () => runNode(config, { log, ...confirmed, supervisor }));
}

async function reportingFailure<T>(log: DeduplicatingLog, start: () => Promise<T>): Promise<T | undefined> {
  try {
    return await start();
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    log.write('error', 'start-failed', { reason: error.message.split('\n')[0] });
    process.stderr.write(`dure: ${error.message}\n`);
    process.exitCode = error.exitCode;
    process.disconnect?.();
    return undefined;
  }
}

async function openLog(config: NodeConfig, isShared = false): Promise<DeduplicatingLog> {
  const { level, format } = config.log;
  const colors = process.env.FORCE_COLOR;
  const log = await PinoLog.open({
    level,
    format,
    nodeId: config.nodeId,
    isShared,
    ...(colors === undefined ? {} : { colors: colors !== '0' }),
  });
  return new DeduplicatingLog(log, new SystemClock());
}
