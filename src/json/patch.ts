/**
 * JSON Patch (RFC 6902), with these further operations:
 *
 * | Operation   | Effect                                                                    |
 * |-------------|---------------------------------------------------------------------------|
 * | `set`       | replaces a value, or adds a missing member                                |
 * | `unset`     | removes a value, if it exists                                             |
 * | `increment` | adds to a number; a missing member counts as 0                            |
 * | `append`    | appends to an array; a missing member counts as `[]`                      |
 * | `merge`     | applies a JSON Merge Patch (RFC 7396) to a value, or to a missing member  |
 *
 * The text may be canonical or exact (`exact.ts`).
 */

import { byteString, bytesOf } from '../base/bytes.ts';
import { type Steps, stepsOf } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import { numberText, stringText } from './canonical.ts';
import type { Draft } from './draft.ts';
import { areEqual, isNumber } from './equality.ts';
import { JsonError } from './error.ts';
import { exactJson } from './exact.ts';
import { mergeInto, mergePatched } from './merge-patch.ts';
import { Outline } from './outline.ts';
import { formatPointer, keyOf, type Pointer, parsePointer, quoted } from './pointer.ts';
import { type JsonText, OPEN_ARRAY, QUOTE, rootOf, stringAt } from './spans.ts';

export const PATCH_OPERATIONS_MAX = 1000;

const pathUnitsPerByte = 8;

export const VALUE_OPERATIONS = ['add', 'replace', 'test', 'set', 'increment', 'append', 'merge'] as const;

export type PatchOperation = { readonly path: Pointer } & (
  | { readonly op: (typeof VALUE_OPERATIONS)[number]; readonly value: JsonText }
  | { readonly op: 'move' | 'copy'; readonly from: Pointer }
  | { readonly op: 'remove' | 'unset' }
);

/** A valid patch does not fit the value: a path is missing, a test fails, or a value has another type. */
export class PatchConflict extends JsonError {}

/** Names the operation in its error. */
function errorOfOperation(at: number, error: unknown): unknown {
  if (!(error instanceof JsonError)) return error;
  return new (error instanceof PatchConflict ? PatchConflict : JsonError)(
    `operation ${at}: ${error.message}`,
  );
}

/** The values keep the text of their numbers. @throws JsonError */
export function* parsePatch(input: Uint8Array, budget: WorkBudget): Steps<PatchOperation[]> {
  const patch = new Outline(yield* exactJson(input, budget));
  if (patch.text[0] !== OPEN_ARRAY) throw new JsonError('a JSON Patch is an array of operations');
  const elements = patch.childrenOf(0, budget);
  if (elements.count > PATCH_OPERATIONS_MAX)
    throw new JsonError(`a patch has at most ${PATCH_OPERATIONS_MAX} operations`);
  const operations: PatchOperation[] = [];
  try {
    while (operations.length < elements.count) {
      operations.push(parseOperation(patch, elements.startOf(operations.length), budget));
      if (budget.isPauseDue()) yield;
    }
  } catch (error) {
    throw errorOfOperation(operations.length, error);
  }
  return operations;
}

function parseOperation(patch: Outline, object: number, budget: WorkBudget): PatchOperation {
  const member = (name: string): JsonText | undefined => {
    const at = patch.find(object, stringText(name), budget);
    if (at < 0) return undefined;
    const start = patch.valueAt(object, at, budget);
    return patch.text.subarray(start, patch.endOf(start, budget));
  };
  const string = (name: string): string => {
    const text = member(name);
    budget.spend((text?.length ?? 0) * pathUnitsPerByte);
    if (text?.[0] === QUOTE) return stringAt(text, rootOf(text));
    throw new JsonError(`expected an object with a string in "${name}"`);
  };
  const name = string('op');
  const path = parsePointer(string('path'));
  if (name === 'remove' || name === 'unset') {
    if (path.length === 0) throw new JsonError('a patch cannot remove the whole value: delete the key');
    return { op: name, path };
  }
  if (name === 'move' || name === 'copy') {
    const from = parsePointer(string('from'));
    if (name === 'move' && from.length < path.length && startsWith(path, from))
      throw new JsonError('a value cannot be moved into itself');
    return { op: name, path, from };
  }
  const op = VALUE_OPERATIONS.find((each) => each === name);
  if (op === undefined)
    throw new JsonError(
      `${quoted(name)} is none of ${VALUE_OPERATIONS.join(', ')}, remove, unset, move and copy`,
    );
  const value = member('value');
  if (value === undefined) throw new JsonError(`${op} needs a "value"`);
  if (op === 'increment' && numberOf(value) === undefined)
    throw new JsonError('increment needs a number in "value"');
  return { op, path, value };
}

function startsWith(pointer: Pointer, prefix: Pointer): boolean {
  return prefix.every((token, at) => token === pointer[at]);
}

/** Returns the result of each `increment`. @throws PatchConflict; JsonError beyond a limit. The document is then unusable */
export function* applyPatch(
  document: Draft,
  operations: readonly PatchOperation[],
  budget: WorkBudget,
): Steps<JsonText[]> {
  const editor = new Editor(document, budget);
  for (const [at, operation] of operations.entries()) {
    if (at > 0 && budget.isPauseDue()) yield;
    try {
      yield* editor.apply(operation);
      document.endOperation(budget);
    } catch (error) {
      throw errorOfOperation(at, error);
    }
  }
  return editor.sums;
}

/** Where a pointer leads. The whole document has no `parent`. */
interface Place {
  readonly path: Pointer;
  readonly parent: Draft | undefined;
  readonly child: Draft | undefined;
}

const zero = bytesOf('0');
const emptyArray = bytesOf('[]');
const levelUnits = 200;

function conflict(path: Pointer, fault: string): never {
  throw new PatchConflict(`${path.length === 0 ? 'the value' : quoted(formatPointer(path))} ${fault}`);
}

function existing({ path, child }: Place): Draft {
  return child ?? conflict(path, 'does not exist');
}

class Editor {
  readonly sums: JsonText[] = [];
  readonly #document: Draft;
  readonly #budget: WorkBudget;

  constructor(document: Draft, budget: WorkBudget) {
    this.#document = document;
    this.#budget = budget;
  }

  *apply(operation: PatchOperation): Steps<void> {
    const { path } = operation;
    if ('from' in operation) this.#copy(operation.from, path, operation.op === 'move');
    else if ('value' in operation)
      yield* this.#applyValue(operation.op, this.#placeOf(path), operation.value);
    else (operation.op === 'remove' ? existing(this.#placeOf(path)) : this.#find(path))?.remove(this.#budget);
  }

  *#applyValue(op: (typeof VALUE_OPERATIONS)[number], place: Place, value: JsonText): Steps<void> {
    const budget = this.#budget;
    const { path, child } = place;
    switch (op) {
      case 'add':
        return this.#add(place, value);
      case 'replace':
        return existing(place).replace(value, budget);
      case 'set':
        return this.#set(place, value);
      case 'test':
        if (yield* stepsOf(areEqual(existing(place).text(budget), value, areNumbersEqual, budget))) return;
        return conflict(path, 'differs from the value of the test');
      case 'increment': {
        const current = numberOf(child?.text(budget) ?? zero) ?? conflict(path, 'is not a number');
        this.sums.push(sumOf(path, current, numberOf(value)!));
        return this.#set(place, this.sums.at(-1)!);
      }
      case 'append': {
        if (child === undefined) this.#set(place, emptyArray);
        const array = child ?? this.#find(path)!;
        if (array.type !== 'array') conflict(path, 'is not an array');
        return array.add(array.length(budget), value, budget);
      }
      case 'merge':
        if (child !== undefined) yield* mergeInto(child, value, budget);
        else this.#set(place, yield* mergePatched(undefined, value, budget));
    }
  }

  #find(path: Pointer, from: Draft = this.#document): Draft | undefined {
    this.#budget.spend(path.length * levelUnits);
    return path.reduce<Draft | undefined>((parent, token) => {
      const key = parent && keyOf(token, parent.type === 'array');
      return key === undefined ? undefined : parent!.child(key, this.#budget);
    }, from);
  }

  #placeOf(path: Pointer): Place {
    if (path.length === 0) return { path, parent: undefined, child: this.#document };
    const above = path.slice(0, -1);
    const parent = this.#find(above) ?? conflict(above, 'does not exist');
    if (parent.type !== 'object' && parent.type !== 'array')
      conflict(above, 'is neither an object nor an array');
    return { path, parent, child: this.#find(path.slice(-1), parent) };
  }

  #set(place: Place, value: JsonText): void {
    const { path, parent, child } = place;
    if (child === undefined && parent!.type === 'object')
      parent!.add(stringText(path.at(-1)!), value, this.#budget);
    else existing(place).replace(value, this.#budget);
  }

  #add(place: Place, value: JsonText): void {
    const { path, parent } = place;
    if (parent?.type !== 'array') {
      this.#set(place, value);
      return;
    }
    const length = parent.length(this.#budget);
    const index = path.at(-1) === '-' ? length : keyOf(path.at(-1)!, true);
    if (typeof index !== 'number' || index > length) conflict(path, 'is no position in its array');
    parent.add(index, value, this.#budget);
  }

  #copy(from: Pointer, path: Pointer, isMove: boolean): void {
    const source = existing(this.#placeOf(from));
    if (isMove && startsWith(from, path) && from.length === path.length) return;
    const value = source.text(this.#budget);
    if (isMove) source.remove(this.#budget);
    this.#add(this.#placeOf(path), value);
  }
}

/** Returns an integer as a bigint, and undefined for anything but a number. */
function numberOf(value: JsonText): bigint | number | undefined {
  if (!isNumber(value)) return undefined;
  const digits = byteString(value);
  return /[.eE]/.test(digits) ? Number(digits) : BigInt(digits);
}

function sumOf(path: Pointer, a: bigint | number, b: bigint | number): JsonText {
  if (typeof a === 'bigint' && typeof b === 'bigint') {
    const sum = a + b;
    return sum >= -(2n ** 63n) && sum < 2n ** 64n
      ? numberText(sum)
      : conflict(path, 'would overflow 64 bits');
  }
  if ([a, b].some((each) => typeof each === 'bigint' && !Number.isSafeInteger(Number(each))))
    conflict(
      path,
      'would be rounded, because the sum has a floating-point number and an integer beyond 2^53',
    );
  const sum = Number(a) + Number(b);
  return Number.isFinite(sum) ? numberText(sum) : conflict(path, 'would overflow');
}

/** RFC 6902, section 4.6: numbers are compared by value. */
function areNumbersEqual(a: JsonText, b: JsonText): boolean {
  const [x, y] = [numberOf(a)!, numberOf(b)!];
  // Unlike `===`, these operators compare a bigint with a number, and do so exactly.
  return x <= y && x >= y;
}
