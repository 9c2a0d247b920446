/** The JSON commands that read values of any type, and the members of objects. */

import { BYTES_EMPTY, ByteWriter, byteString, utf8Text } from '../../base/bytes.ts';
import { type Steps, stepsOf } from '../../base/steps.ts';
import { stringText } from '../../json/canonical.ts';
import { formatted, type Whitespace } from '../../json/format.ts';
import { Outline } from '../../json/outline.ts';
import type { JsonPath } from '../../json/path.ts';
import { isLegacyPath } from '../../json/path-parser.ts';
import {
  CLOSE_OBJECT,
  COLON,
  COMMA,
  endOfString,
  type JsonText,
  OPEN_OBJECT,
  type Span,
  textAt,
  typeAt,
} from '../../json/spans.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_JSON } from '../../rows/names.ts';
import { isWord, refuse } from '../arguments.ts';
import { arityError, errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { type Budget, refuseLongReply } from './budget.ts';
import {
  ERROR_NO_DOCUMENT,
  ERROR_NO_PATH,
  expectArgumentsUpTo,
  pathError,
  pathOf,
  readingDocument,
  readingDocuments,
  storedText,
  valueTypeError,
} from './documents.ts';
import { arrayText, type Expansion, expanded, expansionAt, stringReply } from './replies.ts';
import { type Reading, readingSelected, readSelected } from './selections.ts';

interface GetOptions {
  readonly paths: Uint8Array[];
  whitespace: Whitespace | undefined;
  expansion: Expansion | undefined;
}

const noWhitespace: Whitespace = { indent: BYTES_EMPTY, newline: BYTES_EMPTY, space: BYTES_EMPTY };
const valuedOptions = ['INDENT', 'NEWLINE', 'SPACE', 'FORMAT'];

/** Options and paths may come in any order. */
function getOptionsOf(call: Call): GetOptions {
  const { args } = call;
  const options: GetOptions = { paths: [], whitespace: undefined, expansion: undefined };
  for (let at = 2; at < args.length; at++) {
    const argument = args[at]!;
    const option = valuedOptions.find((word) => isWord(argument, word));
    if (option === undefined) {
      // Clients of RedisJSON 1 send NOESCAPE, which has become the default.
      if (!isWord(argument, 'NOESCAPE')) options.paths.push(argument);
    } else if (++at === args.length) refuse(arityError(call.command));
    else if (option === 'FORMAT') options.expansion = expansionAt(call, at, 'STRING');
    else options.whitespace = { ...(options.whitespace ?? noWhitespace), [option.toLowerCase()]: args[at]! };
  }
  return options;
}

/** Returns the array of the selected values, or with `isLegacy` the first one, if there is any. */
function* selectedText(
  document: Outline,
  path: JsonPath,
  isLegacy: boolean,
  budget: Budget,
): Steps<JsonText | undefined> {
  const matches = yield* path.select(document, budget);
  if (!isLegacy) return arrayText(document.text, matches, budget);
  const first = matches[0] && textAt(document.text, matches[0]);
  budget.reply(first?.length ?? 0);
  return first;
}

/** Returns an object with a member for each path. One `$` path makes all of them select arrays. */
function* textByPath(document: Outline, paths: readonly Uint8Array[], budget: Budget): Steps<JsonText> {
  const isLegacy = paths.every(isLegacyPath);
  const seen = new Set<string>();
  const out = new ByteWriter();
  let isComplete = true;
  for (const path of paths) {
    if (budget.isPauseDue()) yield;
    const parsed = pathOf(path, budget);
    if (seen.size === seen.add(byteString(path)).size) continue;
    const name = stringText(utf8Text(path));
    budget.reply(name.length);
    const selected = yield* selectedText(document, parsed, isLegacy, budget);
    // An invalid path is reported before a missing one.
    isComplete &&= selected !== undefined;
    out.u8(out.length === 0 ? OPEN_OBJECT : COMMA);
    out.raw(name);
    out.u8(COLON);
    out.raw(selected ?? BYTES_EMPTY);
  }
  out.u8(CLOSE_OBJECT);
  return isComplete ? out.view() : refuse(ERROR_NO_PATH);
}

function* expandedMatches(
  document: Outline,
  path: JsonPath,
  expansion: Expansion,
  budget: Budget,
): Steps<RespValue> {
  const values: RespValue[] = [];
  for (const match of yield* path.select(document, budget)) {
    values.push(yield* stepsOf(expanded(document, match, expansion, budget)));
    if (budget.isPauseDue()) yield;
  }
  return values;
}

const pathsMax = 1024;
const errorManyPaths = errorReply(`ERR JSON.GET takes at most ${pathsMax} paths; request fewer at a time`);

function* get(call: Call, document: Outline | undefined, budget: Budget): Steps<RespValue> {
  const { paths, whitespace, expansion } = getOptionsOf(call);
  if (paths.length > pathsMax) refuse(errorManyPaths);
  const first = pathOf(paths[0], budget);
  if (document === undefined) return null;
  if (expansion !== undefined) {
    const lists = [yield* expandedMatches(document, first, expansion, budget)];
    for (const path of paths.slice(1)) {
      if (budget.isPauseDue()) yield;
      lists.push(yield* expandedMatches(document, pathOf(path, budget), expansion, budget));
    }
    return lists;
  }
  const bytesMax = budget.replyBytesLeft;
  const selected = yield* paths.length > 1
    ? textByPath(document, paths, budget)
    : selectedText(document, first, first.isLegacy, budget);
  if (selected === undefined) return ERROR_NO_PATH;
  if (whitespace === undefined) return selected;
  return (yield* formatted(selected, whitespace, bytesMax, budget)) ?? refuseLongReply();
}

/** As in MGET, a key of another type counts as missing. */
function* getMany({ args }: Call, budget: Budget, ...collections: readonly Collection[]): Steps<RespValue> {
  const path = pathOf(args.at(-1), budget);
  const replies: RespValue[] = [];
  const unread = new Set(collections);
  for (const collection of collections) {
    const text = collection.kind === KIND_JSON ? storedText(collection) : undefined;
    if (text !== undefined && unread.delete(collection)) budget.allowFor(text);
    replies.push((text && (yield* selectedText(new Outline(text), path, path.isLegacy, budget))) ?? null);
    if (budget.isPauseDue()) yield;
  }
  return replies;
}

const types: Reading = { read: ({ text }, value) => typeAt(text, value), noKey: [null, null], noValue: null };

function* type(call: Call, document: Outline | undefined, budget: Budget): Steps<RespValue> {
  expectArgumentsUpTo(call, 3);
  const reply = yield* readSelected(document, pathOf(call.args[2], budget), types, budget);
  return call.session.protocol === 3 ? [reply] : reply;
}

function* namesOf(document: Outline, { start: object }: Span, budget: Budget): Steps<RespValue | undefined> {
  const { text } = document;
  if (text[object] !== OPEN_OBJECT) return undefined;
  const members = document.childrenOf(object, budget);
  const names: RespValue[] = [];
  while (names.length < members.count) {
    const start = members.startOf(names.length);
    names.push(stringReply(text, { start, end: endOfString(text, start) }, budget));
    if (budget.isPauseDue()) yield;
  }
  return names;
}

const errorNoObject = pathError('not an object');

export const JSON_READ_HANDLERS: HandlerTable = {
  'json.get': readingDocument(get),
  'json.mget': readingDocuments(getMany),
  'json.type': readingDocument(type),
  'json.resp': readingSelected({
    read: (document, value, budget) => expanded(document, value, 'RESP', budget),
    noKey: [null, null],
  }),
  'json.debug|memory': readingSelected({ read: (_, { start, end }) => end - start, noKey: [[], 0] }, 3),
  'json.objkeys': readingSelected({
    read: namesOf,
    noKey: [ERROR_NO_DOCUMENT, null],
    noValue: null,
    otherType: errorNoObject,
  }),
  'json.objlen': readingSelected({
    read: (document, { start }, budget) =>
      document.text[start] === OPEN_OBJECT ? document.childrenOf(start, budget).count : undefined,
    noKey: [errorNoObject, null],
    noValue: null,
    otherType: valueTypeError('object'),
  }),
};
