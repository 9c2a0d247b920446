/** Converts JSON values to replies: text, or RESP's own types. */

import { ByteWriter, byteString, utf8Bytes } from '../../base/bytes.ts';
import { isSteps, type Steps, type Stepwise } from '../../base/steps.ts';
import type { Outline } from '../../json/outline.ts';
import {
  BACKSLASH,
  CLOSE_ARRAY,
  COMMA,
  type JsonText,
  numberAt,
  OPEN_ARRAY,
  type Span,
  stringAt,
  textAt,
  typeAt,
} from '../../json/spans.ts';
import { DoubleReply, MapReply, type RespValue, SimpleString } from '../../resp/value.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call } from '../table/command.ts';
import type { Budget } from './budget.ts';

/** Returns the JSON array of some values of a document. */
export function arrayText(text: JsonText, spans: readonly Span[], budget: Budget): JsonText {
  let bytes = 2;
  for (const { start, end } of spans) bytes += end - start + 1;
  budget.reply(bytes);
  const out = new ByteWriter(bytes);
  out.u8(OPEN_ARRAY);
  for (const span of spans) {
    if (out.length > 1) out.u8(COMMA);
    out.raw(textAt(text, span));
  }
  out.u8(CLOSE_ARRAY);
  return out.view();
}

/** Returns the content of a JSON string. */
export function stringReply(text: JsonText, span: Span, budget: Budget): Uint8Array {
  budget.reply(span.end - span.start);
  budget.spend(span.end - span.start);
  const content = text.subarray(span.start + 1, span.end - 1);
  return content.includes(BACKSLASH) ? utf8Bytes(stringAt(text, span)) : content;
}

/** An integer of RESP is signed, so Redis sends a larger one as a double. */
export function numberReply(value: bigint | number): RespValue {
  return typeof value === 'bigint' && value < 2n ** 63n ? value : new DoubleReply(Number(value));
}

const markers: ReadonlyMap<string, SimpleString> = new Map(
  ['[', '{', 'true', 'false'].map((word) => [word, new SimpleString(word)]),
);

/**
 * - `RESP`: as `JSON.RESP`. Arrays and objects are arrays that begin with their bracket.
 * - `EXPAND`: the types of RESP3.
 * - `EXPAND1`: likewise, but strings, arrays and objects stay JSON text.
 */
export type Expansion = 'RESP' | 'EXPAND' | 'EXPAND1';

export function expanded(
  document: Outline,
  value: Span,
  expansion: Expansion,
  budget: Budget,
): Stepwise<RespValue> {
  const { text } = document;
  const type = typeAt(text, value);
  if (type === 'string' && expansion !== 'EXPAND1') return stringReply(text, value, budget);
  budget.reply(expansion === 'EXPAND1' ? value.end - value.start : 0);
  if (type === 'null') return null;
  if (type === 'integer' || type === 'number') return numberReply(numberAt(text, value));
  if (type === 'boolean') {
    const word = byteString(text, value.start, value.end);
    return expansion === 'RESP' ? markers.get(word)! : word === 'true';
  }
  return expansion === 'EXPAND1'
    ? textAt(text, value)
    : expandedChildren(document, value.start, expansion, budget);
}

function* expandedChildren(
  document: Outline,
  parent: number,
  expansion: Expansion,
  budget: Budget,
): Steps<RespValue> {
  const { text } = document;
  const isArray = text[parent] === OPEN_ARRAY;
  const items: RespValue[] = expansion === 'RESP' ? [markers.get(isArray ? '[' : '{')!] : [];
  const pairs: [RespValue, RespValue][] = [];
  for (let at = document.nextChild(parent); at >= 0;) {
    const start = document.valueAt(parent, at, budget);
    const end = document.endOf(start, budget);
    const work = expanded(document, { start, end }, expansion, budget);
    const item = isSteps(work) ? yield* work : work;
    const name = isArray ? undefined : stringReply(text, { start: at, end: start - 1 }, budget);
    if (name === undefined) items.push(item);
    else if (expansion === 'RESP') items.push(name, item);
    else pairs.push([name, item]);
    at = document.nextChild(parent, end);
    if (budget.isPauseDue()) yield;
  }
  return isArray || expansion === 'RESP' ? items : new MapReply(pairs);
}

/**
 * Parses the argument of the option FORMAT, which needs RESP3. Returns undefined for JSON text.
 * @param textFormat the command's name for that
 */
export function expansionAt(call: Call, at: number, textFormat: string): Expansion | undefined {
  const format = call.text(at).toUpperCase();
  if (format !== textFormat && format !== 'EXPAND' && format !== 'EXPAND1')
    refuse(errorReply('ERR wrong reply format'));
  if (call.session.protocol !== 3) refuse(errorReply('ERR FORMAT argument is not supported on RESP2'));
  return format === 'EXPAND' || format === 'EXPAND1' ? format : undefined;
}
