/**
 * Writes a string as a counter (`src/rows/counter.ts`), so that concurrent increments at other sites add up, and a change
 * of only the expiry loses to a concurrent SET or DEL.
 */

import { equalBytes } from '../../../base/bytes.ts';
import type { HlcReading } from '../../../causality/hlc.ts';
import { changeIn, compareEvents } from '../../../causality/version-set.ts';
import type { Collection } from '../../../rows/collection.ts';
import { type CounterWrite, changedCounter } from '../../../rows/counter.ts';
import { COUNTER_NAME, isMarkerName } from '../../../rows/names.ts';
import { KIND_STRING, type RowBody } from '../../../rows/row.ts';
import { liveSet, type RowVersions, rowOfVersions } from '../../../rows/siblings.ts';
import type { Visibility } from '../../../rows/visibility.ts';

/** Returns the visible value of a key that is a string or missing. For a missing one, that is the last plain write. */
export function visibleString(versions: RowVersions, visibility: Visibility): CounterWrite {
  const { siblings } = liveSet(versions, visibility);
  const newest = siblings.toSorted((a, b) => compareEvents(a.event, b.event)).at(-1);
  if (newest === undefined)
    return { value: undefined, expireAt: 0, origin: versions.register?.event ?? { time: 0, logical: 0 } };
  return { ...newest.value, origin: newest.value.origin ?? newest.event };
}

/**
 * Returns the counter of a changed string, or undefined if the change must replace the string.
 * @param site the site that increments; undefined for any other change, which merges only if it keeps the value
 */
export function stringCounterOf(
  before: CounterWrite,
  after: RowBody,
  site: string | undefined,
  now: HlcReading,
  wall: number,
): Uint8Array | undefined {
  const change = { kind: KIND_STRING, before, after, site, now };
  if (before.value === undefined)
    return site === undefined ? undefined : changedCounter({ ...change, createdAt: wall });
  return site !== undefined || equalBytes(before.value, after.value) ? changedCounter(change) : undefined;
}

/** Returns the change that replaces all observed values of a key by a counter. */
export function counterChangeOf(body: RowBody, counter: Uint8Array): Pick<Collection, 'rowsOfChange'> {
  return {
    rowsOfChange: (rowKey, seen, current, event, prune = (_, set) => set) => {
      const written = [{ event, name: COUNTER_NAME, value: { ...body, counter } }];
      // The markers of an earlier collection hide its elements if they arrive late.
      const set = changeIn(current, seen, event, ({ name }) => isMarkerName(name), written);
      return new Map([[rowKey, rowOfVersions(rowKey, prune(rowKey, set))!]]);
    },
  };
}
