/**
 * Recovers from a wall clock that was set back, by raising the timestamp offset and adopting the offsets of
 * peers.
 *
 * A node whose clock is behind a timestamp that it has already used cannot write: a new timestamp would
 * either lose to older writes or be rejected by peers as too far ahead. If that lasts and its peers do not
 * contradict its clock, the node raises the whole cluster's offset to close the gap
 * (`docs/internals/clocks.md`).
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { TIMESTAMP_OFFSET } from '../../../wire/clock-messages.ts';
import { FAMILY_CLOCKS } from '../../../wire/messages.ts';
import { clockSetBackMs, type TimestampContext, timestampNow } from '../identity/timestamps.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';

/**
 * Delay before the offset is raised, in milliseconds. It lets a small step pass, and lets a node that just
 * started measure its peers' clocks.
 */
const raiseDelayMs = 3000;

export class ClockRecovery implements FamilyHandler {
  readonly family: number = FAMILY_CLOCKS;
  readonly #context: TimestampContext;
  readonly #timestampUsed: () => number;
  /** Monotonic time since which the clock has been behind and not contradicted by peers. */
  #behindSince: number | undefined = undefined;

  /**
   * @param timestampUsed returns the greatest timestamp in use outside rows: in fences and the hint watermark
   */
  constructor(context: TimestampContext, timestampUsed: () => number) {
    this.#context = context;
    this.#timestampUsed = timestampUsed;
  }

  tick(now: number): void {
    const context = this.#context;
    const { identity, links, limits } = context;
    identity.timestampUsed = this.#timestampUsed();
    const behindMs = clockSetBackMs(context);
    if (behindMs === 0 || links.clocks.isSelfSkewed) {
      this.#behindSince = undefined;
      return;
    }
    this.#behindSince ??= now;
    if (now - this.#behindSince < raiseDelayMs) return;
    // The margin also covers peers whose clocks are behind ours by up to the allowed offset.
    const stepMs = Math.ceil(behindMs) + limits.clockOffsetMaxMs;
    const since = Math.floor(timestampNow(context) + behindMs);
    this.#raise(identity.offset.ms + stepMs, since, context.self);
  }

  message(link: Link, type: number, _id: number, reader: ByteReader): void {
    if (type !== TIMESTAMP_OFFSET)
      throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    this.#raise(reader.u48(), reader.u48(), link.member.id);
  }

  #raise(offsetMs: number, since: number, by: NodeId): void {
    const { identity, links, log, now } = this.#context;
    if (!identity.offset.raise(offsetMs, since)) return;
    identity.offsetRaisedAt = now();
    links.announceOffset();
    log.write('warn', 'timestamp-offset-raised', {
      by,
      offsetMs,
      meaning:
        'a clock was set back; timestamps now run ahead of the wall clock by this offset, so that new writes win over older ones',
    });
  }
}
