/** JSON Pointer (RFC 6901), and the selection of fields. */

import { type ByteString, ByteWriter, byteString } from '../base/bytes.ts';
import type { Steps } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import { DEPTH_MAX, stringText } from './canonical.ts';
import { JsonError } from './error.ts';
import type { Outline } from './outline.ts';
import { PATH_BYTES_MAX } from './path-parser.ts';
import { COMMA, isContainer, type JsonText, OPEN_ARRAY, type Span, textAt } from './spans.ts';

/** The unescaped member names and array indexes that lead to a value. It is empty for the whole document. */
export type Pointer = readonly string[];

const childUnits = 96;

/** Quotes a caller's text for an error message. */
export function quoted(text: string): string {
  return JSON.stringify(text.length > 100 ? `${text.slice(0, 100)}…` : text);
}

/** @throws JsonError */
export function parsePointer(text: string): Pointer {
  if (text.length > PATH_BYTES_MAX)
    throw new JsonError(`the path ${quoted(text)} has more than ${PATH_BYTES_MAX} characters`);
  if (text !== '' && !text.startsWith('/'))
    throw new JsonError(`the path ${quoted(text)} must be empty or begin with a slash, as in /stock/berlin`);
  const badEscape = text.search(/~(?![01])/);
  if (badEscape >= 0)
    throw new JsonError(
      `the path ${quoted(text)} has an invalid escape at column ${badEscape + 1}: write ~0 for a tilde, and ~1 for a slash`,
    );
  const tokens = text.split('/', DEPTH_MAX + 2).slice(1);
  if (tokens.length > DEPTH_MAX)
    throw new JsonError(`the path ${quoted(text)} has more than ${DEPTH_MAX} levels`);
  return tokens.map((token) => token.replaceAll('~1', '/').replaceAll('~0', '~'));
}

export function formatPointer(pointer: Pointer): string {
  return pointer.map((token) => `/${token.replaceAll('~', '~0').replaceAll('/', '~1')}`).join('');
}

/** Returns a token as a canonical JSON string, or else as an index, which is a decimal number without leading zeros. */
export function keyOf(token: string, isIndex: boolean): JsonText | number | undefined {
  if (!isIndex) return stringText(token);
  return /^(0|[1-9]\d*)$/.test(token) ? Number(token) : undefined;
}

/** Returns undefined if there is no such value. */
export function spanAt(document: Outline, pointer: Pointer, budget: WorkBudget): Span | undefined {
  let start = 0;
  for (const token of pointer) {
    const key = keyOf(token, document.text[start] === OPEN_ARRAY);
    const at = key === undefined ? -1 : document.find(start, key, budget);
    if (at < 0) return undefined;
    start = document.valueAt(start, at, budget);
  }
  return { start, end: document.endOf(start, budget) };
}

/**
 * Returns a value with only some of its members, in their order. A field below an array applies to each element. A missing
 * member is omitted, and a scalar is returned whole.
 */
export function* withFields(
  document: Outline,
  root: Span,
  fields: readonly Pointer[],
  budget: WorkBudget,
): Steps<JsonText> {
  const out = new ByteWriter(64);
  yield* writeFields(out, document, root, treeOf(fields), budget);
  return out.view();
}

function* writeFields(
  out: ByteWriter,
  document: Outline,
  value: Span,
  tree: FieldTree,
  budget: WorkBudget,
): Steps<void> {
  const { text } = document;
  const parent = value.start;
  const opening = text[parent]!;
  if (tree.isWhole || !isContainer(opening)) return out.raw(textAt(text, value));
  out.u8(opening);
  const first = out.length;
  for (let at = document.nextChild(parent); at >= 0;) {
    const start = document.valueAt(parent, at, budget);
    const end = document.endOf(start, budget);
    const inner = opening === OPEN_ARRAY ? tree : tree.members.get(byteString(text, at, start - 1));
    if (inner !== undefined) {
      if (out.length > first) out.u8(COMMA);
      out.raw(text.subarray(at, start));
      yield* writeFields(out, document, { start, end }, inner, budget);
    }
    at = document.nextChild(parent, end);
    budget.spend(childUnits);
    if (budget.isPauseDue()) yield;
  }
  out.u8(text[value.end - 1]!);
}

interface FieldTree {
  isWhole: boolean;
  /** By their names as canonical JSON strings. */
  readonly members: Map<ByteString, FieldTree>;
}

function treeOf(fields: readonly Pointer[]): FieldTree {
  const newTree = (): FieldTree => ({ isWhole: false, members: new Map() });
  const memberOf = ({ members }: FieldTree, name: string): FieldTree =>
    members.getOrInsertComputed(byteString(stringText(name)), newTree);
  const root = newTree();
  for (const field of fields) field.reduce(memberOf, root).isWhole = true;
  return root;
}
