/**
 * Opens the Redis port once the node has the cluster state.
 *
 * Until then the node knows no users, and its default user seems to need no password. A connection keeps its login, so none may
 * be accepted. A refused connection also sends a client to another node.
 */

import type { NodeApi } from '../../node/api/api.ts';
import type { Log } from '../../ports/log.ts';
import type { NodeConfig } from '../config/config.ts';
import { PortReservation } from './port-reservation.ts';
import { portError } from './start-error.ts';

/** Interval between attempts to bind a port that was taken while the node waited, in milliseconds. */
const retryMs = 1000;

export interface RespPortDependencies {
  readonly config: NodeConfig;
  readonly node: Pick<NodeApi, 'cluster' | 'onMetadata'>;
  readonly log: Log;
  /** Binds the port. Rejects with the system's error. */
  readonly listen: () => Promise<unknown>;
  /** Called once the port is bound, unless `cancel` was called before. */
  readonly onOpen: () => void;
}

export class RespPort {
  /** Why the port is not open although the node has the state. */
  problem: string | undefined = undefined;
  readonly #deps: RespPortDependencies;
  #phase: 'idle' | 'waiting' | 'binding' | 'cancelled' = 'idle';
  #retry: NodeJS.Timeout | undefined;
  #binding: Promise<void> | undefined;

  constructor(deps: RespPortDependencies) {
    this.#deps = deps;
  }

  /** Opens the port now or later, without waiting for the state. @throws StartError if it cannot be bound now */
  async open(): Promise<void> {
    const { config, node, log, listen, onOpen } = this.#deps;
    if (node.cluster.hasState) {
      await listen().catch((error: NodeJS.ErrnoException) => {
        throw portError(error, config, 'respPort');
      });
      onOpen();
      return;
    }
    // Only the Redis port is tried.
    const trial = new PortReservation({ ...config, self: { ...config.self, peerPort: 0, httpPort: 0 } });
    await trial.reserve().finally(() => trial.releaseAll());
    if (this.#phase === 'cancelled') return;
    this.#phase = 'waiting';
    log.write('info', 'resp-port-closed', {
      waitsFor: node.cluster.waitsFor.join(' '),
      meaning: "the Redis port opens once this node has the cluster's users and policies",
    });
    node.onMetadata(() => {
      if (this.#phase !== 'waiting' || !node.cluster.hasState) return;
      this.#phase = 'binding';
      this.problem = 'the Redis port is not open yet';
      this.#bind();
    });
  }

  /** Keeps the port from opening later. Resolves when no attempt is in progress. */
  async cancel(): Promise<void> {
    this.#phase = 'cancelled';
    clearTimeout(this.#retry);
    await this.#binding;
  }

  #bind(): void {
    const { config, log, listen, onOpen } = this.#deps;
    this.#binding = listen().then(
      () => {
        if (this.#phase === 'cancelled') return;
        this.problem = undefined;
        log.write('info', 'resp-port-opened');
        onOpen();
      },
      (error: NodeJS.ErrnoException) => {
        if (this.#phase === 'cancelled') return;
        this.problem = portError(error, config, 'respPort').message;
        log.write('error', 'resp-server-error', { error: this.problem });
        this.#retry = setTimeout(() => this.#bind(), retryMs);
      },
    );
  }
}
