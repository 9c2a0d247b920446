/**
 * Expresses the change of a list as commands. Dure names an element by its position, and Redis by its index or value.
 *
 * The new elements are added first, which gives the union of the old list and the new one. The removals follow, so that the list is never
 * empty in between: Redis would delete it with its expiry. Redis cannot insert or remove at an index, so a change in the middle overwrites
 * an element with a marker, and names that.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { forEachInSteps, type Steps, sortInSteps } from '../../../base/steps.ts';
import type { Collection, ElementChange } from '../../../rows/collection.ts';
import type { EffectWriter } from './effect-writer.ts';

interface PlacedChange extends Pick<ElementChange, 'after'> {
  /** Its index in the union. */
  readonly index: number;
  /** The number of elements before it in the new list. */
  readonly rank: number;
}

export function* writeListEffects(
  out: EffectWriter,
  key: ByteString,
  list: Collection,
  changes: ElementChange[],
): Steps<void> {
  const inserted: PlacedChange[] = [];
  const replaced: PlacedChange[] = [];
  const removed: PlacedChange[] = [];
  const sorted = yield* sortInSteps(changes, (a, b) => (a.name < b.name ? -1 : 1));
  yield* forEachInSteps(sorted, ({ name, before, after }) => {
    const rank = list.rankOf(name);
    const placed = { after, rank, index: rank + removed.length };
    (after === undefined ? removed : before === undefined ? inserted : replaced).push(placed);
  });
  const unionLength = list.size + removed.length;
  const newValueOf = ({ after }: PlacedChange): Uint8Array => list.valueOfEntry(after!).value;
  // A position is unique, and no client can learn it, so no element has this value.
  const marker = (): string => `dure:marker:${hexOf(sorted[0]!.name)}`;

  const added = divide(inserted, unionLength);
  yield* out.commands('RPUSH', key, added.last, (change) => [newValueOf(change)]);
  yield* out.commands('LPUSH', key, added.first.toReversed(), (change) => [newValueOf(change)]);
  yield* forEachInSteps(added.middle, (change) => {
    const { index, rank } = change;
    out.command('LSET', key, index - 1, marker());
    out.command('LINSERT', key, 'AFTER', marker(), newValueOf(change));
    // An element that is about to be removed needs only some other value than the marker. `index - rank` removals precede this element.
    const isRemoved = removed[index - rank - 1]?.index === index - 1;
    out.command('LSET', key, index - 1, isRemoved ? '' : list.get(list.nameAt(rank - 1)!)!.value);
  });
  yield* forEachInSteps(replaced, (change) => out.command('LSET', key, change.index, newValueOf(change)));

  const { first, middle, last } = divide(removed, unionLength);
  yield* forEachInSteps(middle, ({ index }) => out.command('LSET', key, index, marker()));
  if (middle.length > 0) out.command('LREM', key, middle.length, marker());
  if (first.length > 0) out.command('LPOP', key, first.length);
  if (last.length > 0) out.command('RPOP', key, last.length);
}

/** Separates the runs at both ends of the union from the other changes. */
function divide(
  changes: readonly PlacedChange[],
  unionLength: number,
): Record<'first' | 'middle' | 'last', readonly PlacedChange[]> {
  let to = changes.length;
  while (to > 0 && changes[to - 1]!.index === unionLength - 1 - (changes.length - to)) to--;
  let from = 0;
  while (from < to && changes[from]!.index === from) from++;
  return { first: changes.slice(0, from), middle: changes.slice(from, to), last: changes.slice(to) };
}

function hexOf(text: ByteString): string {
  return Array.from(text, (char) => char.charCodeAt(0).toString(16).padStart(2, '0')).join('');
}
