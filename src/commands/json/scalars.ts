/** The JSON commands on numbers, strings and booleans. */

import { byteString, bytesOf } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import { numberText } from '../../json/canonical.ts';
import { BACKSLASH, type JsonText, numberAt, QUOTE, rootOf, textAt, typeAt } from '../../json/spans.ts';
import { replacement, spliced } from '../../json/splices.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import type { Budget } from './budget.ts';
import {
  ERROR_NO_DOCUMENT,
  expectArgumentsUpTo,
  jsonOf,
  pathError,
  pathOf,
  valueTypeError,
  writingDocuments,
} from './documents.ts';
import { numberReply } from './replies.ts';
import { changeReply, changeSelected, readingSelected } from './selections.ts';

type JsonNumber = bigint | number;

interface Operation {
  /** Returns undefined if the result is no integer. */
  readonly ofIntegers: (a: bigint, b: bigint) => bigint | undefined;
  readonly ofDoubles: (a: number, b: number) => number;
}

const errorOperand = errorReply('ERR bad input number');
const errorNotFinite = errorReply('ERR result is not a number');
const errorOverflow = errorReply(
  'ERR numeric overflow: the result does not fit 64 bits; nothing was written; an operand such as 2.0 gives a double',
);
const errorNoNumber = pathError('does not contains a number');
const signedEnd = 2n ** 63n;

/** Two integers give an exact integer, which is signed unless an operand needs the unsigned range. Anything else gives a double. */
function calculate({ ofIntegers, ofDoubles }: Operation, a: JsonNumber, b: JsonNumber): JsonNumber {
  const exact = typeof a === 'bigint' && typeof b === 'bigint' ? ofIntegers(a, b) : undefined;
  if (exact === undefined) {
    const double = ofDoubles(Number(a), Number(b));
    return Number.isFinite(double) ? double : refuse(errorNotFinite);
  }
  const end = a < signedEnd && b < signedEnd ? signedEnd : 2n * signedEnd;
  return exact >= -signedEnd && exact < end ? exact : refuse(errorOverflow);
}

function integerPower(base: bigint, exponent: bigint): bigint | undefined {
  if (exponent < 0n) return undefined;
  // Beyond 64, only the parity of the exponent matters: the result is 0, 1 or -1, or it overflows.
  return base ** (exponent > 64n ? 64n + (exponent % 2n) : exponent);
}

function calculating(operation: Operation): Handler {
  return writingDocuments(function* ({ args, session }, budget, collection) {
    const [path, written] = [pathOf(args[2], budget), yield* jsonOf(args[3]!, budget)];
    const type = typeAt(written, rootOf(written));
    if (type !== 'integer' && type !== 'number') refuse(errorOperand);
    const operand = numberAt(written, rootOf(written));
    const results = yield* changeSelected(collection, path, ['integer', 'number'], budget, (value) => {
      const before = value.text(budget);
      const number = calculate(operation, numberAt(before, rootOf(before)), operand);
      const text = numberText(number);
      value.replace(text, budget);
      return session.protocol === 3 ? numberReply(number) : byteString(text);
    });
    if (session.protocol === 3) return results.map((result) => result ?? null);
    if (path.isLegacy) return changeReply(path, results, errorNoNumber);
    return `[${results.map((result) => result ?? 'null').join()}]`;
  });
}

const [textTrue, textFalse] = [bytesOf('true'), bytesOf('false')];
const errorNoBoolean = pathError('not a bool');

function* toggle({ args }: Call, budget: Budget, collection: Collection): Steps<RespValue> {
  const path = pathOf(args[2], budget);
  const results = yield* changeSelected(collection, path, ['boolean'], budget, (value) => {
    const isTrue = value.bytes === textFalse.length;
    value.replace(isTrue ? textTrue : textFalse, budget);
    return path.isLegacy ? String(isTrue) : Number(isTrue);
  });
  return changeReply(path, results, errorNoBoolean);
}

/** Returns the bytes of a string's content. In canonical text, each escape stands for one byte. */
function stringLength(value: JsonText, budget: Budget): number {
  budget.spend(value.length);
  let length = value.length - 2;
  for (let at = value.indexOf(BACKSLASH); at >= 0; at = value.indexOf(BACKSLASH, at + 2))
    length -= value[at + 1] === 0x75 ? 5 : 1;
  return length;
}

const errorNoString = pathError('not a string');
const errorNotString = valueTypeError('string');

function* append(call: Call, budget: Budget, collection: Collection): Steps<RespValue> {
  expectArgumentsUpTo(call, 4);
  const { args } = call;
  const path = pathOf(args.length === 4 ? args[2] : undefined, budget);
  const suffix = yield* jsonOf(args.at(-1)!, budget);
  if (suffix[0] !== QUOTE) refuse(errorNotString);
  const results = yield* changeSelected(collection, path, ['string'], budget, (value) => {
    const closingQuote = { start: value.bytes - 1, end: value.bytes };
    const longer = spliced(value.text(budget), [replacement(closingQuote, suffix.subarray(1))]);
    value.replace(longer, budget);
    return stringLength(longer, budget);
  });
  return changeReply(path, results, errorNoString);
}

export const JSON_SCALAR_HANDLERS: HandlerTable = {
  'json.numincrby': calculating({ ofIntegers: (a, b) => a + b, ofDoubles: (a, b) => a + b }),
  'json.nummultby': calculating({ ofIntegers: (a, b) => a * b, ofDoubles: (a, b) => a * b }),
  'json.numpowby': calculating({ ofIntegers: integerPower, ofDoubles: (a, b) => a ** b }),
  'json.toggle': writingDocuments(toggle),
  'json.strappend': writingDocuments(append),
  'json.strlen': readingSelected({
    read: ({ text }, value, budget) =>
      text[value.start] === QUOTE ? stringLength(textAt(text, value), budget) : undefined,
    noKey: [ERROR_NO_DOCUMENT, null],
    otherType: errorNotString,
  }),
};
