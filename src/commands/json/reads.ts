/** The JSON commands that read values of any type, and the members of objects. */

import { BYTES_EMPTY, ByteWriter, utf8Text } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import { stringText } from '../../json/canonical.ts';
import { formatted, type Whitespace } from '../../json/format.ts';
import type { JsonPath } from '../../json/path.ts';
import {
  CLOSE_OBJECT,
  COLON,
  COMMA,
  childrenOf,
  type JsonText,
  nameSpanOf,
  OPEN_OBJECT,
  rootOf,
  textAt,
  typeAt,
} from '../../json/spans.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_JSON } from '../../rows/names.ts';
import { isWord, refuse } from '../arguments.ts';
import { arityError, errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { childCount } from './arrays.ts';
import { Budget, refuseLongReply } from './budget.ts';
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
function selectedText(
  text: JsonText,
  path: JsonPath,
  isLegacy: boolean,
  budget: Budget,
): JsonText | undefined {
  const matches = budget.select(path, text);
  if (!isLegacy) return arrayText(text, matches, budget);
  const first = matches[0] && textAt(text, matches[0]);
  budget.reply(first?.length ?? 0);
  return first;
}

/** Returns an object with a member for each path. One `$` path makes all of them select arrays. */
function textByPath(text: JsonText, written: readonly Uint8Array[], budget: Budget): JsonText {
  const paths = new Map(written.map((path) => [utf8Text(path), pathOf(path)]));
  const isLegacy = paths.values().every((path) => path.isLegacy);
  const out = new ByteWriter();
  for (const [name, path] of paths) {
    out.u8(out.length === 0 ? OPEN_OBJECT : COMMA);
    out.raw(stringText(name));
    out.u8(COLON);
    out.raw(selectedText(text, path, isLegacy, budget) ?? refuse(ERROR_NO_PATH));
  }
  out.u8(CLOSE_OBJECT);
  return out.view();
}

const pathsMax = 1024;
const errorManyPaths = errorReply(`ERR JSON.GET takes at most ${pathsMax} paths; request fewer at a time`);

function get(call: Call, text: JsonText | undefined): RespValue {
  const { paths, whitespace, expansion } = getOptionsOf(call);
  if (paths.length > pathsMax) refuse(errorManyPaths);
  const first = pathOf(paths[0]);
  if (text === undefined) return null;
  const budget = new Budget();
  if (expansion !== undefined) {
    return [first, ...paths.slice(1).map((path) => pathOf(path))].map((path) =>
      budget.select(path, text).map((match) => expanded(textAt(text, match), expansion, budget)),
    );
  }
  const bytesMax = budget.replyBytesLeft;
  const selected =
    paths.length > 1 ? textByPath(text, paths, budget) : selectedText(text, first, first.isLegacy, budget);
  if (selected === undefined) return ERROR_NO_PATH;
  return whitespace === undefined
    ? selected
    : (formatted(selected, whitespace, bytesMax) ?? refuseLongReply());
}

/** As in MGET, a key of another type counts as missing. */
function* getMany({ args }: Call, ...collections: readonly Collection[]): Steps<RespValue> {
  const path = pathOf(args.at(-1));
  const budget = new Budget();
  const replies: RespValue[] = [];
  const unread = new Set(collections);
  for (const collection of collections) {
    const text = collection.kind === KIND_JSON ? storedText(collection) : undefined;
    if (text !== undefined && unread.delete(collection)) budget.extendFor(text);
    replies.push((text && selectedText(text, path, path.isLegacy, budget)) ?? null);
    yield;
  }
  return replies;
}

const types: Reading = { read: (value) => typeAt(value, rootOf(value)), noKey: [null, null], noValue: null };

function type(call: Call, text: JsonText | undefined): RespValue {
  expectArgumentsUpTo(call, 3);
  const reply = readSelected(text, pathOf(call.args[2]), types);
  return call.session.protocol === 3 ? [reply] : reply;
}

function namesOf(value: JsonText, budget: Budget): RespValue | undefined {
  if (value[0] !== OPEN_OBJECT) return undefined;
  return Array.from(childrenOf(value, rootOf(value)), (child) =>
    stringReply(value, nameSpanOf(child), budget),
  );
}

const errorNoObject = pathError('not an object');

export const JSON_READ_HANDLERS: HandlerTable = {
  'json.get': readingDocument(get),
  'json.mget': readingDocuments(getMany),
  'json.type': readingDocument(type),
  'json.resp': readingSelected({
    read: (value, budget) => expanded(value, 'RESP', budget),
    noKey: [null, null],
  }),
  'json.debug|memory': readingSelected({ read: ({ length }) => length, noKey: [[], 0] }, 3),
  'json.objkeys': readingSelected({
    read: namesOf,
    noKey: [ERROR_NO_DOCUMENT, null],
    noValue: null,
    otherType: errorNoObject,
  }),
  'json.objlen': readingSelected({
    read: (value) => (value[0] === OPEN_OBJECT ? childCount(value) : undefined),
    noKey: [errorNoObject, null],
    noValue: null,
    otherType: valueTypeError('object'),
  }),
};
