/** JSON Merge Patch (RFC 7396). */

import { type ByteString, ByteWriter, byteString } from '../base/bytes.ts';
import {
  type Child,
  CLOSE_OBJECT,
  COMMA,
  childrenOf,
  type JsonText,
  OPEN_OBJECT,
  rootOf,
  textAt,
  typeAt,
} from './spans.ts';

/** Returns the patched value. Members keep their places, and new ones follow them. @param target undefined if there is none */
export function mergePatched(target: JsonText | undefined, patch: JsonText): JsonText {
  const out = new ByteWriter((target?.length ?? 0) + patch.length);
  writeMerged(out, target, patch);
  return out.view();
}

function writeMerged(out: ByteWriter, target: JsonText | undefined, patch: JsonText): void {
  if (patch[0] !== OPEN_OBJECT) {
    out.raw(patch);
    return;
  }
  const changes = new Map(childrenOf(patch, rootOf(patch)).map((child) => [nameOf(patch, child), child]));
  const first = out.length + 1;
  const writeMember = (name: ByteString, value: JsonText | undefined, change: Child | undefined): void => {
    if (change !== undefined && typeAt(patch, change) === 'null') return;
    if (out.length > first) out.u8(COMMA);
    out.rawText(name);
    if (change === undefined) out.raw(value!);
    else writeMerged(out, value, textAt(patch, change));
  };
  out.u8(OPEN_OBJECT);
  if (target?.[0] === OPEN_OBJECT)
    for (const child of childrenOf(target, rootOf(target))) {
      const name = nameOf(target, child);
      writeMember(name, textAt(target, child), changes.get(name));
      changes.delete(name);
    }
  for (const [name, change] of changes) writeMember(name, undefined, change);
  out.u8(CLOSE_OBJECT);
}

/** With its quotes and its colon. */
function nameOf(text: JsonText, { nameStart, start }: Child): ByteString {
  return byteString(text, nameStart, start);
}
