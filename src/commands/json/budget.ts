/** Also bounds the reply of a JSON command. A path may select a large value many times, so the document's size does not. */

import { WorkBudget } from '../../json/budget.ts';
import { JsonError } from '../../json/error.ts';

const replyBytesMax = 32 * 1024 * 1024;
/** The memory of one value in a reply, beside its bytes. It is also the work of building that value. */
const replyValueBytes = 64;

export class Budget extends WorkBudget {
  replyBytesLeft: number = replyBytesMax;

  /** Counts one value of the reply. @throws JsonError */
  reply(bytes: number): void {
    this.replyBytesLeft -= bytes + replyValueBytes;
    if (this.replyBytesLeft < 0) refuseLongReply();
    this.spend(replyValueBytes);
  }
}

export function refuseLongReply(): never {
  throw new JsonError(`the reply would take more than ${replyBytesMax} bytes; request less data at a time`);
}
