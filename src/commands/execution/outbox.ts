/**
 * Buffers the messages and keyspace events of a transaction or script. They are published once, after its
 * writes are acknowledged, because it may run several times and may never commit.
 *
 * Until then each travels after the transaction's replies, as `[kind, channel, message]`.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { KeysApi, NodeApi } from '../../node/api/api.ts';
import type { TopicKind } from '../../node/api/pubsub.ts';
import type { RespValue } from '../../resp/value.ts';

/** The kind of a keyspace event. `channel` holds the event name, and `message` the key. */
export const KEY_EVENT = 99;

export interface OutboxMessage {
  readonly kind: TopicKind | typeof KEY_EVENT;
  readonly channel: ByteString;
  readonly message: Uint8Array;
}

export function encodeOutboxMessage({ kind, channel, message }: OutboxMessage): RespValue {
  return [kind, bytesOf(channel), message];
}

export function decodeOutboxMessage(value: RespValue): OutboxMessage {
  const [kind, channel, message] = value as readonly [OutboxMessage['kind'], Uint8Array, Uint8Array];
  return { kind, channel: byteString(channel), message };
}

/** Emits a message of the kind `KEY_EVENT`. */
export function emitKeyEvent(data: KeysApi, { channel, message }: OutboxMessage): void {
  data.notifyKeyspaceEvent(byteString(message), channel);
}

/**
 * Publishes the messages in order. Calls `done` when each was handed over or has failed; a failure does not
 * affect the script's outcome.
 */
export function publishAll(node: NodeApi, messages: readonly OutboxMessage[], done: () => void): void {
  let waiting = messages.length + 1;
  const published = (): void => {
    if (--waiting === 0) done();
  };
  for (const one of messages) {
    const { kind, channel, message } = one;
    if (kind !== KEY_EVENT) node.pubsub.publish(kind, channel, message, published);
    else {
      emitKeyEvent(node, one);
      published();
    }
  }
  published();
}
