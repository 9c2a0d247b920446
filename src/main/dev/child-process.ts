/** A node of the crew of `dure dev`, and the process that it has now, or had last. */

import type { ChildProcess } from 'node:child_process';
import type { ClusterNode } from './files.ts';
import type { Seat } from './running-nodes.ts';

export interface Hand {
  readonly seat: Seat;
  readonly node: Omit<ClusterNode, 'pid'>;
  readonly pid: number;
  /** It takes requests. */
  readonly isReady: boolean;
  readonly isGone: boolean;
  /** It is no member any more. */
  readonly departed: 'left' | 'removed' | undefined;
  /** Ready, or gone before it was. */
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
  /** Undefined for a process that somebody else started, and while there is none. */
  child: ChildProcess | undefined = undefined;
  /** To be started again if it falls over. */
  isNew: boolean;
  /** To be started again when it has ended: somebody asked for that. */
  isAwaited = false;
  /** It was killed, and will have ended in a moment. */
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

  /** It has a process. */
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

  /** Its process has ended, and no other one follows. */
  goes(): void {
    this.child = undefined;
    this.isGone = true;
    this.#settled.resolve();
    this.#ended.resolve();
  }
}
