/** What the steps of a collection's undo log amount to: the names that changed, and the entries to write. */

import type { ByteString } from '../base/bytes.ts';
import { mapFor, type TextMap } from '../base/sharded-map.ts';
import { filterInSteps, type Steps, sortInSteps } from '../base/steps.ts';
import { fullNameOf } from './abbreviations.ts';
import type { EntryIndex } from './entry-index.ts';
import type { Entry, Part } from './part.ts';
import type { UndoStep } from './undo-log.ts';

const noParts: readonly Part[] = [];
const noCounters: ReadonlyMap<ByteString, Part> = new Map();

export function compareFullNames(a: Entry, b: Entry): number {
  return fullNameOf(a) < fullNameOf(b) ? -1 : 1;
}

/** `add` each step in order, and then `settle` if necessary. A write of one value so allocates no generator. */
export class NetChange {
  /** The changed names, each with its original entry. */
  readonly originals: TextMap<Entry | undefined>;
  /** The entries to write. Once settled, they are in the order of `compareFullNames`. */
  written: Entry[] = [];
  partsWithExpired: readonly Part[] = noParts;
  /** True if a hash was cleared because its last field had expired. */
  isEmptied = false;
  #staying: Map<ByteString, Part> | undefined = undefined;
  /** True if a change may have been overwritten by a later one. */
  #hasOverwrites = false;

  constructor(stepCount: number) {
    this.originals = mapFor(stepCount);
  }

  /** The changed counters, each with the only row in which it is replaced. See "Counters" in docs/internals/sites.md. */
  get staying(): ReadonlyMap<ByteString, Part> {
    return this.#staying ?? noCounters;
  }

  add(step: UndoStep): void {
    const { originals } = this;
    if (step.name !== undefined) {
      if (originals.has(step.name)) {
        this.#hasOverwrites = true;
        if (!step.staysInRow) this.#staying?.delete(step.name);
      } else {
        originals.set(step.name, step.before);
        if (step.staysInRow) this.#staying = (this.#staying ?? new Map()).set(step.name, step.before!.part!);
      }
      if (step.after !== undefined) this.written.push(step.after);
    } else if (step.isClear === undefined) {
      this.partsWithExpired = [...this.partsWithExpired, ...step.parts];
      this.isEmptied ||= step.isEmptied;
    } else if (step.isClear) {
      this.partsWithExpired = noParts;
      this.#hasOverwrites ||= originals.size > 0;
      // The parts that held these entries are abandoned unchanged.
      for (const cleared of originals.keys()) originals.set(cleared, undefined);
      this.#staying = undefined;
    }
  }

  get needsSettling(): boolean {
    return this.#hasOverwrites || this.written.length > 1;
  }

  /** Drops the overwritten entries, and sorts the others. @param entries those of the collection after the last step */
  *settle(entries: Pick<EntryIndex, 'get'>): Steps<void> {
    if (this.#hasOverwrites)
      this.written = yield* filterInSteps(this.written, (entry) => entries.get(entry.name) === entry);
    if (this.written.length > 1) this.written = yield* sortInSteps(this.written, compareFullNames);
  }
}
