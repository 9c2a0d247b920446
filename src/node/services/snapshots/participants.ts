/** The nodes that take part in one snapshot. A node whose request fails is dropped for good, with the reason. */

import type { ByteString } from '../../../base/bytes.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { SnapshotReplyDone } from '../../api/snapshot.ts';
import { encodeRequest, type SnapshotRequest } from './codec.ts';

/** Sends a request to a node. It must call `done` once, within a timeout of its own. */
export type SnapshotSend = (node: NodeId, request: Uint8Array, done: SnapshotReplyDone) => void;

export type Ask = readonly [node: NodeId, request: SnapshotRequest];

export class Participants {
  readonly #id: ByteString;
  readonly #send: SnapshotSend;
  readonly #nodes: readonly NodeId[];
  /** Why each dropped node takes no part. */
  readonly dropped: Map<NodeId, string> = new Map();

  constructor(id: ByteString, nodes: readonly NodeId[], send: SnapshotSend) {
    this.#id = id;
    this.#nodes = nodes;
    this.#send = send;
  }

  get remaining(): NodeId[] {
    return this.#nodes.filter((node) => !this.dropped.has(node));
  }

  /** Sends requests in parallel. `done` gets the replies in their order, and undefined for each that failed. */
  ask(asks: readonly Ask[], done: (replies: readonly (Uint8Array | undefined)[]) => void): void {
    const replies: (Uint8Array | undefined)[] = asks.map(() => undefined);
    let left = asks.length;
    if (left === 0) done(replies);
    for (const [at, [node, request]] of asks.entries()) {
      this.#send(node, encodeRequest(this.#id, request), (error, reply) => {
        if (error !== undefined && !this.dropped.has(node)) this.dropped.set(node, error.message);
        replies[at] = reply;
        if (--left === 0) done(replies);
      });
    }
  }

  /** Sends a request to all remaining nodes. `done` gets the replies of those that answered. */
  askAll(request: SnapshotRequest, done: (replies: ReadonlyMap<NodeId, Uint8Array>) => void): void {
    const nodes = this.remaining;
    this.ask(
      nodes.map((node) => [node, request]),
      (replies) =>
        done(new Map(replies.flatMap((reply, at) => (reply ? [[nodes[at]!, reply] as const] : [])))),
    );
  }

  /** Ends the snapshot, also on dropped nodes, which may still have it. */
  close(): void {
    const request = encodeRequest(this.#id, { type: 'close' });
    for (const node of this.#nodes) this.#send(node, request, () => {});
  }
}
