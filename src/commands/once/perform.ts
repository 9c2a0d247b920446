/** Lets a handler run another command under the request id of its call. */

import type { RespValue } from '../../resp/value.ts';
import { performWith } from '../execution/node-requests.ts';
import type { Call, Handler, RequestId } from '../table/command.ts';
import { storedKeysOf } from '../table/key-specs.ts';
import { executeAsTransaction } from '../transactions/send.ts';

/**
 * Executes a write to keys of one slot on behalf of a call, and passes its reply to `done`. Its idempotency record holds
 * that reply, so every attempt of the call must choose a command with the same form of reply.
 */
export function performOnce(
  call: Call,
  requestId: RequestId,
  args: readonly Uint8Array[],
  done: (reply: RespValue) => void,
): void {
  const command = call.context.table.find(args[0]!)!;
  const keys = storedKeysOf(command, args, call.session.database);
  const handler: Handler = (inner) => {
    inner.requestId = requestId;
    executeAsTransaction([inner]);
  };
  performWith(call, handler, done, { command, args, keys });
}
