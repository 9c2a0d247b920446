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

import { type ByteString, byteString, bytesOf, equalBytes } from '../base/bytes.ts';
import { JsonError, numberText, stringText } from './canonical.ts';
import { exactJson } from './exact.ts';
import { mergePatched } from './merge-patch.ts';
import {
  childAt,
  formatPointer,
  indexOf,
  type Pointer,
  parsePointer,
  quoted,
  type ScanBudget,
  spanAt,
} from './pointer.ts';
import { isDigit } from './scanner.ts';
import {
  type Child,
  childrenOf,
  type JsonText,
  memberOf,
  OPEN_ARRAY,
  OPEN_OBJECT,
  QUOTE,
  rootOf,
  type Span,
  stringAt,
  textAt,
} from './spans.ts';
import { addition, checkDepth, insertion, removal, replacement, type Splice, spliced } from './splices.ts';

export const PATCH_OPERATIONS_MAX = 1000;

export const VALUE_OPERATIONS = ['add', 'replace', 'test', 'set', 'increment', 'append', 'merge'] as const;

export type PatchOperation = { readonly path: Pointer } & (
  | { readonly op: (typeof VALUE_OPERATIONS)[number]; readonly value: JsonText }
  | { readonly op: 'move' | 'copy'; readonly from: Pointer }
  | { readonly op: 'remove' | 'unset' }
);

/** A valid patch does not fit the value: a path is missing, a test fails, or a value has another type. */
export class PatchConflict extends JsonError {}

/** Runs the work of one operation, and names that in its error. */
function forOperation<T>(at: number, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    throw new (error instanceof PatchConflict ? PatchConflict : JsonError)(
      `operation ${at}: ${error.message}`,
    );
  }
}

/** The values keep the text of their numbers. @throws JsonError */
export function parsePatch(input: Uint8Array): readonly PatchOperation[] {
  const text = exactJson(input);
  if (text[0] !== OPEN_ARRAY) throw new JsonError('a JSON Patch is an array of operations');
  const spans = childrenOf(text, rootOf(text))
    .take(PATCH_OPERATIONS_MAX + 1)
    .toArray();
  if (spans.length > PATCH_OPERATIONS_MAX)
    throw new JsonError(`a patch has at most ${PATCH_OPERATIONS_MAX} operations`);
  return spans.map((span, at) => forOperation(at, () => parseOperation(text, span)));
}

function parseOperation(text: JsonText, span: Span): PatchOperation {
  const string = (name: string): string => {
    const member = memberOf(text, span, stringText(name));
    if (member !== undefined && text[member.start] === QUOTE) return stringAt(text, member);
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
  const member = memberOf(text, span, stringText('value'));
  if (member === undefined) throw new JsonError(`${op} needs a "value"`);
  const value = textAt(text, member);
  if (op === 'increment' && numberOf(value) === undefined)
    throw new JsonError('increment needs a number in "value"');
  return { op, path, value };
}

function startsWith(pointer: Pointer, prefix: Pointer): boolean {
  return prefix.every((token, at) => token === pointer[at]);
}

export interface Patched {
  /** The same object as before if no operation has written. */
  readonly text: JsonText;
  /** The result of each `increment`. */
  readonly sums: readonly JsonText[];
}

/** @throws PatchConflict; JsonError beyond a limit */
export function patched(text: JsonText, operations: readonly PatchOperation[], budget: ScanBudget): Patched {
  const editor = new Editor(text, budget);
  for (const [at, operation] of operations.entries()) forOperation(at, () => editor.apply(operation));
  return editor;
}

/** Where a pointer leads. The whole document has no `parent`. */
interface Place {
  readonly path: Pointer;
  readonly parent: Span | undefined;
  readonly child: Child | undefined;
}

const zero = bytesOf('0');
const emptyArray = bytesOf('[]');

function conflict(path: Pointer, fault: string): never {
  throw new PatchConflict(`${path.length === 0 ? 'the value' : quoted(formatPointer(path))} ${fault}`);
}

function existing({ path, child }: Place): Child {
  return child ?? conflict(path, 'does not exist');
}

class Editor implements Patched {
  text: JsonText;
  readonly sums: JsonText[] = [];
  readonly #budget: ScanBudget;

  constructor(text: JsonText, budget: ScanBudget) {
    this.text = text;
    this.#budget = budget;
  }

  apply(operation: PatchOperation): void {
    const { path } = operation;
    if ('from' in operation) this.#copy(operation.from, path, operation.op === 'move');
    else if ('value' in operation) this.#applyValue(operation.op, this.#placeOf(path), operation.value);
    else if (operation.op === 'remove' || spanAt(this.text, path, this.#budget) !== undefined)
      this.#splice(removal(existing(this.#placeOf(path))));
  }

  #applyValue(op: (typeof VALUE_OPERATIONS)[number], place: Place, value: JsonText): void {
    const { path, child } = place;
    if (op === 'replace' || op === 'test') existing(place);
    const current = child && textAt(this.text, child);
    if (op === 'test' && path.length === 0) this.#budget.charge(this.text.length);
    switch (op) {
      case 'add':
        this.#add(place, value);
        break;
      case 'replace':
      case 'set':
        this.#set(place, value);
        break;
      case 'test':
        if (!areEqual(current!, value, this.#budget)) conflict(path, 'differs from the value of the test');
        break;
      case 'increment': {
        const sum = sumOf(
          path,
          numberOf(current ?? zero) ?? conflict(path, 'is not a number'),
          numberOf(value)!,
        );
        this.#set(place, sum);
        this.sums.push(sum);
        break;
      }
      case 'append': {
        const array = current ?? emptyArray;
        if (array[0] !== OPEN_ARRAY) conflict(path, 'is not an array');
        this.#set(place, spliced(array, [insertion(rootOf(array), [value])]));
        break;
      }
      case 'merge':
        // A merge also looks up each member's name, which costs several scans.
        this.#budget.charge(4 * ((current?.length ?? 0) + value.length));
        this.#set(place, mergePatched(current, value));
    }
  }

  #placeOf(path: Pointer): Place {
    if (path.length === 0) return { path, parent: undefined, child: { nameStart: 0, ...rootOf(this.text) } };
    const above = path.slice(0, -1);
    const parent = spanAt(this.text, above, this.#budget) ?? conflict(above, 'does not exist');
    const opening = this.text[parent.start];
    if (opening !== OPEN_OBJECT && opening !== OPEN_ARRAY)
      conflict(above, 'is neither an object nor an array');
    return { path, parent, child: childAt(this.text, parent, path.at(-1)!, this.#budget) };
  }

  #splice(splice: Splice): void {
    this.text = spliced(this.text, [splice]);
    this.#budget.charge(this.text.length);
  }

  #set(place: Place, value: JsonText): void {
    const { path, parent, child } = place;
    checkDepth(path.length, value);
    if (child === undefined && this.text[parent!.start] === OPEN_OBJECT)
      this.#splice(addition(parent!, stringText(path.at(-1)!), value));
    else this.#splice(replacement(existing(place), value));
  }

  #add(place: Place, value: JsonText): void {
    const { path, parent, child } = place;
    if (parent === undefined || this.text[parent.start] === OPEN_OBJECT) {
      this.#set(place, value);
      return;
    }
    const token = path.at(-1)!;
    const length = (): number => this.#budget.childrenOf(this.text, parent).reduce((count) => count + 1, 0);
    if (child === undefined && token !== '-' && indexOf(token) !== length())
      conflict(path, 'is no position in its array');
    checkDepth(path.length, value);
    this.#splice(insertion(parent, [value], child));
  }

  #copy(from: Pointer, path: Pointer, isMove: boolean): void {
    const source = existing(this.#placeOf(from));
    const value = textAt(this.text, source);
    if (isMove && startsWith(from, path) && from.length === path.length) return;
    if (isMove) this.#splice(removal(source));
    this.#add(this.#placeOf(path), value);
  }
}

/** Returns an integer as a bigint, and undefined for anything but a number. */
function numberOf(value: JsonText): bigint | number | undefined {
  if (value[0] !== 0x2d && !isDigit(value[0])) return undefined;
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

/** RFC 6902, section 4.6: numbers are compared by value, and the order of members does not count. */
function areEqual(a: JsonText, b: JsonText, budget: ScanBudget): boolean {
  if (equalBytes(a, b)) return true;
  const [x, y] = [numberOf(a), numberOf(b)];
  // Unlike `===`, these operators compare a bigint with a number, and do so exactly.
  if (x !== undefined && y !== undefined) return x <= y && x >= y;
  if (a[0] !== b[0] || (a[0] !== OPEN_OBJECT && a[0] !== OPEN_ARRAY)) return false;
  const childrenByName = (text: JsonText): Map<ByteString | number, Span> =>
    new Map(
      budget
        .childrenOf(text, rootOf(text))
        .map((child, at) => [byteString(text, child.nameStart, child.start) || at, child]),
    );
  const [ofA, ofB] = [childrenByName(a), childrenByName(b)];
  return (
    ofA.size === ofB.size &&
    ofA.entries().every(([name, child]) => {
      const other = ofB.get(name);
      return other !== undefined && areEqual(textAt(a, child), textAt(b, other), budget);
    })
  );
}
