/** Reads and changes ranges of a string, at a cost that does not depend on its length if it is chunked. */

import { BYTES_EMPTY } from '../../base/bytes.ts';
import type { ValuesView } from '../../node/api/api.ts';
import { PlainString, type StringBytes } from '../../rows/chunked-string.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { KIND_STRING, type Row, rowKind, rowValue } from '../../rows/row.ts';
import { refuse } from '../arguments.ts';
import { replyOfError } from '../error-replies.ts';
import { ERROR_WRONG_TYPE, readRow } from '../execution/node-requests.ts';
import { changeString, currentString, emit } from '../execution/updates.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { Call } from '../table/command.ts';
import { executeAsTransaction } from '../transactions/send.ts';
import { fitsOneRow, longStringError } from './long-strings.ts';

export const STRING_EMPTY: StringBytes = new PlainString(BYTES_EMPTY);

/** Like `readString`. If the string is chunked, the command runs again at its leader, which has the index of the chunks. */
export function readRanges(call: Call, then: (string: StringBytes | undefined) => void): void {
  const onRow = (row: Row | undefined): void => {
    const { view } = call.data;
    if (row === undefined) then(undefined);
    else if (rowKind(row) === KIND_STRING) then(new PlainString(rowValue(row)));
    else if (rowKind(row) !== KIND_CHUNKED) call.reply(ERROR_WRONG_TYPE);
    else if (view === undefined) executeAsTransaction([call]);
    else then(view.chunks(call.key));
  };
  readRow(call, onRow, withoutValue(call.requestOptions), false);
}

/** Returns the length of the string at the call's key, or undefined if there is none. Throws WRONGTYPE for another type. */
export function currentLength({ key }: Call, view: ValuesView): number | undefined {
  const current = view.peek(key);
  if (current?.kind === KIND_CHUNKED) return view.chunks(key).length;
  return current === undefined || current.kind === KIND_STRING
    ? current?.value.length
    : refuse(ERROR_WRONG_TYPE);
}

/**
 * Pads the string at the call's key with zeros to `lengthMin` bytes, or creates it, and lets `change` write to it.
 * @param change must not throw a `CommandError`
 */
export function changeRanges<T>(
  call: Call,
  view: ValuesView,
  lengthMin: number,
  change: (string: StringBytes) => T,
): T {
  const before = currentLength(call, view);
  const length = Math.max(before ?? 0, lengthMin);
  const chunks = view.chunksToChange(call.key, length);
  if (chunks !== undefined) {
    if (before === undefined) emit(call, 'new');
    return change(chunks);
  }
  if (!fitsOneRow(call, call.key, length))
    refuse(replyOfError(longStringError(length, call.data.pairBytesMax)));
  const current = currentString(call, view);
  const value = new Uint8Array(length);
  if (current !== undefined) value.set(current.value);
  const result = change(new PlainString(value));
  changeString(call, view, current, value);
  return result;
}
