/** Runs a command that changes the cluster state, such as ACL SETUSER or FUNCTION LOAD. */

import type { MetadataUpdate, PolicyChange } from '../../node/api/api.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { replyOrRefusal } from '../error-replies.ts';
import type { Call } from '../table/command.ts';

/**
 * Runs `update` on this node's entries at once, so that a mistake is refused without a vote. It then runs again on the entries that
 * the change really follows, which a concurrent change at another node may have altered.
 *
 * @param update may refuse the command. It must not read the command's arguments, which are valid only during this call.
 * @throws CommandError
 */
export function changeMetadata(
  call: Call,
  update: MetadataUpdate,
  replyOf: (change: PolicyChange) => RespValue,
): void {
  update(call.node.metadata);
  let refusal: ErrorReply | undefined;
  call.node.changeMetadata(
    (entries) => {
      const result = replyOrRefusal(() => update(entries));
      refusal = result instanceof ErrorReply ? result : undefined;
      return result instanceof ErrorReply ? new Map() : result;
    },
    (error, change) => {
      if (error !== undefined) call.fail(error);
      else call.reply(refusal ?? replyOf(change!));
    },
  );
}
