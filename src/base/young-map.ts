/**
 * A garbage collection workaround for a long-lived `Map` with a high turnover of entries.
 *
 * V8 reallocates such a map's hash table every few deletions, and each old table keeps its entries and points
 * to its successor. Once one table is promoted to the old generation, all later tables and everything they
 * ever held stay reachable until the next full collection, so the scavenger copies each request's garbage
 * twice. Copying the map breaks that chain.
 */

/** Larger maps take too long to copy. */
const entriesMax = 1024;

/**
 * How often to call `youngCopy`, in milliseconds. An object is promoted once it survives two scavenges, which even a
 * busy node does not run within this time.
 */
export const YOUNG_COPY_EVERY_MS = 25;

/** Returns a fresh copy to use in place of `map`, or `map` itself if it is large. */
export function youngCopy<K, V>(map: Map<K, V>): Map<K, V> {
  if (map.size > entriesMax) return map;
  const copy: Map<K, V> = new Map();
  for (const [key, value] of map) copy.set(key, value);
  return copy;
}
