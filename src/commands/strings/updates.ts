/** The string commands that compute a value from the old one: APPEND, SETRANGE and the counters. */

import { byteString, bytesOf, transientBytesOf } from '../../base/bytes.ts';
import type { ValuesView } from '../../node/api/api.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { clampedIntegerOf, integerOf, refuse } from '../arguments.ts';
import { ERROR_FLOAT_OVERFLOW, ERROR_NOT_FLOAT, errorReply } from '../error-replies.ts';
import { changeString, currentString, emit, updating } from '../execution/updates.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import { incremented } from './integer.ts';
import { addLongDoubles, formatLongDouble, LONG_DOUBLE_ZERO, parseLongDouble } from './long-double.ts';
import { changeRanges, currentLength } from './ranges.ts';

/** Redis' `proto-max-bulk-len`. */
const stringBytesMax = 512 * 1024 * 1024;
const errorTooLong = errorReply('ERR string exceeds maximum allowed size (proto-max-bulk-len)');
const errorOffset = errorReply('ERR offset is out of range');
const errorDecrement = errorReply('ERR decrement would overflow');
const integerMin = -(2n ** 63n);

function append(call: Call, view: ValuesView): RespValue {
  const before = currentLength(call, view);
  const added = call.args[2]!;
  const length = (before ?? 0) + added.length;
  if (before === undefined) changeString(call, view, undefined, added);
  else if (added.length > 0) changeRanges(call, view, length, (string) => string.write(before, added));
  emit(call, 'append');
  return length;
}

function setrange(call: Call, view: ValuesView): RespValue {
  const offset = clampedIntegerOf(call.args[2]!);
  if (offset < 0) refuse(errorOffset);
  const patch = call.args[3]!;
  const before = currentLength(call, view) ?? 0;
  if (patch.length === 0) return before;
  if (offset + patch.length > stringBytesMax) return errorTooLong;
  changeRanges(call, view, offset + patch.length, (string) => string.write(offset, patch));
  emit(call, 'setrange');
  return Math.max(before, offset + patch.length);
}

function incrementing(deltaOf: (call: Call) => number | bigint): Handler {
  return updating((call, view) => {
    const delta = deltaOf(call);
    const current = currentString(call, view);
    const sum = incremented(current?.value, delta);
    if (sum instanceof ErrorReply) return sum;
    changeString(call, view, current, transientBytesOf(String(sum)), true);
    emit(call, 'incrby');
    return sum;
  });
}

function decrementOf({ args }: Call): number | bigint {
  const given = integerOf(args[2]!);
  return given === integerMin ? refuse(errorDecrement) : -given;
}

function incrbyfloat(call: Call, view: ValuesView): RespValue {
  const current = currentString(call, view);
  const old = current === undefined ? LONG_DOUBLE_ZERO : parseLongDouble(byteString(current.value));
  const increment = parseLongDouble(call.text(2));
  if (old === undefined || increment === undefined) return ERROR_NOT_FLOAT;
  const sum = addLongDoubles(old, increment);
  if (sum === undefined) return ERROR_FLOAT_OVERFLOW;
  const value = bytesOf(formatLongDouble(sum));
  changeString(call, view, current, value, true);
  emit(call, 'incrbyfloat');
  return value;
}

export const STRING_UPDATE_HANDLERS: HandlerTable = {
  append: updating(append),
  setrange: updating(setrange),
  incr: incrementing(() => 1),
  incrby: incrementing(({ args }) => integerOf(args[2]!)),
  decr: incrementing(() => -1),
  decrby: incrementing(decrementOf),
  incrbyfloat: updating(incrbyfloat),
};
