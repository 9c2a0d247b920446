/**
 * A value that is being changed. It stays a span of its original text until a path enters it. Only the children that are entered become
 * drafts themselves, so many changes cost one scan and one copy of the document, and nothing else is rewritten.
 */

import { assert } from '../base/assert.ts';
import { BYTES_EMPTY, type ByteString, ByteWriter, byteString } from '../base/bytes.ts';
import type { WorkBudget } from './budget.ts';
import { ChildOrder } from './child-order.ts';
import type { Children } from './children.ts';
import { Outline } from './outline.ts';
import { COLON, COMMA, type JsonText, type JsonType, OPEN_ARRAY, OPEN_OBJECT, typeAt } from './spans.ts';
import { checkDepth, checkSize } from './splices.ts';

/** The heap of a draft with its tables, and that of a child in those tables. */
const memory = { draft: 512, child: 8 };
/** A draft that holds more becomes plain text again. */
const heldBytesMax = 48 * 1024 * 1024;
/** Copying is this many times faster than scanning. */
const copiedBytesPerUnit = 8;
const writtenChildUnits = 64;

/** An array or object that has been entered. */
interface Contents {
  readonly originals: Children;
  /** Null for a removed member. */
  readonly entered: Map<number, Draft | null>;
  /** The ordinals of the added members. */
  added: Map<ByteString, number> | undefined;
  readonly order: ChildOrder;
  isChanged: boolean;
}

function checkPlace(depth: number, text: JsonText, budget: WorkBudget): void {
  if (depth === 0) return;
  budget.spend(text.length);
  checkDepth(depth, text);
}

export class Draft {
  /** The number of arrays and objects around it. */
  readonly depth: number;
  /** The length of its text. */
  bytes: number;
  /** The number of changes of it, or within it. */
  changes = 0;
  /** The memory that it holds beside its original text. */
  heldBytes = 0;
  isRemoved = false;
  #outline: Outline;
  #start = 0;
  #contents: Contents | undefined = undefined;
  #parent: Draft | undefined = undefined;
  #ordinal = 0;
  /** A member's name and colon. */
  #label: Uint8Array = BYTES_EMPTY;

  constructor(text: JsonText | Outline, depth = 0) {
    this.#outline = text instanceof Outline ? text : new Outline(text);
    this.depth = depth;
    this.bytes = this.#outline.text.length;
  }

  get type(): JsonType {
    return typeAt(this.#outline.text, { start: this.#start, end: this.#start + this.bytes });
  }

  get #opening(): number {
    return this.#outline.text[this.#start]!;
  }

  /** Returns the number of children of an array or object. */
  length(budget: WorkBudget): number {
    return this.#enter(budget).order.length;
  }

  #enter(budget: WorkBudget): Contents {
    if (this.#contents !== undefined) return this.#contents;
    const originals = this.#outline.childrenOf(this.#start, budget);
    const { count } = originals;
    this.#hold(count * memory.child);
    this.#contents = {
      originals,
      entered: new Map(),
      added: undefined,
      order: new ChildOrder(count),
      isChanged: false,
    };
    return this.#contents;
  }

  /** @param key an index, or a name as a canonical JSON string */
  child(key: JsonText | number, budget: WorkBudget): Draft | undefined {
    if (this.#opening !== (typeof key === 'number' ? OPEN_ARRAY : OPEN_OBJECT)) return undefined;
    const { originals, entered, added, order } = this.#enter(budget);
    const outline = this.#outline;
    let ordinal: number;
    if (typeof key === 'number') ordinal = order.ordinalAt(key, budget);
    else ordinal = added?.get(byteString(key)) ?? originals.find(outline.text, key, 0, budget);
    const known = ordinal < 0 ? null : entered.get(ordinal);
    if (known !== undefined) return known ?? undefined;
    const child = new Draft(outline, this.depth + 1);
    const labelStart = originals.startOf(ordinal);
    child.#start = outline.valueAt(this.#start, labelStart, budget);
    child.bytes = originals.endOf(ordinal) - child.#start;
    return this.#adopt(child, ordinal, outline.text.subarray(labelStart, child.#start));
  }

  #adopt(child: Draft, ordinal: number, label: Uint8Array): Draft {
    child.#parent = this;
    child.#ordinal = ordinal;
    child.#label = label;
    this.#contents!.entered.set(ordinal, child);
    this.#hold(memory.draft);
    return child;
  }

  #hold(bytes: number): void {
    for (let value: Draft | undefined = this; value !== undefined; value = value.#parent)
      value.heldBytes += bytes;
  }

  #noteChange(growth: number): void {
    for (let value: Draft | undefined = this; value !== undefined; value = value.#parent) {
      value.bytes += growth;
      value.changes++;
      if (value.#contents !== undefined) value.#contents.isChanged = true;
    }
  }

  /** Counts a write that leaves the text as it is. */
  touch(): void {
    this.#noteChange(0);
  }

  /** Its former children must no longer be used. @throws JsonError if the value is nested too deeply for its place */
  replace(text: JsonText, budget: WorkBudget): void {
    checkPlace(this.depth, text, budget);
    this.replaceChecked(text);
  }

  /** Like `replace`, for a value that is known to fit. */
  replaceChecked(text: JsonText): void {
    if (this.depth > 0) this.#hold(text.length);
    this.#outline = new Outline(text);
    this.#start = 0;
    this.#contents = undefined;
    this.#noteChange(text.length - this.bytes);
  }

  /** @param key the index that a new element gets, or the name of a member that the object lacks */
  add(key: JsonText | number, text: JsonText, budget: WorkBudget): void {
    assert(
      this.#opening === (typeof key === 'number' ? OPEN_ARRAY : OPEN_OBJECT),
      'a child suits its parent',
    );
    checkPlace(this.depth + 1, text, budget);
    this.#hold(text.length);
    const contents = this.#enter(budget);
    const { order } = contents;
    const ordinal = order.insert(typeof key === 'number' ? key : order.length, budget);
    let label = BYTES_EMPTY;
    if (typeof key !== 'number') {
      contents.added = (contents.added ?? new Map()).set(byteString(key), ordinal);
      label = new Uint8Array(key.length + 1).fill(COLON);
      label.set(key);
    }
    this.#adopt(new Draft(text, this.depth + 1), ordinal, label);
    this.#noteChange(label.length + text.length + Number(order.length > 1));
  }

  remove(budget: WorkBudget): void {
    this.isRemoved = true;
    const parent = this.#parent;
    if (parent === undefined) return;
    const { order, entered } = parent.#contents!;
    order.remove(this.#ordinal, budget);
    entered.set(this.#ordinal, null);
    parent.#noteChange(-this.#label.length - this.bytes - Number(order.length > 0));
  }

  /** Call it on a document after each operation. Its children must no longer be used. @throws JsonError if it has become too large */
  endOperation(budget: WorkBudget): void {
    checkSize(this.bytes);
    if (this.heldBytes <= heldBytesMax) return;
    this.#outline = new Outline(this.text(budget));
    this.#contents = undefined;
    this.heldBytes = 0;
  }

  /** Returns a view of the original text, unless a child has changed. */
  text(budget: WorkBudget): JsonText {
    const { text } = this.#outline;
    if (this.#contents?.isChanged !== true)
      return this.bytes === text.length ? text : text.subarray(this.#start, this.#start + this.bytes);
    budget.spend(this.bytes / copiedBytesPerUnit);
    const out = new ByteWriter(this.bytes);
    this.#write(out, budget);
    assert(out.length === this.bytes, 'a draft knows the length of its text');
    return out.bytes;
  }

  #write(out: ByteWriter, budget: WorkBudget): void {
    if (this.#contents?.isChanged !== true) {
      out.raw(this.text(budget));
      return;
    }
    const { text } = this.#outline;
    const { originals, entered, order } = this.#contents;
    budget.spend(entered.size * writtenChildUnits);
    out.u8(this.#opening);
    const first = out.length;
    order.forEachRun(entered.keys(), (from, to) => {
      if (out.length > first) out.u8(COMMA);
      const child = entered.get(from);
      if (!child) out.raw(text.subarray(originals.startOf(from), originals.endOf(to - 1)));
      else {
        out.raw(child.#label);
        child.#write(out, budget);
      }
    });
    out.u8(text[originals.end]!);
  }
}
