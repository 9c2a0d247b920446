/** Finds values by name in one row of a large collection, whose index says only which row has a name. */

import type { ByteString } from '../base/bytes.ts';
import type { Spans } from '../base/spans.ts';
import type { Sibling } from '../causality/version-set.ts';
import { EncodedValues } from './encoded-values.ts';
import { letterOf } from './names.ts';
import type { NamedValue, ValuesOfPart } from './part.ts';
import type { Row } from './row.ts';
import { compareNamed, type SiblingValue, versionsOfRow } from './siblings.ts';
import { ALL_VISIBLE } from './visibility.ts';

export class PartValues implements ValuesOfPart {
  readonly #values: EncodedValues | ReadonlyMap<ByteString, Sibling<SiblingValue>>;

  /** @throws CodedError if the row is malformed */
  constructor(row: Row, kind: number) {
    // The index has already left out what is expired or flushed.
    const encoded = EncodedValues.of(row, ALL_VISIBLE);
    this.#values = encoded?.kind === kind ? encoded : newestByName(row, kind);
  }

  /** The estimated memory beside the row. */
  get heapBytes(): number {
    const values = this.#values;
    if (values instanceof EncodedValues) return 512 + 12 * values.offsets.length;
    return values.keys().reduce((bytes, name) => bytes + 512 + name.length, 512);
  }

  /**
   * Returns the newest value of a name, which is given without its kind's letter.
   * @param likelyRank where the search begins
   */
  get(name: ByteString, likelyRank: number): NamedValue | undefined {
    const values = this.#values;
    if (!(values instanceof EncodedValues)) return values.get(name)?.value;
    const rank = values.rankOf(name, likelyRank);
    return rank < 0 ? undefined : values.valueAt(rank);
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
