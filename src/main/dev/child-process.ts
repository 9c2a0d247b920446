/** A node supervised by `dure dev`, and its current or most recent process. */

import type { ChildProcess } from 'node:child_process';
import { formatAddress } from '../../base/address.ts';
import type { ClusterNode } from './files.ts';
import type { NodeSpec } from './node-specs.ts';

export interface Child {
  readonly spec: NodeSpec;
  readonly node: Omit<ClusterNode, 'pid'>;
  readonly pid: number;
  /** True once the node has begun to serve requests. */
  readonly isReady: boolean;
  readonly hasExited: boolean;
  /** Set once the node is no longer a member. */
  readonly departed: 'left' | 'removed' | undefined;
  /** Resolves when the node is ready, or has exited before that. */
  readonly settled: Promise<void>;
  readonly ended: Promise<void>;
}

export class ManagedChild implements Child {
  readonly spec: NodeSpec;
  readonly node: Omit<ClusterNode, 'pid'>;
  pid = 0;
  isReady = false;
  hasExited = false;
  departed: 'left' | 'removed' | undefined = undefined;
  /** Undefined if no process is running, or if it was started externally. */
  subprocess: ChildProcess | undefined = undefined;
  /** True for a joining node, which is restarted if it crashes. */
  isJoining: boolean;
  /** True if a restart was requested: start the node again once it has exited. */
  isRestartPending = false;
  /** True if the process was sent SIGKILL and is about to exit. */
  isKilled = false;
  isFrozen = false;
  linkFault: 'cut' | 'slow' | undefined = undefined;
  starts = 0;
  #settled: PromiseWithResolvers<void> = Promise.withResolvers();
  #ended: PromiseWithResolvers<void> = Promise.withResolvers();

  constructor(spec: NodeSpec, node: Omit<ClusterNode, 'pid'>, isJoining: boolean) {
    this.spec = spec;
    this.node = node;
    this.isJoining = isJoining;
  }

  get settled(): Promise<void> {
    return this.#settled.promise;
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  /** Records that a process has started. */
  onStarted(pid: number, subprocess: ChildProcess | undefined): void {
    if (this.hasExited) this.#ended = Promise.withResolvers();
    if (this.hasExited || this.isReady) this.#settled = Promise.withResolvers();
    this.pid = pid;
    this.subprocess = subprocess;
    this.isReady = false;
    this.hasExited = false;
    this.isRestartPending = false;
    this.isKilled = false;
    this.isFrozen = false;
    this.linkFault = undefined;
    this.starts++;
  }

  onReady(): void {
    this.isReady = true;
    this.#settled.resolve();
  }

  /** Records that the process has exited and is not being restarted. */
  onExited(): void {
    this.subprocess = undefined;
    this.hasExited = true;
    this.#settled.resolve();
    this.#ended.resolve();
  }
}

export function addressOf({ spec }: Child): string {
  return formatAddress(spec.member.host, spec.member.httpPort);
}
