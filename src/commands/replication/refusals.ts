/**
 * The Redis replicas that a node refuses. A replica connects again at once, and would start a snapshot that fails in the same way. So the
 * node remembers the refusal, repeats it in answer to PSYNC, and reports it in its status for as long as the replica asks.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { CommandError, errorReply } from '../error-replies.ts';

// All times are in monotonic milliseconds.

/** A replica asks once a second. One that has been silent for this long has gone. */
export const REFUSAL_SHOWN_MS = 5000;
const replicasMax = 64;

/** The status has these two texts and needs no login, so they name no key or library. */
export interface Obstacle {
  readonly cause: string;
  readonly action: string;
}

export class ReplicaRefused extends CommandError {
  readonly obstacle: Obstacle;
  /** The key that the replica cannot hold, as it is stored. */
  readonly key: ByteString | undefined;

  /** @param detail replaces the cause in the logs of the node and of the replica */
  constructor(obstacle: Obstacle, detail: string = obstacle.cause, key?: ByteString) {
    super(errorReply(`ERR ${detail}; ${obstacle.action}`));
    this.obstacle = obstacle;
    this.key = key;
  }
}

export interface Refusal {
  readonly error: ReplicaRefused;
  /** What the replica had said about its version and modules. With another declaration, it is tried at once. */
  readonly declaration: string;
  /** For how long the node starts no other snapshot. It is 0 for an obstacle that the node finds before it starts one. */
  readonly holdMs: number;
  readonly at: number;
}

export interface RefusedReplica extends Obstacle {
  /** `host:port`. */
  readonly address: string;
}

interface Entry {
  refusal: Refusal | undefined;
  /** The snapshots that have failed since the replica was last online. */
  failures: number;
  heardAt: number;
}

export class Refusals {
  readonly #node: Pick<NodeApi, 'monotonic'>;
  /** By address, the least recently heard first. */
  readonly #entries: Map<string, Entry> = new Map();

  constructor(node: Pick<NodeApi, 'monotonic'>) {
    this.#node = node;
  }

  /** The replicas that have been refused, still ask, and are not yet online. */
  get current(): RefusedReplica[] {
    const since = this.#node.monotonic() - REFUSAL_SHOWN_MS;
    return [...this.#entries].flatMap(([address, { refusal, heardAt }]) =>
      refusal !== undefined && heardAt > since ? { address, ...refusal.error.obstacle } : [],
    );
  }

  /** Notes that a replica is asking or synchronizing, and returns its last refusal. */
  onHeard(address: string): Refusal | undefined {
    return this.#entryOf(address).refusal;
  }

  /** Returns true if the replica was not refused for this reason before. */
  onRefused(address: string, refusal: Omit<Refusal, 'at'>): boolean {
    const entry = this.#entryOf(address);
    const isNew = entry.refusal?.error.reply.text !== refusal.error.reply.text;
    entry.refusal = { ...refusal, at: this.#node.monotonic() };
    return isNew;
  }

  /** Returns the number of snapshots that have failed in a row. */
  onSnapshotFailed(address: string): number {
    return ++this.#entryOf(address).failures;
  }

  /** The obstacle is gone, or the replica has declared something else. */
  lift(address: string): void {
    this.#entryOf(address).refusal = undefined;
  }

  onOnline(address: string): void {
    this.#entries.delete(address);
  }

  #entryOf(address: string): Entry {
    const entries = this.#entries;
    const entry = entries.get(address) ?? { refusal: undefined, failures: 0, heardAt: 0 };
    entry.heardAt = this.#node.monotonic();
    entries.delete(address);
    entries.set(address, entry);
    if (entries.size > replicasMax) entries.delete(entries.keys().next().value!);
    return entry;
  }
}

const refusalsByNode: WeakMap<NodeApi, Refusals> = new WeakMap();

export function refusalsOf(node: NodeApi): Refusals {
  return refusalsByNode.getOrInsertComputed(node, () => new Refusals(node));
}
