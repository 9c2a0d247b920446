/**
 * For a Map that lives long while its entries come and go by the thousand.
 *
 * V8 gives such a Map a new table after every few deletions, and the table before points to it, with its entries still in it. Once one
 * of these tables is in the old generation, all that follow count as alive until the next full collection, and all they ever held: the
 * collector then copies the garbage of each request twice. A copy of the Map has no table before it.
 */

/** Larger ones take too long to copy. */
const entriesMax = 1024;

/** The Map to go on with. Call it every few milliseconds. */
export function youngCopy<K, V>(map: Map<K, V>): Map<K, V> {
  if (map.size > entriesMax) return map;
  const copy: Map<K, V> = new Map();
  for (const [key, value] of map) copy.set(key, value);
  return copy;
}
