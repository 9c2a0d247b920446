/** The changes to a collection that are not written yet, in order. */

import type { ByteString } from '../base/bytes.ts';
import { forEachInSteps, type Steps } from '../base/steps.ts';
import type { Entry, Part } from './part.ts';

/** An entry of the undo log: a value was set or deleted. It has no closure, because a command may log millions. */
interface ValueUndo {
  readonly name: ByteString;
  readonly before: Entry | undefined;
  readonly after: Entry | undefined;
  /** See `reaffirm`. */
  readonly isReaffirmed: boolean;
  /** True if the change of a counter replaces it only in the row where it is. */
  readonly staysInRow: boolean;
}

/** An entry of the undo log: the collection was cleared, or its kind or expiry changed. */
interface WholeKeyUndo {
  readonly name?: undefined;
  readonly isReaffirmed?: undefined;
  readonly isClear: boolean;
  undo(): void;
}

/** An entry of the undo log: rows will be rewritten without their expired fields. No reader sees a difference. */
interface ExpiryUndo {
  readonly name?: undefined;
  readonly isReaffirmed?: undefined;
  readonly isClear?: undefined;
  /** The head row is always rewritten. */
  readonly parts: readonly Part[];
  /** True if the hash was cleared instead, because no field is left. */
  readonly isEmptied: boolean;
}

/** An element before and after some changes. At least one of the two exists. */
export interface ElementChange {
  /** As in `Entry`. */
  readonly name: ByteString;
  readonly before: Entry | undefined;
  readonly after: Entry | undefined;
}

export type UndoStep = ValueUndo | WholeKeyUndo | ExpiryUndo;

export interface ChangesSince {
  readonly isCleared: boolean;
  readonly elements: ElementChange[];
}

export class UndoLog {
  readonly #steps: UndoStep[] = [];
  #wholeKeyChanges = 0;

  get length(): number {
    return this.#steps.length;
  }

  /** True if the whole collection changed: it was created, emptied, or given a new expiry. */
  get isWholeKeyChange(): boolean {
    return this.#wholeKeyChanges > 0;
  }

  at(index: number): UndoStep {
    return this.#steps[index]!;
  }

  push(step: UndoStep): void {
    this.#steps.push(step);
    if (step.name === undefined && step.isClear !== undefined) this.#wholeKeyChanges++;
  }

  /** Removes the last step, which the caller must undo. */
  pop(): UndoStep {
    const step = this.#steps.pop()!;
    if (step.name === undefined && step.isClear !== undefined) this.#wholeKeyChanges--;
    return step;
  }

  /** Replaces the entry that one step has written and the next has replaced, and returns it. Nothing may roll back to that savepoint. */
  forgetEntryAt(changes: number, placeholder: Entry): Entry | undefined {
    const [written, replaced] = [this.#steps[changes - 1], this.#steps[changes]];
    if (
      written?.name !== placeholder.name ||
      replaced?.name !== placeholder.name ||
      written.after === undefined
    )
      return undefined;
    this.#steps[changes - 1] = { ...written, after: placeholder };
    this.#steps[changes] = { ...replaced, before: placeholder };
    return written.after;
  }

  /** Returns true if any change other than `reaffirm` was made since the savepoint. */
  differsSince(changes: number): boolean {
    return this.#steps.findLastIndex(({ isReaffirmed }) => isReaffirmed !== true) >= changes;
  }

  /** Returns the net changes since a savepoint. If the collection was cleared meanwhile, they are those since then. */
  *changesSince(changes: number): Steps<ChangesSince> {
    const elements = new Map<ByteString, ElementChange>();
    let isCleared = false;
    yield* forEachInSteps(this.#steps.slice(changes), (step) => {
      if (step.name !== undefined) {
        const { name, after } = step;
        const earlier = elements.get(name);
        const change = earlier === undefined ? step : { name, before: earlier.before, after };
        if (change.before === undefined && after === undefined) elements.delete(name);
        else elements.set(name, change);
      } else if (step.isClear === true) {
        isCleared = true;
        elements.clear();
      }
    });
    return { isCleared, elements: [...elements.values()] };
  }
}
