/** The JSON commands that set, merge, delete and clear values of any type. */

import { bytesOf } from '../../base/bytes.ts';
import { type Steps, thenInSteps } from '../../base/steps.ts';
import type { Draft } from '../../json/draft.ts';
import { mergeInto } from '../../json/merge-patch.ts';
import type { JsonPath } from '../../json/path.ts';
import { type JsonText, numberAt, rootOf } from '../../json/spans.ts';
import { type ErrorReply, OK, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { setDocument } from '../../rows/document.ts';
import { isWord, refuse, syntaxError } from '../arguments.ts';
import { arityError, errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import type { Budget } from './budget.ts';
import {
  ERROR_NO_DOCUMENT,
  ERROR_NO_PATH,
  expectArgumentsUpTo,
  jsonOf,
  pathOf,
  storedText,
  writingDocuments,
} from './documents.ts';
import { changeDocument } from './drafts.ts';
import { editSelected } from './selections.ts';

const errorNotRoot = errorReply('ERR new objects must be created at the root');
const errorIndefinite = errorReply('ERR wrong static path');
const errorNoElement = errorReply('ERR array index out of range');
const errorFormat = errorReply('ERR wrong format');

const [zero, emptyArray, emptyObject] = [bytesOf('0'), bytesOf('[]'), bytesOf('{}')];
const tripleUnits = 1000;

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

/** Adds the member that a path names and does not select. Returns false if its parent is missing, or no object. */
function addMember(document: Draft, path: JsonPath, value: JsonText, budget: Budget): boolean {
  if (!path.isDefinite) refuse(errorIndefinite);
  const { parent, name } = path.creates ?? refuse(errorNoElement);
  const object = parent.enter(document, budget)?.scope;
  if (object?.type !== 'object') return false;
  object.add(name, value, budget);
  return true;
}

/** Returns false if it sets nothing. */
function* setValue(
  document: Draft,
  path: JsonPath,
  value: JsonText,
  budget: Budget,
  condition?: Condition,
): Steps<boolean> {
  const count = yield* editSelected(document, path, 'outermost', budget, (match) => {
    if (condition !== 'NX') match.replace(value, budget);
  });
  if (count === 0) return condition !== 'XX' && addMember(document, path, value, budget);
  return condition !== 'NX' || (!path.isDefinite && refuse(errorIndefinite));
}

/** Creates a document, which must be set at its root. */
function create(collection: Collection, path: JsonPath, value: JsonText): RespValue {
  setDocument(collection, path.isRoot ? value : refuse(errorNotRoot));
  return OK;
}

function* set(call: Call, budget: Budget, collection: Collection): Steps<RespValue> {
  const condition = conditionOf(call);
  const text = storedText(collection);
  const [path, value] = [pathOf(call.args[2], budget), yield* jsonOf(call.args[3]!, budget)];
  if (text === undefined) return condition === 'XX' ? null : create(collection, path, value);
  const change = (document: Draft): Steps<boolean> => setValue(document, path, value, budget, condition);
  return (yield* changeDocument(collection, text, budget, change)) ? OK : null;
}

/** Each triple sees the earlier ones. If one cannot be set, none is. */
function* setMany(call: Call, budget: Budget, ...collections: readonly Collection[]): Steps<RespValue> {
  if (call.args.length % 3 !== 1) refuse(arityError(call.command));
  for (const [collection, triples] of Map.groupBy(collections.keys(), (at) => collections[at]!)) {
    const text = storedText(collection);
    if (text === undefined && !pathOf(call.args[3 * triples[0]! + 2], budget).isRoot) refuse(errorNotRoot);
    yield* changeDocument(collection, text ?? zero, budget, (document) =>
      setTriples(document, call, triples, budget),
    );
  }
  return OK;
}

function* setTriples(
  document: Draft,
  { args }: Call,
  triples: readonly number[],
  budget: Budget,
): Steps<void> {
  for (const at of triples) {
    if (budget.isPauseDue()) yield;
    const [path, value] = [pathOf(args[3 * at + 2], budget), yield* jsonOf(args[3 * at + 3]!, budget)];
    if (!(yield* setValue(document, path, value, budget))) refuse(errorNoParent(at));
    document.endOperation(budget);
    budget.spend(tripleUnits);
  }
}

function errorNoParent(triple: number): ErrorReply {
  return errorReply(`${ERROR_NO_PATH.text}: path ${triple + 1} is not within an object; nothing was written`);
}

/** As in Redis, a value that the command creates is the patch itself, with its nulls. */
function* merge(call: Call, budget: Budget, collection: Collection): Steps<RespValue> {
  if (conditionOf(call) !== undefined) syntaxError();
  const text = storedText(collection);
  const [path, patch] = [pathOf(call.args[2], budget), yield* jsonOf(call.args[3]!, budget)];
  if (text === undefined) return create(collection, path, patch);
  return yield* changeDocument(collection, text, budget, (document) =>
    thenInSteps(
      editSelected(document, path, 'all', budget, (value) => mergeInto(value, patch, budget)),
      (count) => (count > 0 || addMember(document, path, patch, budget) ? OK : null),
    ),
  );
}

/** As in Redis, a document that loses its last member or element is deleted. */
function* remove(call: Call, budget: Budget, collection: Collection): Steps<RespValue> {
  expectArgumentsUpTo(call, 3);
  const text = storedText(collection);
  const path = pathOf(call.args[2], budget);
  if (text === undefined) return 0;
  return yield* changeDocument(collection, text, budget, (document) => removeValues(document, path, budget));
}

function* removeValues(document: Draft, path: JsonPath, budget: Budget): Steps<number> {
  const count = yield* editSelected(document, path, 'outermost', budget, (value) => value.remove(budget));
  if (count > 0 && document.bytes === emptyArray.length) document.remove(budget);
  return count;
}

/** Returns undefined if there is nothing to clear. */
function cleared(value: Draft, budget: Budget): JsonText | undefined {
  const { type } = value;
  if (type === 'integer' || type === 'number') {
    const text = value.text(budget);
    return Number(numberAt(text, rootOf(text))) === 0 ? undefined : zero;
  }
  if ((type !== 'array' && type !== 'object') || value.bytes === emptyArray.length) return undefined;
  return type === 'array' ? emptyArray : emptyObject;
}

function* clear(call: Call, budget: Budget, collection: Collection): Steps<RespValue> {
  expectArgumentsUpTo(call, 3);
  const text = storedText(collection) ?? refuse(ERROR_NO_DOCUMENT);
  const path = pathOf(call.args[2], budget);
  let count = 0;
  yield* changeDocument(collection, text, budget, (document) =>
    editSelected(document, path, 'outermost', budget, (value) => {
      const empty = cleared(value, budget);
      if (empty === undefined) return;
      value.replace(empty, budget);
      count++;
    }),
  );
  return count;
}

export const JSON_WRITE_HANDLERS: HandlerTable = {
  'json.set': writingDocuments(set),
  'json.mset': writingDocuments(setMany),
  'json.merge': writingDocuments(merge),
  'json.del': writingDocuments(remove),
  'json.forget': writingDocuments(remove),
  'json.clear': writingDocuments(clear),
};
