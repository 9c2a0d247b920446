/** Where a server runs. Benchmarks that inject faults give each server an address and a disk of its own. */

import { loopback, type Started, start } from './processes.ts';

export interface Machine {
  readonly host: string;
  /** The command that runs a program in the machine's network, and is replaced by it. */
  readonly launcher: readonly string[];
  /** The folder for the server's data, if that is not beside its configuration and output. */
  readonly dataDirectory?: string;
}

export const THIS_MACHINE: Machine = { host: loopback, launcher: [] };

export function startOn(machine: Machine, name: string, argv: readonly string[], logFile: string): Started {
  const [command, ...args] = [...machine.launcher, ...argv];
  return start(name, command!, args, logFile);
}
