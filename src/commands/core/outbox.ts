/**
 * What programs publish, and the events of their keys: it goes out once, when what they wrote is acknowledged. A program may
 * run several times before that, and what it writes may come to nothing.
 *
 * Until then the messages travel behind the replies of their program: `[kind, channel, message]`.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { NodeApi } from '../../node/api/api.ts';
import type { TopicKind } from '../../node/api/pubsub.ts';
import type { RespValue } from '../../resp/value.ts';

/** An event: its name stands for the channel, the key for the message. */
export const KEY_EVENT = 99;

export interface Published {
  readonly kind: TopicKind | typeof KEY_EVENT;
  readonly channel: ByteString;
  readonly message: Uint8Array;
}

export function valueOfPublished({ kind, channel, message }: Published): RespValue {
  return [kind, bytesOf(channel), message];
}

export function publishedOf(value: RespValue): Published {
  const [kind, channel, message] = value as readonly [Published['kind'], Uint8Array, Uint8Array];
  return { kind, channel: byteString(channel), message };
}

/** Publishes them in their order. `done` is called when all were handed over, or have failed: the script is done anyway. */
export function publishAll(node: NodeApi, messages: readonly Published[], done: () => void): void {
  let waiting = messages.length + 1;
  const published = (): void => {
    if (--waiting === 0) done();
  };
  for (const { kind, channel, message } of messages) {
    if (kind !== KEY_EVENT) node.pubsub.publish(kind, channel, message, published);
    else {
      node.tell(byteString(message), channel);
      published();
    }
  }
  published();
}
