/** Finds values by name in one row of a large collection, whose index says only which row has a name. */

import type { ByteString } from '../base/bytes.ts';
import type { Spans } from '../base/spans.ts';
import type { Sibling } from '../causality/version-set.ts';
import { EncodedValues } from './encoded-values.ts';
import { letterOf } from './names.ts';
import type { NamedValue } from './part.ts';
import { type Row, TIMESTAMP_NONE } from './row.ts';
import { compareNamed, type SiblingValue, versionsOfRow } from './siblings.ts';

export class PartValues {
  readonly #values: EncodedValues | ReadonlyMap<ByteString, Sibling<SiblingValue>>;
  /** The rank after that of the last value found. Ranges ask for consecutive values, which then need no search. */
  #nextRank = 0;

  /** @throws CodedError if the row is malformed */
  constructor(row: Row, kind: number) {
    // The index has already left out what is expired or flushed.
    const encoded = EncodedValues.of(row, 0, TIMESTAMP_NONE);
    this.#values = encoded?.kind === kind ? encoded : newestByName(row, kind);
  }

  /** Returns the newest value of a name, which is given without its kind's letter. */
  get(name: ByteString): NamedValue | undefined {
    const values = this.#values;
    if (!(values instanceof EncodedValues)) return values.get(name)?.value;
    const rank = values.rankOf(name, this.#nextRank);
    if (rank < 0) return undefined;
    this.#nextRank = rank + 1;
    return values.valueAt(rank);
  }

  /** Returns the values from one name to another, unless the row has more or fewer than `count` there, or must be decoded. */
  spansBetween(first: ByteString, last: ByteString, count: number): Spans | undefined {
    const values = this.#values;
    if (!(values instanceof EncodedValues)) return undefined;
    const from = values.rankOf(first, 0);
    const to = from + count;
    return from >= 0 && values.rankOf(last, to - 1) === to - 1 ? values.valueSpans(from, to) : undefined;
  }
}

/** Decodes a row, and returns the visible one among the concurrent values of each name. */
export function newestByName(row: Row, kind: number): Map<ByteString, Sibling<SiblingValue>> {
  const letter = letterOf(kind);
  const values = new Map<ByteString, Sibling<SiblingValue>>();
  for (const sibling of versionsOfRow(row).siblings) {
    if (sibling.name?.[0] !== letter) continue;
    const name = sibling.name.slice(1);
    const other = values.get(name);
    if (other === undefined || compareNamed(sibling, other) > 0) values.set(name, sibling);
  }
  return values;
}
