/** The error by which the composition root reports that a node cannot start. */

import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';

/** A startup failure, with a message for the operator and an exit code. */
export class StartError extends Error {
  readonly exitCode: number;

  constructor(exitCode: number, message: string) {
    super(message);
    this.exitCode = exitCode;
  }
}

export type PortName = 'respPort' | 'peerPort' | 'httpPort';

export function listenPortOf(config: NodeConfig, name: PortName): number {
  return name === 'respPort' ? config.respListenPort : config.self[name];
}

/** Converts a failure to bind a port into a `StartError`. */
export function portError(error: NodeJS.ErrnoException, config: NodeConfig, which: PortName): StartError {
  const address = `${config.bind}:${listenPortOf(config, which)}`;
  const explanations: Readonly<Record<string, string>> = {
    EADDRINUSE: 'is in use by another process; stop it, or set another port',
    EACCES: 'may not be used by this user; choose a port above 1023',
    EADDRNOTAVAIL: 'is not an address of this machine; set bind',
    ENOTFOUND: 'is a host name that cannot be resolved; set bind',
  };
  return new StartError(
    EXIT.failed,
    `${which} ${address} ${explanations[error.code ?? ''] ?? `cannot be used: ${error.message}`}.`,
  );
}
