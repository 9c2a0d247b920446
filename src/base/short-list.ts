/** Lists that usually hold one item. V8 gives an empty array room for 17 at its first `push`. */

/** Returns `list` with `item` at its end. An empty list is replaced, and any other is extended in place. */
export function appended<T>(list: T[], item: T): T[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}
