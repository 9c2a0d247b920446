/** JSON Pointer (RFC 6901), and the selection of fields. */

import { ByteWriter } from '../base/bytes.ts';
import { DEPTH_MAX, JsonError, stringText } from './canonical.ts';
import {
  type Child,
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  COMMA,
  childrenOf,
  type JsonText,
  memberOf,
  nameSpanOf,
  OPEN_ARRAY,
  OPEN_OBJECT,
  rootOf,
  type Span,
  stringAt,
} from './spans.ts';

/** The unescaped member names and array indexes that lead to a value. It is empty for the whole document. */
export type Pointer = readonly string[];

const scannedBytesMax = 64 * 1024 * 1024;
/** Visiting a child costs as much as scanning this many bytes. */
const childCostBytes = 64;

/** Bounds the work of one request. Each level of a pointer, and each change, passes over the enclosing value once. */
export class ScanBudget {
  #bytesLeft = scannedBytesMax;

  /** @throws JsonError */
  charge(bytes: number): void {
    this.#bytesLeft -= bytes;
    if (this.#bytesLeft >= 0) return;
    throw new JsonError(
      `the request would scan more than ${scannedBytesMax} bytes of JSON: send fewer operations at a time, or spread the value over several keys`,
    );
  }

  *childrenOf(text: JsonText, parent: Span): Generator<Child, void, void> {
    for (const child of childrenOf(text, parent)) {
      this.charge(childCostBytes + child.end - child.nameStart);
      yield child;
    }
  }
}

/** Quotes a caller's text for an error message. */
export function quoted(text: string): string {
  return JSON.stringify(text.length > 100 ? `${text.slice(0, 100)}…` : text);
}

/** @throws JsonError */
export function parsePointer(text: string): Pointer {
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

/** Returns undefined unless the token is a decimal number without leading zeros. */
export function indexOf(token: string): number | undefined {
  return /^(0|[1-9]\d*)$/.test(token) ? Number(token) : undefined;
}

export function childAt(text: JsonText, parent: Span, token: string, budget: ScanBudget): Child | undefined {
  if (text[parent.start] === OPEN_ARRAY) {
    const index = indexOf(token);
    return index === undefined ? undefined : budget.childrenOf(text, parent).find((_, at) => at === index);
  }
  budget.charge(parent.end - parent.start);
  return memberOf(text, parent, stringText(token));
}

/** Returns undefined if there is no such value. */
export function spanAt(text: JsonText, pointer: Pointer, budget: ScanBudget): Span | undefined {
  let span: Span | undefined = rootOf(text);
  for (const token of pointer) span &&= childAt(text, span, token, budget);
  return span;
}

/**
 * Returns a value with only some of its members, in their order. A field below an array applies to each element. A missing
 * member is omitted, and a scalar is returned whole.
 */
export function withFields(
  text: JsonText,
  root: Span,
  fields: readonly Pointer[],
  budget: ScanBudget,
): JsonText {
  const out = new ByteWriter(64);
  const write = (span: Span, { isWhole, members }: FieldTree): void => {
    const opening = text[span.start];
    if (isWhole || (opening !== OPEN_OBJECT && opening !== OPEN_ARRAY)) {
      out.raw(text.subarray(span.start, span.end));
      return;
    }
    out.u8(opening);
    const first = out.length;
    for (const child of budget.childrenOf(text, span)) {
      const tree =
        opening === OPEN_ARRAY ? { isWhole, members } : members.get(stringAt(text, nameSpanOf(child)));
      if (tree === undefined) continue;
      if (out.length > first) out.u8(COMMA);
      out.raw(text.subarray(child.nameStart, child.start));
      write(child, tree);
    }
    out.u8(opening === OPEN_ARRAY ? CLOSE_ARRAY : CLOSE_OBJECT);
  };
  write(root, treeOf(fields));
  return out.view();
}

interface FieldTree {
  isWhole: boolean;
  readonly members: Map<string, FieldTree>;
}

function treeOf(fields: readonly Pointer[]): FieldTree {
  const newTree = (): FieldTree => ({ isWhole: false, members: new Map() });
  const root = newTree();
  for (const field of fields)
    field.reduce((tree, name) => tree.members.getOrInsertComputed(name, newTree), root).isWhole = true;
  return root;
}
