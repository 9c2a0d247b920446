/**
 * Tells every node which keys have a client that is parked at a leader.
 *
 * Redis serves a blocked client between two commands of a pipeline, and a leader serves it between two requests. A node may
 * therefore combine pipelined commands into one request only if no client awaits their keys (`pipeline-transactions.ts`).
 *
 * A key becomes known one network delay after its client is parked. Until then the client is treated as if its command were
 * still in transit.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { Advertisement } from '../cluster/advertisement.ts';

type AwaitingNode = Pick<NodeApi, 'pubsub'>;

function topicOf(key: ByteString): ByteString {
  return `awaited ${key}`;
}

/** Returns true if a client of any node is blocked on the key, or has been within the last few seconds. */
export function isAwaited({ pubsub }: AwaitingNode, key: ByteString): boolean {
  return pubsub.hasSubscribedNode(topicOf(key));
}

/** The keys that the clients of this node await. */
export class AwaitedKeys {
  readonly #node: AwaitingNode;
  readonly #advertisements: Map<ByteString, Advertisement> = new Map();

  constructor(node: AwaitingNode) {
    this.#node = node;
  }

  get size(): number {
    return this.#advertisements.size;
  }

  add(keys: readonly ByteString[]): void {
    for (const key of keys)
      this.#advertisements.getOrInsertComputed(key, () => new Advertisement(this.#node, topicOf(key)));
  }

  /** Withdraws all other keys. Call it periodically and not after each wait, so that a worker's loop causes no messages. */
  retain(keys: ReadonlySet<ByteString>): void {
    for (const [key, advertisement] of this.#advertisements) {
      if (keys.has(key)) continue;
      advertisement.withdraw();
      this.#advertisements.delete(key);
    }
  }
}
