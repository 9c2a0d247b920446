/** Text values and simple update functions, for tests of a pumped cluster. */

import { byteString, bytesOf } from '../../src/base/bytes.ts';
import type { Row, RowBody } from '../../src/rows/row.ts';
import { BODY_TOMBSTONE, KIND_STRING, rowValue } from '../../src/rows/row.ts';
import type { UpdateFunction } from './update-functions.ts';

/** They act like INCR, APPEND, GET, DEL and, for `take`, GETDEL. */
export const updatesForTests: ReadonlyMap<string, UpdateFunction> = new Map<string, UpdateFunction>([
  [
    'incr',
    (current) => {
      const next = Number(current === undefined ? 0 : byteString(current.value)) + 1;
      return { reply: next, body: textBody(String(next)) };
    },
  ],
  [
    'append',
    (current, args) => {
      const text = (current === undefined ? '' : byteString(current.value)) + byteString(args[0]!);
      return { reply: text.length, body: textBody(text) };
    },
  ],
  ['get', (current) => ({ reply: current === undefined ? null : byteString(current.value) })],
  ['delete', (current) => ({ reply: current === undefined ? 0 : 1, body: BODY_TOMBSTONE })],
  [
    'take',
    (current) =>
      current === undefined ? { reply: null } : { reply: byteString(current.value), body: BODY_TOMBSTONE },
  ],
]);

export function textBody(text: string, expireAt = 0): RowBody {
  return { kind: KIND_STRING, value: bytesOf(text), expireAt };
}

export function textOf(value: unknown): string | undefined {
  return value === undefined ? undefined : byteString(rowValue(value as Row));
}
