/**
 * A link: one other member as this node meets it: whether a connection to it is open, and when it was heard last.
 * `links.ts` writes to it, everybody else reads.
 *
 * A member that is dropped from the list keeps its link, dead for ever, in the hands of those who hold it; one that
 * comes back gets another.
 */

import { ByteWriter } from '../../base/bytes.ts';
import { ReplyTime } from '../../coordinator/hedge.ts';
import type { StoredWaiter } from '../../replica/write-batch.ts';
import { FrameOrder } from '../../wire/frame.ts';
import type { Member } from '../api/options.ts';
import { PeerClock } from './peer-clock.ts';

/** Of a link to somebody who is no member any more. */
export const NO_NUMBER = -1;

/** One other member. */
export class Link {
  /** What the topology in force says of it. */
  member: Member;
  /** Its number in the membership list; it changes with the list, and is `NO_NUMBER` when it is no member any more. */
  number: number;
  readonly writer: ByteWriter = new ByteWriter(4096);
  /** Nothing in the frame is urgent: it waits for the next message that is, or for the next tick. */
  isLate = false;
  /** Our pipe to it is open. */
  up = false;
  /** It was heard since our pipe to it opened: so its own pipe is open too, and it can answer. */
  answers = false;
  /** The protocol version our connection to it was opened in last; 0 before the first. */
  version = 0;
  /** Requests are sent to it. */
  live = false;
  /** It came while this node ran, and did not answer yet: its clock is no witness for or against ours. */
  isNewcomer = false;
  /** The status that was logged last. */
  status = 'alive';
  /** Monotonic time we last heard from it. */
  heardAt = 0;
  /** Our pipe was opened, or given up, at this monotonic time. */
  resetAt = 0;
  /** Something was sent to it since the last tick, and nothing heard since. */
  wanted = false;
  /** Raised when the pipe breaks: an answer owed from before is owed no more. */
  generation = 0;
  readonly clock: PeerClock = new PeerClock();
  /** The heartbeat it owes an answer to; -1 for none since it was started anew. */
  pingSequence = 0;
  /** The ping that said goodbye, until it was answered; undefined while there is none. */
  goodbyeSequence: number | undefined = undefined;
  /**
   * Acknowledgements that wait until it told what it remembers of our disk, and that is durable; undefined from then on
   * (`docs/internals/lost-disks.md`).
   */
  withheld: StoredWaiter[] | undefined = undefined;
  /** Number of the last frame sent to it in this run. */
  frameSequence: number;
  readonly replyTime: ReplyTime = new ReplyTime();
  /** How long it takes to say yes to a guarded write, and to store it. */
  readonly takeTime: ReplyTime = new ReplyTime();
  /** Turns away its doubled and late frames. */
  readonly frameOrder: FrameOrder = new FrameOrder();

  /** @param frameSequence above it frames to the member are numbered. */
  constructor(member: Member, number: number, frameSequence: number) {
    this.member = member;
    this.number = number;
    this.frameSequence = frameSequence;
  }
}
