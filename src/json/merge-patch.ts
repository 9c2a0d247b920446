/** JSON Merge Patch (RFC 7396). The patch and the target are each scanned once, however deeply they are nested. */

import { type ByteString, ByteWriter, byteString, isTextAt } from '../base/bytes.ts';
import {
  CLOSE_OBJECT,
  COMMA,
  endOfString,
  endOfValue,
  hasChildren,
  type JsonText,
  OPEN_OBJECT,
} from './spans.ts';

/** A value of the patch: the changes of an object's members, by their names with quotes and colon; a new value; or a removal. */
type Change = Map<ByteString, Change> | JsonText | null;

/** Returns the patched value. Members keep their places, and new ones follow them. @param target undefined if there is none */
export function mergePatched(target: JsonText | undefined, patch: JsonText): JsonText {
  if (patch[0] !== OPEN_OBJECT) return patch;
  const changes = new Map<ByteString, Change>();
  readChanges(patch, 0, changes);
  const out = new ByteWriter((target?.length ?? 0) + patch.length);
  writeMerged(out, changes, target?.[0] === OPEN_OBJECT ? target : undefined, 0);
  return out.view();
}

/** Returns the end of the object at `start`. @param visit gets a name and the start of its value, and returns the end of that value */
function visitMembers(
  text: JsonText,
  start: number,
  visit: (name: ByteString, start: number) => number,
): number {
  if (!hasChildren(text, start)) return start + 2;
  let at = start;
  do {
    const valueStart = endOfString(text, at + 1) + 1;
    at = visit(byteString(text, at + 1, valueStart), valueStart);
  } while (text[at] === COMMA);
  return at + 1;
}

function readChanges(patch: JsonText, objectStart: number, changes: Map<ByteString, Change>): number {
  return visitMembers(patch, objectStart, (name, start) => {
    if (patch[start] === OPEN_OBJECT) {
      const inner = new Map<ByteString, Change>();
      changes.set(name, inner);
      return readChanges(patch, start, inner);
    }
    const end = endOfValue(patch, start);
    changes.set(name, isTextAt(patch, start, 'null') ? null : patch.subarray(start, end));
    return end;
  });
}

/** Consumes the changes, and returns the end of the target's object. @param target undefined if there is no object to change */
function writeMerged(
  out: ByteWriter,
  changes: Map<ByteString, Change>,
  target: JsonText | undefined,
  objectStart: number,
): number {
  out.u8(OPEN_OBJECT);
  const first = out.length;
  const writeName = (name: ByteString): void => {
    if (out.length > first) out.u8(COMMA);
    out.rawText(name);
  };
  const writeMember = (name: ByteString, change: Change): void => {
    if (change === null) return;
    writeName(name);
    if (change instanceof Map) writeMerged(out, change, undefined, 0);
    else out.raw(change);
  };
  const objectEnd =
    target === undefined
      ? 0
      : visitMembers(target, objectStart, (name, start) => {
          const change = changes.get(name);
          changes.delete(name);
          if (change instanceof Map && target[start] === OPEN_OBJECT) {
            writeName(name);
            return writeMerged(out, change, target, start);
          }
          const end = endOfValue(target, start);
          writeMember(name, change === undefined ? target.subarray(start, end) : change);
          return end;
        });
  for (const [name, change] of changes) writeMember(name, change);
  out.u8(CLOSE_OBJECT);
  return objectEnd;
}
