/**
 * Dotted version vector sets: the values of a key that have not been overwritten, plus a summary of those
 * that have (Preguiça, Baquero, Almeida, Fonte, Gonçalves, "Brief Announcement: Efficient Causality Tracking
 * in Distributed Storage Systems With Dotted Version Vectors", PODC 2012; Riak's `dvvset`).
 *
 * Each value (a *sibling*) carries a *dot*: its writer and that writer's counter. The *version vector* has
 * one entry per writer: the latest of its writes that the set has ever held. In a merge, a sibling present in
 * only one set is dropped if the other set's vector covers its dot, and kept otherwise. A write supplies the
 * vector that its client read (the *context*), and replaces exactly the siblings that this covers.
 *
 * This is correct only if a writer's set contains or covers all of its earlier writes to the key. A writer
 * that may have lost one must switch to a new actor (`src/node/execution/versions/sibling-composer.ts`).
 *
 * Three extensions:
 * - A key may also have `last-write-wins` writes, from an earlier policy or a per-request override. They form
 *   one *register*. Its latest write acts as a sibling, but also supersedes everything with an earlier
 *   timestamp.
 * - The values of a collection are named siblings (`src/rows/collection.ts`). Writing a name replaces only
 *   the observed values of that name. One write can create many values, so a value is identified by dot and
 *   name.
 * - Writers come and go, so a vector may have a *horizon*: one entry that covers all writes before a time,
 *   from any writer. Entries that it subsumes are pruned.
 *
 * `mergeSets` is a least upper bound: commutative, associative and idempotent.
 */

/** A write: its globally unique dot (actor, counter) and its clock reading. An actor's readings increase. */
export interface WriteEvent {
  readonly time: number;
  readonly logical: number;
  readonly actor: number;
  readonly counter: number;
}

/** A value that has not been overwritten. */
export interface Sibling<V> {
  readonly event: WriteEvent;
  /** The value's name within a collection; absent for a plain value. */
  readonly name?: string;
  readonly value: V;
}

/** The latest last-write-wins write. `value` is undefined if that was a delete or has been overwritten. */
export interface Register<V> {
  readonly event: WriteEvent;
  /** The expiry time in milliseconds, if the value was deleted by expiry; otherwise 0. */
  readonly expireAt: number;
  readonly value: V | undefined;
}

/** What a reader has seen: the latest write of each actor, sorted by actor, and of the register. */
export interface CausalContext {
  readonly vector: readonly WriteEvent[];
  readonly register: WriteEvent | undefined;
}

export interface VersionSet<V> {
  /** Sorted by actor. No entry is older than the register. */
  readonly vector: readonly WriteEvent[];
  readonly register: Register<V> | undefined;
  /** Sorted by name, actor and counter. */
  readonly siblings: readonly Sibling<V>[];
}

export const CONTEXT_NONE: CausalContext = { vector: [], register: undefined };

export function emptySet<V>(): VersionSet<V> {
  return { vector: [], register: undefined, siblings: [] };
}

/** Orders writes as row timestamps do: by time, logical counter, actor and counter. */
export function compareEvents(a: WriteEvent, b: WriteEvent): number {
  return a.time - b.time || a.logical - b.logical || a.actor - b.actor || a.counter - b.counter;
}

function compareDots(a: WriteEvent, b: WriteEvent): number {
  return a.actor - b.actor || a.counter - b.counter;
}

/** Orders siblings within a set; 0 means the same sibling. */
export function compareSiblings(a: Sibling<unknown>, b: Sibling<unknown>): number {
  const one = a.name ?? '';
  const other = b.name ?? '';
  if (one !== other) return one < other ? -1 : 1;
  return compareDots(a.event, b.event);
}

/** The reserved actor of the horizon entry, above all real actors. The entry's counter equals its time. */
export const ACTOR_OF_HORIZON = 0xffff_ffff_ffff;

/** Returns the time before which the vector covers all writes, or 0 if it has no horizon. */
function horizonOf(vector: readonly WriteEvent[]): number {
  const last = vector.at(-1);
  return last?.actor === ACTOR_OF_HORIZON ? last.time : 0;
}

/**
 * Drops the entries that the vector's horizon covers. Actors of `siblings` stay, because the row encoding
 * refers to their entries.
 */
export function prunedByHorizon(
  vector: readonly WriteEvent[],
  siblings: readonly Sibling<unknown>[],
): readonly WriteEvent[] {
  const horizon = horizonOf(vector);
  if (horizon === 0) return vector;
  return vector.filter(
    ({ actor, time }) => time >= horizon || siblings.some(({ event }) => event.actor === actor),
  );
}

/**
 * Adds a horizon to the set if that shortens its vector; otherwise returns the set unchanged.
 * @param time the set must hold every surviving write before this time, and know of a later write
 */
export function withHorizon<V>(set: VersionSet<V>, time: number): VersionSet<V> {
  const horizon = { actor: ACTOR_OF_HORIZON, counter: time, time, logical: 0 };
  const vector = prunedByHorizon(mergeVectors(set.vector, [horizon]), set.siblings);
  return vector.length < set.vector.length ? { ...set, vector } : set;
}

/** Returns true if the vector contains the write, a later write of its actor, or a later horizon. */
export function covers(vector: readonly WriteEvent[], event: WriteEvent): boolean {
  const entry = entryOf(vector, event.actor);
  return (entry !== undefined && entry.counter >= event.counter) || event.time < horizonOf(vector);
}

export function entryOf(vector: readonly WriteEvent[], actor: number): WriteEvent | undefined {
  return vector.find((entry) => entry.actor === actor);
}

/** Returns the pointwise maximum of two vectors. */
export function mergeVectors(a: readonly WriteEvent[], b: readonly WriteEvent[]): readonly WriteEvent[] {
  const merged: WriteEvent[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const left = a[i];
    const right = b[j];
    if (right === undefined || (left !== undefined && left.actor < right.actor)) {
      merged.push(left!);
      i++;
    } else if (left === undefined || right.actor < left.actor) {
      merged.push(right);
      j++;
    } else {
      merged.push(left.counter >= right.counter ? left : right);
      i++;
      j++;
    }
  }
  return merged;
}

function mergeRegisters<V>(a: Register<V> | undefined, b: Register<V> | undefined): Register<V> | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  const order = compareEvents(a.event, b.event);
  if (order !== 0) return order > 0 ? a : b;
  // The same write in two states: overwritten wins over live, and then the later expiry time wins.
  if (a.value !== undefined || b.value !== undefined) return a.value === undefined ? a : b;
  return a.expireAt >= b.expireAt ? a : b;
}

/**
 * Drops vector entries older than the register, which supersedes them regardless of writer. Otherwise their
 * presence would depend on the merge order.
 */
function prunedBy<V>(
  vector: readonly WriteEvent[],
  register: Register<V> | undefined,
): readonly WriteEvent[] {
  if (register === undefined) return vector;
  const isDead = (entry: WriteEvent): boolean => compareEvents(entry, register.event) < 0;
  return vector.some(isDead) ? vector.filter((entry) => !isDead(entry)) : vector;
}

/** Returns the least upper bound of two sets. */
export function mergeSets<V>(a: VersionSet<V>, b: VersionSet<V>): VersionSet<V> {
  const register = mergeRegisters(a.register, b.register);
  const siblings: Sibling<V>[] = [];
  for (let i = 0, j = 0; i < a.siblings.length || j < b.siblings.length;) {
    const order = orderAt(a.siblings[i], b.siblings[j]);
    const sibling = order > 0 ? b.siblings[j]! : a.siblings[i]!;
    if (order <= 0) i++;
    if (order >= 0) j++;
    // A sibling in only one set is either overwritten in the other or unknown to it.
    const isGone = order !== 0 && covers(order < 0 ? b.vector : a.vector, sibling.event);
    const isDead = register !== undefined && compareEvents(sibling.event, register.event) < 0;
    if (!isGone && !isDead) siblings.push(sibling);
  }
  const vector = prunedBy(mergeVectors(a.vector, b.vector), register);
  return { vector: prunedByHorizon(vector, siblings), register, siblings };
}

/** Returns true if both sets hold the same values and cover the same writes. */
export function isSameSet(a: VersionSet<unknown>, b: VersionSet<unknown>): boolean {
  if (a.vector.length !== b.vector.length || a.siblings.length !== b.siblings.length) return false;
  if (a.register !== b.register) return false;
  return (
    a.vector.every((entry, at) => compareEvents(entry, b.vector[at]!) === 0) &&
    a.siblings.every((sibling, at) => compareSiblings(sibling, b.siblings[at]!) === 0)
  );
}

/** Like `compareSiblings`, with a missing sibling sorting last. */
function orderAt(a: Sibling<unknown> | undefined, b: Sibling<unknown> | undefined): number {
  if (a === undefined) return 1;
  return b === undefined ? -1 : compareSiblings(a, b);
}

/** Returns the causal context of a read of the set. */
export function contextOf<V>(set: VersionSet<V>): CausalContext {
  return { vector: set.vector, register: set.register?.event };
}

/**
 * Applies a write made with `context`: siblings that the context covers are replaced, and concurrent ones
 * stay. The event must be new: not covered by the set's vector, and later than its register and `context`.
 * @param value undefined for a delete
 */
export function writeInto<V>(
  set: VersionSet<V>,
  context: CausalContext,
  event: WriteEvent,
  value: V | undefined,
): VersionSet<V> {
  const seen: VersionSet<V> = {
    vector: context.vector,
    register:
      context.register === undefined ? undefined : { event: context.register, expireAt: 0, value: undefined },
    siblings: [],
  };
  const { vector, register, siblings } = mergeSets(set, seen);
  const written = value === undefined ? [] : [{ event, value }];
  return {
    vector: mergeVectors(vector, [event]),
    register,
    siblings: [...siblings, ...written].sort(compareSiblings),
  };
}

/**
 * Applies a write of named values by a writer that had read `seen`. Siblings in `seen` survive only if
 * `keeps` accepts them; concurrent ones always do. The event must be new, as for `writeInto`.
 * @param written in sibling order
 */
export function changeIn<V>(
  set: VersionSet<V>,
  seen: VersionSet<V>,
  event: WriteEvent,
  keeps: (sibling: Sibling<V>) => boolean,
  written: readonly Sibling<V>[],
): VersionSet<V> {
  const { vector, register, siblings } = set === seen ? set : mergeSets(set, seen);
  const left: Sibling<V>[] = [];
  let at = 0;
  let next = 0;
  for (const sibling of siblings) {
    if (set !== seen) while (orderAt(seen.siblings[at], sibling) < 0) at++;
    const isSeen = set === seen || orderAt(seen.siblings[at], sibling) === 0;
    if (isSeen && !keeps(sibling)) continue;
    while (orderAt(written[next], sibling) < 0) left.push(written[next++]!);
    left.push(sibling);
  }
  while (next < written.length) left.push(written[next++]!);
  const isReplaced =
    register?.value !== undefined &&
    seen.register !== undefined &&
    compareEvents(register.event, seen.register.event) === 0;
  return {
    vector: mergeVectors(prunedByHorizon(vector, left), [event]),
    register: isReplaced ? { ...register, value: undefined } : register,
    siblings: left,
  };
}

/** Removes the values that `isDead` selects. The vector still covers them, so a merge cannot revive them. */
export function withoutDead<V>(
  set: VersionSet<V>,
  isDead: (event: WriteEvent, value: V, name: string | undefined) => boolean,
): VersionSet<V> {
  const siblings = set.siblings.filter(({ event, value, name }) => !isDead(event, value, name));
  let { register } = set;
  if (register?.value !== undefined && isDead(register.event, register.value, undefined)) {
    register = { ...register, value: undefined };
  }
  if (register === set.register && siblings.length === set.siblings.length) return set;
  return { vector: prunedByHorizon(set.vector, siblings), register, siblings };
}

/** Returns all values, including the register's, newest first. */
export function versionsOf<V>(set: VersionSet<V>): Sibling<V>[] {
  const versions = [...set.siblings];
  const { register } = set;
  if (register?.value !== undefined) versions.push({ event: register.event, value: register.value });
  return versions.sort((a, b) => compareEvents(b.event, a.event));
}
