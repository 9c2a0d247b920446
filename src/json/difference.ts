/** Finds the innermost value that contains all differences between two texts. It reads little beyond their equal beginning. */

import { WorkBudget } from './budget.ts';
import { Outline } from './outline.ts';
import {
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  COLON,
  COMMA,
  endOfString,
  isContainer,
  type JsonText,
  OPEN_ARRAY,
  QUOTE,
} from './spans.ts';

export interface Difference {
  /** The indexes, and the names as JSON strings, that lead to the value in both texts. */
  readonly keys: readonly (JsonText | number)[];
  readonly before: JsonText;
  readonly after: JsonText;
}

/** The current child of an open array or object. `start` is -1 while its name is being read. */
interface Level {
  readonly isArray: boolean;
  index: number;
  nameStart: number;
  start: number;
}

/** Returns the number of equal bytes at the beginnings of two texts, or with `direction` -1 at their ends. */
function equalLength(a: JsonText, b: JsonText, direction: 1 | -1): number {
  const [x, y] = [a, b].map(({ buffer, byteOffset, length }) => new DataView(buffer, byteOffset, length)) as [
    DataView,
    DataView,
  ];
  const [inA, inB] = direction === 1 ? [0, 0] : [a.length - 4, b.length - 4];
  const most = Math.min(a.length, b.length);
  let count = 0;
  while (count + 4 <= most && x.getInt32(inA + direction * count) === y.getInt32(inB + direction * count))
    count += 4;
  const isEqualAt = (at: number): boolean => a.at(at) === b.at(at);
  while (count < most && isEqualAt(direction === 1 ? count : -1 - count)) count++;
  return count;
}

function levelsAt(text: JsonText, position: number): Level[] {
  const levels: Level[] = [];
  for (let at = 0; at < position;) {
    const byte = text[at]!;
    at = byte === QUOTE ? endOfString(text, at) : at + 1;
    if (isContainer(byte)) {
      const isArray = byte === OPEN_ARRAY;
      levels.push({ isArray, index: 0, nameStart: at, start: isArray ? at : -1 });
    } else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) levels.pop();
    else if (byte === COLON) levels.at(-1)!.start = at;
    else if (byte === COMMA) {
      const level = levels.at(-1)!;
      level.index++;
      level.nameStart = at;
      level.start = level.isArray ? at : -1;
    }
  }
  return levels;
}

/** @param isUsable returns false if the result must be a value around this one */
export function differenceOf(
  before: JsonText,
  after: JsonText,
  isUsable: (keys: Difference['keys']) => boolean,
): Difference {
  const levels = levelsAt(before, equalLength(before, after, 1));
  const equalTail = equalLength(before, after, -1);
  const [old, outline, budget] = [new Outline(before), new Outline(after), new WorkBudget()];
  const keys = levels.map(({ isArray, index, nameStart, start }) =>
    isArray ? index : before.subarray(nameStart, start - 1),
  );
  for (; keys.length > 0; keys.pop()) {
    const { start } = levels[keys.length - 1]!;
    if (start < 0) continue;
    const [oldEnd, end] = [old.endOf(start, budget), outline.endOf(start, budget)];
    const tail = after.length - end;
    // An empty array has no element at its start.
    if (end === start || oldEnd === start || tail > equalTail || before.length - oldEnd !== tail) continue;
    if (isUsable(keys))
      return { keys, before: before.subarray(start, oldEnd), after: after.subarray(start, end) };
  }
  return { keys, before, after };
}
