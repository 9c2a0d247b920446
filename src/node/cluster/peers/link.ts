/**
 * A link: this node's state for one peer, such as whether the connection is open and when the peer was last
 * heard. It is maintained by `links.ts` and its parts.
 *
 * When a member is removed, existing references keep its link, which never becomes live again. A member that
 * rejoins gets a new link.
 */

import { ByteWriter } from '../../../base/bytes.ts';
import { ReplyTime } from '../../../quorum/hedge.ts';
import type { StoredWaiter } from '../../../replica/write-batch.ts';
import { FrameOrder } from '../../../wire/frame.ts';
import type { Member } from '../../api/options.ts';
import { PeerClock } from './peer-clock.ts';
import { PeerDelay } from './peer-delay.ts';

/** The `number` of a link to a former member. */
export const NO_NUMBER = -1;

/** The state of one peer. */
export class Link {
  /** Its entry in the current topology. */
  member: Member;
  /** Its index in the membership list, which changes with the list; `NO_NUMBER` for a former member. */
  number: number;
  readonly writer: ByteWriter = new ByteWriter(4096);
  /** The buffer of a large frame that the transport may still hold, to be reused when it has drained. */
  lentBuffer: Uint8Array | undefined = undefined;
  /** The pending frame has only deferred messages. It waits for an urgent message or a tick. */
  isDeferred = false;
  /** The pending frame has been deferred past a tick. */
  hasSkippedTick = false;
  /** The outgoing connection is open, directly or on a detour. */
  up = false;
  /**
   * It was heard since the outgoing connection opened, so its own connection is open too and it can reply.
   */
  answers = false;
  /** The protocol version of the latest outgoing connection; 0 before the first. */
  version = 0;
  /** Requests are sent to it. */
  live = false;
  /** It was added during this run and has not answered yet, so it does not take part in the clock check. */
  isNewMember = false;
  /** The status that was logged last. */
  status = 'alive';
  /** Monotonic time we last heard from it. */
  heardAt = 0;
  /** Monotonic time at which the connection was last opened or reset. */
  resetAt = 0;
  /** A message was sent to it since the last tick, and nothing has been received since. */
  awaitsReply = false;
  /** The messages other than gossip that were sent to it in this heartbeat interval. */
  recentMessages = 0;
  /** Incremented when the connection breaks, which cancels pending replies. */
  generation = 0;
  readonly clock: PeerClock = new PeerClock();
  readonly delay: PeerDelay = new PeerDelay();
  /** The sequence number of the latest ping; -1 if none was sent since the peer restarted. */
  pingSequence = 0;
  /** The number of the frame that carries that ping. */
  pingFrameSequence = 0;
  /** The ping that announced this node's shutdown, until it is answered. */
  shutdownSequence: number | undefined = undefined;
  /**
   * Acknowledgements that are withheld until the peer's answer to the disk check is durable; undefined
   * afterwards (`docs/internals/lost-disks.md`).
   */
  withheld: StoredWaiter[] | undefined = undefined;
  /** Number of the last frame sent to it in this run. */
  frameSequence: number;
  readonly replyTime: ReplyTime = new ReplyTime();
  /** Discards its duplicate and reordered frames. */
  readonly frameOrder: FrameOrder = new FrameOrder();

  /** @param frameSequence frames to the member are numbered above this. */
  constructor(member: Member, number: number, frameSequence: number) {
    this.member = member;
    this.number = number;
    this.frameSequence = frameSequence;
  }
}
