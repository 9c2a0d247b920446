/**
 * Glob matching for KEYS, SCAN and PSUBSCRIBE: `*`, `?`, `[a-z]`, `[^a]` and `\x`. It keeps the quirks of
 * Redis's `stringmatchlen` (util.c): an unclosed `[` extends to the end of the pattern, `[z-a]` equals
 * `[a-z]`, and ranges compare bytes as signed chars.
 *
 * Matching backtracks only to the last `*`, which can absorb anything that an earlier one could. It needs no
 * recursion, and takes O(pattern length × text length) time.
 */

import type { ByteString } from './bytes.ts';

/** Longer patterns are rejected, because the cost of matching each key grows with the length. */
export const PATTERN_CHARS_MAX = 1024;

const star = 0x2a;
const question = 0x3f;
const open = 0x5b;
const close = 0x5d;
const caret = 0x5e;
const dash = 0x2d;
const backslash = 0x5c;

/** Returns true if the pattern matches everything, so that matching can be skipped. */
export function matchesAll(pattern: ByteString): boolean {
  return pattern === '*';
}

/** Returns true if the whole text matches the pattern. */
export function matchesGlob(pattern: ByteString, text: ByteString): boolean {
  if (text === '') return pattern === '';
  let at = 0;
  let position = 0;
  let starAt = -1;
  let starPosition = 0;
  while (position < text.length) {
    if (at < pattern.length && pattern.charCodeAt(at) === star) {
      starAt = ++at;
      starPosition = position;
      if (at === pattern.length) return true;
      continue;
    }
    const next = at < pattern.length ? matchOne(pattern, at, text.charCodeAt(position)) : -1;
    if (next >= 0) {
      at = next;
      position++;
      continue;
    }
    if (starAt < 0) return false;
    at = starAt;
    position = ++starPosition;
  }
  while (at < pattern.length && pattern.charCodeAt(at) === star) at++;
  return at === pattern.length;
}

/** Returns true if the text is the start of some text that matches the pattern. */
export function matchesGlobStart(pattern: ByteString, text: ByteString): boolean {
  let at = 0;
  for (let position = 0; position < text.length; position++) {
    if (pattern.charCodeAt(at) === star) return true;
    at = at < pattern.length ? matchOne(pattern, at, text.charCodeAt(position)) : -1;
    if (at < 0) return false;
  }
  return true;
}

/**
 * Matches one character against the pattern element at `at`. Returns the index of the next element, or -1 on
 * a mismatch.
 */
function matchOne(pattern: ByteString, at: number, char: number): number {
  const first = pattern.charCodeAt(at);
  if (first === question) return at + 1;
  if (first === open) return matchSet(pattern, at + 1, char);
  const from = first === backslash && at + 1 < pattern.length ? at + 1 : at;
  return pattern.charCodeAt(from) === char ? from + 1 : -1;
}

function matchSet(pattern: ByteString, start: number, char: number): number {
  const negated = pattern.charCodeAt(start) === caret;
  let at = negated ? start + 1 : start;
  let found = false;
  while (at < pattern.length) {
    const code = pattern.charCodeAt(at);
    if (code === backslash && at + 1 < pattern.length) {
      at++;
      if (pattern.charCodeAt(at) === char) found = true;
    } else if (code === close) {
      at++;
      return found !== negated ? at : -1;
    } else if (pattern.charCodeAt(at + 1) === dash && at + 2 < pattern.length) {
      if (isWithin(code, pattern.charCodeAt(at + 2), char)) found = true;
      at += 2;
    } else if (code === char) found = true;
    at++;
  }
  return found !== negated ? at : -1;
}

function isWithin(a: number, b: number, char: number): boolean {
  const from = signed(a);
  const to = signed(b);
  const value = signed(char);
  return value >= Math.min(from, to) && value <= Math.max(from, to);
}

function signed(byte: number): number {
  return byte < 0x80 ? byte : byte - 0x100;
}
