/**
 * Tells a peer on which channels it may have missed messages of this node, so that it disconnects their subscribers.
 *
 * A subscriber of Redis misses messages only with its connection, and knows then that it must catch up. Here the connection
 * that breaks may be one between two nodes, which the subscriber would not notice. Sending the messages again would need a
 * queue for the whole length of a network partition.
 *
 * A notice is a message under `TOPIC_NODES`, which has no reply. A count request follows it, whose reply confirms the notice.
 */

import { type ByteString, type ByteWriter, byteString, bytesOf } from '../../../base/bytes.ts';
import { writeCountSubscribers, writePublish } from '../../../wire/pubsub-messages.ts';
import { TOPIC_CHANNEL, TOPIC_NODES, TOPIC_SHARD, type TopicKind } from '../../api/pubsub.ts';

/** The topic of notices. */
export const MISSED_TOPIC: ByteString = 'missed';

/** Beyond this many unconfirmed messages to one peer, they all count as lost. */
export const UNCONFIRMED_MAX = 65_536;
/** Beyond this many bytes of channel names for one peer, one notice covers all channels. */
export const MISSED_BYTES_MAX: number = 64 * 1024;

/** A character for the kind and then the channel, or empty for all channels. It is the payload of a notice. */
type Notice = ByteString;
const allChannels: Notice = '';

function noticeOf(kind: TopicKind, channel: ByteString): Notice {
  return (kind === TOPIC_SHARD ? 's' : 'c') + channel;
}

/** Returns the channel that a notice names, or undefined if it covers all. */
export function channelOfNotice(payload: Uint8Array): { kind: TopicKind; name: ByteString } | undefined {
  const notice = byteString(payload);
  if (notice === allChannels) return undefined;
  return { kind: notice.startsWith('s') ? TOPIC_SHARD : TOPIC_CHANNEL, name: notice.slice(1) };
}

/** The messages of this node for one peer. */
export class MissedMessages {
  /** By request id, the notice that is due if that message or notice is lost. */
  readonly #unconfirmed: Map<number, Notice> = new Map();
  readonly #due: Set<Notice> = new Set();
  #dueBytes = 0;
  /** The oldest unconfirmed id, and the monotonic time since which it has been the oldest at a live peer. */
  #oldestId: number | undefined = undefined;
  #oldestSince = 0;

  get hasNotices(): boolean {
    return this.#due.size > 0;
  }

  sent(id: number, kind: TopicKind, channel: ByteString): void {
    this.#unconfirmed.set(id, noticeOf(kind, channel));
    if (this.#unconfirmed.size > UNCONFIRMED_MAX) this.framesLost();
  }

  /** The message has arrived, or its publisher is going to repeat it. */
  confirmed(id: number): void {
    this.#unconfirmed.delete(id);
  }

  notSent(kind: TopicKind, channel: ByteString): void {
    this.#add(noticeOf(kind, channel));
  }

  framesLost(): void {
    for (const notice of this.#unconfirmed.values()) this.#add(notice);
    this.#unconfirmed.clear();
  }

  /** Only the receiver notices a gap in its frames, so a message also counts as lost if a live peer does not confirm it in time. */
  tick(now: number, isLive: boolean, timeoutMs: number): void {
    const id = isLive ? this.#unconfirmed.keys().next().value : undefined;
    if (id === undefined || id !== this.#oldestId) this.#oldestSince = now;
    else if (now - this.#oldestSince >= timeoutMs) this.framesLost();
    this.#oldestId = id;
  }

  #add(notice: Notice): void {
    if (this.#due.has(allChannels) || this.#due.has(notice)) return;
    this.#dueBytes += notice.length;
    const isAll = notice === allChannels || this.#dueBytes > MISSED_BYTES_MAX;
    if (isAll) this.#due.clear();
    this.#due.add(isAll ? allChannels : notice);
  }

  writeNotices(writer: ByteWriter, nextId: () => number): void {
    for (const notice of this.#due) {
      const id = nextId();
      writePublish(writer, 0, TOPIC_NODES, MISSED_TOPIC, bytesOf(notice));
      writeCountSubscribers(writer, id, TOPIC_CHANNEL, '');
      this.#unconfirmed.set(id, notice);
    }
    this.#due.clear();
    this.#dueBytes = 0;
  }
}
