/** Adds whitespace to canonical text, as the options INDENT, NEWLINE and SPACE of `JSON.GET` ask. */

import { ByteWriter } from '../base/bytes.ts';
import type { Steps } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import {
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  COLON,
  COMMA,
  endOfString,
  type JsonText,
  OPEN_ARRAY,
  OPEN_OBJECT,
  QUOTE,
} from './spans.ts';

export interface Whitespace {
  /** Begins a line, once for each level of nesting. */
  readonly indent: Uint8Array;
  readonly newline: Uint8Array;
  /** Follows the colon of a member. */
  readonly space: Uint8Array;
}

const tokenUnits = 32;

/** Empty arrays and objects stay on one line. Returns undefined if the result would be longer than `bytesMax`. */
export function* formatted(
  text: JsonText,
  whitespace: Whitespace,
  bytesMax: number,
  budget: WorkBudget,
): Steps<Uint8Array | undefined> {
  const { indent, newline, space } = whitespace;
  budget.allowFor(text);
  const out = new ByteWriter(text.length);
  let [depth, left] = [0, bytesMax - text.length];
  const breakLine = (): void => {
    left -= newline.length + depth * indent.length;
    if (left < 0) return;
    budget.spend(tokenUnits + (indent.length === 0 ? 0 : depth));
    out.raw(newline);
    for (let level = indent.length === 0 ? 0 : depth; level > 0; level--) out.raw(indent);
  };
  for (let at = 0; at < text.length && left >= 0; at++) {
    if (budget.isPauseDue()) yield;
    const byte = text[at]!;
    if (byte === QUOTE) {
      const end = endOfString(text, at);
      out.raw(text.subarray(at, end));
      budget.spend(tokenUnits + end - at);
      at = end - 1;
      continue;
    }
    if (isClosing(byte)) {
      depth--;
      breakLine();
    }
    out.u8(byte);
    if (byte === COMMA) breakLine();
    else if (byte === COLON) {
      left -= space.length;
      out.raw(space);
    } else if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) {
      if (isClosing(text[at + 1]!)) out.u8(text[++at]!);
      else {
        depth++;
        breakLine();
      }
    }
  }
  return left < 0 ? undefined : out.view();
}

function isClosing(byte: number): boolean {
  return byte === CLOSE_ARRAY || byte === CLOSE_OBJECT;
}
