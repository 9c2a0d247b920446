/** The JSON commands that set, merge, delete and clear values of any type. */

import { bytesOf } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import { mergePatched } from '../../json/merge-patch.ts';
import type { JsonPath, Match } from '../../json/path.ts';
import { COLON, type JsonText, numberAt, typeAt } from '../../json/spans.ts';
import { addition, checkDepth, removal, replacement, type Splice, spliced } from '../../json/splices.ts';
import { type ErrorReply, OK, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { setDocument } from '../../rows/document.ts';
import { isWord, refuse, syntaxError } from '../arguments.ts';
import { arityError, errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { Budget } from './budget.ts';
import {
  ERROR_NO_DOCUMENT,
  ERROR_NO_PATH,
  expectArgumentsUpTo,
  jsonOf,
  pathOf,
  storedText,
  writingDocuments,
} from './documents.ts';
import { edited } from './selections.ts';

const errorNotRoot = errorReply('ERR new objects must be created at the root');
const errorIndefinite = errorReply('ERR wrong static path');
const errorNoElement = errorReply('ERR array index out of range');
const errorFormat = errorReply('ERR wrong format');

type Condition = 'NX' | 'XX' | undefined;

/** Parses the options of JSON.SET and JSON.MERGE. FORMAT names the encoding of the value, which must be text. */
function conditionOf({ args }: Call): Condition {
  let condition: Condition;
  for (let at = 4; at < args.length; at++) {
    const word = (['NX', 'XX', 'FORMAT'] as const).find((each) => isWord(args[at]!, each)) ?? syntaxError();
    if (word !== 'FORMAT') condition = condition === undefined ? word : syntaxError();
    else if (++at === args.length) syntaxError();
    else if (!isWord(args[at]!, 'JSON') && !isWord(args[at]!, 'STRING')) refuse(errorFormat);
  }
  return condition;
}

/** Returns the matches that no other one contains, each once. */
function outermost(matches: readonly Match[]): readonly Match[] {
  if (matches.length < 2) return matches;
  const kept: Match[] = [];
  for (const match of matches.toSorted((a, b) => a.start - b.start))
    if (match.start >= (kept.at(-1)?.end ?? 0)) kept.push(match);
  return kept;
}

function checkDepthAt(matches: readonly Match[], value: JsonText): void {
  checkDepth(
    matches.reduce((deepest, { depth }) => Math.max(deepest, depth), 0),
    value,
  );
}

/** Adds the member that a path names and does not select. Returns undefined if its parent is missing, or no object. */
function withMember(text: JsonText, path: JsonPath, value: JsonText, budget: Budget): JsonText | undefined {
  if (!path.isDefinite) refuse(errorIndefinite);
  const { parent, name } = path.creates ?? refuse(errorNoElement);
  const [object] = budget.select(parent, text);
  if (object === undefined || typeAt(text, object) !== 'object') return undefined;
  checkDepth(object.depth + 1, value);
  return spliced(text, [addition(object, name, value)]);
}

/** Returns the document after a JSON.SET, or undefined if that sets nothing. */
function withValue(
  text: JsonText | undefined,
  path: JsonPath,
  value: JsonText,
  budget: Budget,
  condition?: Condition,
): JsonText | undefined {
  if (text === undefined) return condition === 'XX' ? undefined : path.isRoot ? value : refuse(errorNotRoot);
  if (path.isRoot) return condition === 'NX' ? undefined : value;
  const matches = outermost(budget.select(path, text));
  if (matches.length === 0) return condition === 'XX' ? undefined : withMember(text, path, value, budget);
  if (condition === 'NX') return path.isDefinite ? undefined : refuse(errorIndefinite);
  checkDepthAt(matches, value);
  return spliced(
    text,
    matches.map((match) => replacement(match, value)),
  );
}

function stored(collection: Collection, text: JsonText | undefined): RespValue {
  if (text === undefined) return null;
  setDocument(collection, text);
  return OK;
}

function set(call: Call, collection: Collection): RespValue {
  const condition = conditionOf(call);
  const text = storedText(collection);
  const [path, value] = [pathOf(call.args[2]), jsonOf(call.args[3]!)];
  return stored(collection, withValue(text, path, value, new Budget(), condition));
}

/** Each triple sees the earlier ones. If one cannot be set, none is. */
function* setMany({ args, command }: Call, ...collections: readonly Collection[]): Steps<RespValue> {
  if (args.length % 3 !== 1) refuse(arityError(command));
  const budget = new Budget();
  // A collection would keep every intermediate document for its rollback.
  const documents = new Map<Collection, JsonText>();
  for (const [at, collection] of collections.entries()) {
    const text = documents.get(collection) ?? storedText(collection);
    if (text !== undefined && !documents.has(collection)) budget.extendFor(text);
    const [path, value] = [pathOf(args[3 * at + 2]), jsonOf(args[3 * at + 3]!)];
    const changed = withValue(text, path, value, budget) ?? refuse(errorNoParent(at));
    if (!path.isRoot) budget.scan(changed.length);
    documents.set(collection, changed);
    yield;
  }
  for (const [collection, text] of documents) setDocument(collection, text);
  return OK;
}

function errorNoParent(triple: number): ErrorReply {
  return errorReply(`${ERROR_NO_PATH.text}: path ${triple + 1} is not within an object; nothing was written`);
}

/** As in Redis, a value that the command creates is the patch itself, with its nulls. */
function merge(call: Call, collection: Collection): RespValue {
  if (conditionOf(call) !== undefined) syntaxError();
  const text = storedText(collection);
  const [path, patch] = [pathOf(call.args[2]), jsonOf(call.args[3]!)];
  if (text === undefined) return stored(collection, path.isRoot ? patch : refuse(errorNotRoot));
  const budget = new Budget();
  const matches = budget.select(path, text);
  if (matches.length === 0) return stored(collection, withMember(text, path, patch, budget));
  checkDepthAt(matches, patch);
  // Each match reads the patch again. A colon in a string only raises the estimate.
  const members = matches.length > 1 ? patch.reduce((count, byte) => count + Number(byte === COLON), 0) : 0;
  budget.visit((matches.length - 1) * members);
  const merged = edited(text, matches, budget, (value) => {
    budget.scan(patch.length);
    return mergePatched(value, patch);
  });
  return stored(collection, merged);
}

/** As in Redis, a document that loses its last member or element is deleted. */
function remove(call: Call, collection: Collection): RespValue {
  expectArgumentsUpTo(call, 3);
  const text = storedText(collection);
  const path = pathOf(call.args[2]);
  if (text === undefined) return 0;
  const matches = outermost(new Budget().select(path, text));
  if (matches.length === 0) return 0;
  const rest = matches[0]!.depth === 0 ? undefined : spliced(text, matches.map(removal));
  if (rest === undefined || rest.length === 2) collection.clear();
  else setDocument(collection, rest);
  return matches.length;
}

const [zero, emptyArray, emptyObject] = [bytesOf('0'), bytesOf('[]'), bytesOf('{}')];

/** Returns undefined if there is nothing to clear. */
function clearing(text: JsonText, match: Match): Splice | undefined {
  const type = typeAt(text, match);
  if (type === 'integer' || type === 'number')
    return Number(numberAt(text, match)) === 0 ? undefined : replacement(match, zero);
  if ((type !== 'array' && type !== 'object') || match.end - match.start === 2) return undefined;
  return replacement(match, type === 'array' ? emptyArray : emptyObject);
}

function clear(call: Call, collection: Collection): RespValue {
  expectArgumentsUpTo(call, 3);
  const text = storedText(collection) ?? refuse(ERROR_NO_DOCUMENT);
  const matches = outermost(new Budget().select(pathOf(call.args[2]), text));
  const splices = matches.flatMap((match) => clearing(text, match) ?? []);
  if (splices.length > 0) setDocument(collection, spliced(text, splices));
  return splices.length;
}

export const JSON_WRITE_HANDLERS: HandlerTable = {
  'json.set': writingDocuments(set),
  'json.mset': writingDocuments(setMany),
  'json.merge': writingDocuments(merge),
  'json.del': writingDocuments(remove),
  'json.forget': writingDocuments(remove),
  'json.clear': writingDocuments(clear),
};
