/** MSETEX: sets several strings with one expiry time. It always runs as one transaction, and is never split by slot. */

import type { ValuesView } from '../../node/api/api.ts';
import { BODY_TOMBSTONE, KIND_STRING } from '../../rows/row.ts';
import { integerFrom, positiveExpireAt, refuse } from '../arguments.ts';
import { crossSlotError, errorReply } from '../error-replies.ts';
import { checkPairBytes } from '../execution/node-requests.ts';
import { areInOneSlot, maySpanSlots } from '../execution/transaction-scope.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { executeUpdate } from '../transactions/send.ts';
import { setOptionsOf } from './set-options.ts';

const errorKeyCount = errorReply('ERR invalid numkeys value');
const errorPairs = errorReply('ERR wrong number of key-value pairs');
const errorCrossSlot = crossSlotError('this command');

function msetex(call: Call): void {
  const { args, keys, data } = call;
  const count = integerFrom(1, args[1]!, errorKeyCount);
  if (count >= 2 ** 31) refuse(errorKeyCount);
  if (count !== keys.length) refuse(errorPairs);
  const { flags, time, unit } = setOptionsOf(args, 2 + count * 2, 'NXK');
  const expireAt = time === undefined ? 0 : positiveExpireAt('msetex', time, unit!, data.wall());
  for (const [at, key] of keys.entries()) checkPairBytes(call, key.length + valueAt(call, at).length);
  if (data.view !== undefined) call.reply(setAll(call, data.view, flags, expireAt));
  else if (areInOneSlot(keys) || maySpanSlots(call)) executeUpdate(call);
  else refuse(errorCrossSlot);
}

function valueAt({ args }: Call, keyIndex: number): Uint8Array {
  return args[3 + keyIndex * 2]!;
}

/** Returns 1, or 0 if one of the keys fails NX or XX. @param flags see `SetOptions` */
function setAll(call: Call, view: ValuesView, flags: string, expireAt: number): number {
  const { keys, data } = call;
  if (keys.some((key) => flags.includes(view.peek(key) === undefined ? 'X' : 'N'))) return 0;
  const keepsTtl = flags.includes('K');
  const isPast = expireAt !== 0 && expireAt <= data.wall();
  for (const [at, key] of keys.entries()) {
    const current = view.peek(key);
    const body = {
      kind: KIND_STRING,
      value: valueAt(call, at),
      expireAt: keepsTtl ? (current?.expireAt ?? 0) : expireAt,
    };
    view.put(key, isPast ? BODY_TOMBSTONE : body, !keepsTtl);
    if (current === undefined && !isPast) data.notifyKeyspaceEvent(key, 'new');
    data.notifyKeyspaceEvent(key, 'set');
    if (expireAt !== 0) data.notifyKeyspaceEvent(key, 'expire');
    if (isPast) data.notifyKeyspaceEvent(key, 'expired');
  }
  return 1;
}

export const MSETEX_HANDLERS: HandlerTable = { msetex };
