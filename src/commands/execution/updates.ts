/**
 * Builds handlers for read-modify-writes of one key's value or expiry, such as INCR, SET NX and EXPIRE. Like a
 * write to a collection, such a command runs at the key's leader or coordinator as a single-command transaction, and
 * may be executed again on newer data.
 */

import type { ValuesView } from '../../node/api/api.ts';
import type { RespValue } from '../../resp/value.ts';
import { KIND_STRING, type RowBody } from '../../rows/row.ts';
import { refuse } from '../arguments.ts';
import type { Call, Handler } from '../table/command.ts';
import { executeUpdate } from '../transactions/send.ts';
import { ERROR_WRONG_TYPE } from './node-requests.ts';

/** @param run the body of the command. It must not throw a `CommandError` after it has written */
export function updating(run: (call: Call, view: ValuesView) => RespValue): Handler {
  return (call) => {
    const { view } = call.data;
    if (view === undefined) executeUpdate(call);
    else call.reply(run(call, view));
  };
}

/** Returns the string at the call's key, or undefined if there is none. Throws WRONGTYPE for another type. */
export function currentString({ key }: Call, view: ValuesView): RowBody | undefined {
  const current = view.get(key);
  return current === undefined || current.kind === KIND_STRING ? current : refuse(ERROR_WRONG_TYPE);
}

/** Changes the value of the string `current` and keeps its expiry, or creates the key. See `KeysView.put`. */
export function changeString(
  call: Call,
  view: ValuesView,
  current: RowBody | undefined,
  value: Uint8Array,
  isSum = false,
): void {
  view.put(call.key, { kind: KIND_STRING, value, expireAt: current?.expireAt ?? 0 }, false, isSum);
  if (current === undefined) emit(call, 'new');
}

/** Emits a keyspace event for the call's key. */
export function emit({ data, key }: Call, event: string): void {
  data.notifyKeyspaceEvent(key, event);
}
