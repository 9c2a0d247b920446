/** A node supervised by `dure dev`, and its current or most recent process. */

import type { ChildProcess } from 'node:child_process';
import type { ClusterNode } from './files.ts';
import type { Seat } from './running-nodes.ts';

export interface Hand {
  readonly seat: Seat;
  readonly node: Omit<ClusterNode, 'pid'>;
  readonly pid: number;
  /** True once the node has begun to serve requests. */
  readonly isReady: boolean;
  readonly isGone: boolean;
  /** Set once the node is no longer a member. */
  readonly departed: 'left' | 'removed' | undefined;
  /** Resolves when the node is ready, or has exited before that. */
  readonly settled: Promise<void>;
  readonly ended: Promise<void>;
}

export class OwnHand implements Hand {
  readonly seat: Seat;
  readonly node: Omit<ClusterNode, 'pid'>;
  pid = 0;
  isReady = false;
  isGone = false;
  departed: 'left' | 'removed' | undefined = undefined;
  /** Undefined if no process is running, or if it was started externally. */
  child: ChildProcess | undefined = undefined;
  /** True for a joining node, which is restarted if it crashes. */
  isNew: boolean;
  /** True if a restart was requested: start the node again once it has exited. */
  isAwaited = false;
  /** True if the process was sent SIGKILL and is about to exit. */
  isKilled = false;
  starts = 0;
  #settled: PromiseWithResolvers<void> = Promise.withResolvers();
  #ended: PromiseWithResolvers<void> = Promise.withResolvers();

  constructor(seat: Seat, node: Omit<ClusterNode, 'pid'>, isNew: boolean) {
    this.seat = seat;
    this.node = node;
    this.isNew = isNew;
  }

  get settled(): Promise<void> {
    return this.#settled.promise;
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  /** Records that a process has started. */
  begins(pid: number, child: ChildProcess | undefined): void {
    if (this.isGone) this.#ended = Promise.withResolvers();
    if (this.isGone || this.isReady) this.#settled = Promise.withResolvers();
    this.pid = pid;
    this.child = child;
    this.isReady = false;
    this.isGone = false;
    this.isAwaited = false;
    this.isKilled = false;
    this.starts++;
  }

  serves(): void {
    this.isReady = true;
    this.#settled.resolve();
  }

  /** Records that the process has exited and is not being restarted. */
  goes(): void {
    this.child = undefined;
    this.isGone = true;
    this.#settled.resolve();
    this.#ended.resolve();
  }
}
