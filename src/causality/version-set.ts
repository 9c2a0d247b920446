/**
 * Version sets: the values of one key that nobody has overwritten yet, and a summary of all that were
 * (dotted version vector sets: Preguiça, Baquero, Almeida, Fonte, Gonçalves, "Brief Announcement: Efficient
 * Causality Tracking in Distributed Storage Systems With Dotted Version Vectors", PODC 2012; Riak's `dvvset`).
 *
 * Each value (a *sibling*) carries a *dot*: its writer and that writer's counter. The *version vector* has one entry
 * a writer, the last of its writes that this set ever held. On a merge, a sibling that only one set holds was
 * overwritten if the vector of the other covers its dot, and stays dead; if it does not cover it, the sibling is new
 * there. A writer hands in the vector it has read (the *context*): siblings that it covers are replaced, the others
 * stay beside the new value.
 *
 * This holds only if a writer's set contains or covers all its earlier writes of the key. A writer that may have
 * forgotten one must write under a new actor (`src/node/shared/sibling-composer.ts`).
 *
 * A key may also have been written under `last-write-wins`, before its policy was changed or by a request that says
 * so. Such writes are one *register*: the greatest of them is a sibling like any other, except that it replaces all
 * that was written before it by the clock, as such writes do.
 *
 * The values of a collection are siblings with names (`src/rows/collection.ts`): who writes one name replaces what they saw of that
 * name alone. One write may make many, so a value is known by its dot and its name.
 *
 * Writers come and go, so a vector may have a *horizon*: one entry that covers all writes before a time, whoever made them. Entries
 * that say no more than it are dropped.
 *
 * `merge` is a least upper bound: commutative, associative, idempotent.
 */

/** A write: its dot (actor, counter), unique for ever, and its clock reading. Readings of an actor go upwards. */
export interface WriteEvent {
  readonly time: number;
  readonly logical: number;
  readonly actor: number;
  readonly counter: number;
}

/** A value that nobody has overwritten. */
export interface Sibling<V> {
  readonly event: WriteEvent;
  /** Which value of a collection it is; a plain value has no name. */
  readonly name?: string;
  readonly value: V;
}

/** The greatest last-write-wins write. `sibling` is undefined once that was a delete or is overwritten. */
export interface Register<V> {
  readonly event: WriteEvent;
  /** Of a delete by expiry: when; else 0. Milliseconds. */
  readonly expireAt: number;
  readonly value: V | undefined;
}

/** What a reader has seen: the newest write of each actor, by actor upwards, and of the register. */
export interface CausalContext {
  readonly vector: readonly WriteEvent[];
  readonly register: WriteEvent | undefined;
}

export interface VersionSet<V> {
  /** By actor, upwards. None of them is before the register by the clock. */
  readonly vector: readonly WriteEvent[];
  readonly register: Register<V> | undefined;
  /** By name, actor and counter, upwards. */
  readonly siblings: readonly Sibling<V>[];
}

export const CONTEXT_NONE: CausalContext = { vector: [], register: undefined };

export function emptySet<V>(): VersionSet<V> {
  return { vector: [], register: undefined, siblings: [] };
}

/** Order of writes by their clocks: time, logical counter, actor, counter. The order of row stamps. */
export function compareEvents(a: WriteEvent, b: WriteEvent): number {
  return a.time - b.time || a.logical - b.logical || a.actor - b.actor || a.counter - b.counter;
}

function compareDots(a: WriteEvent, b: WriteEvent): number {
  return a.actor - b.actor || a.counter - b.counter;
}

/** The order of siblings in their set; 0: the same one. */
export function compareSiblings(a: Sibling<unknown>, b: Sibling<unknown>): number {
  const one = a.name ?? '';
  const other = b.name ?? '';
  if (one !== other) return one < other ? -1 : 1;
  return compareDots(a.event, b.event);
}

/** The entry of a horizon has this actor, which is above all that are drawn; its counter is its time. */
export const ACTOR_OF_HORIZON = 0xffff_ffff_ffff;

/** The time before which a vector covers all writes; 0 if it has no horizon. */
function horizonOf(vector: readonly WriteEvent[]): number {
  const last = vector.at(-1);
  return last?.actor === ACTOR_OF_HORIZON ? last.time : 0;
}

/** A vector without the entries that its horizon covers. Those of `siblings` stay: a row names their actors by them. */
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
 * The set with a horizon, if that makes its vector shorter; else itself.
 * @param time the set holds every write before it that nobody has overwritten, and knows of a later one
 */
export function withHorizon<V>(set: VersionSet<V>, time: number): VersionSet<V> {
  const horizon = { actor: ACTOR_OF_HORIZON, counter: time, time, logical: 0 };
  const vector = prunedByHorizon(mergeVectors(set.vector, [horizon]), set.siblings);
  return vector.length < set.vector.length ? { ...set, vector } : set;
}

/** Whether a vector has the write, a later one of its actor, or a horizon after it. */
export function covers(vector: readonly WriteEvent[], event: WriteEvent): boolean {
  const entry = entryOf(vector, event.actor);
  return (entry !== undefined && entry.counter >= event.counter) || event.time < horizonOf(vector);
}

export function entryOf(vector: readonly WriteEvent[], actor: number): WriteEvent | undefined {
  return vector.find((entry) => entry.actor === actor);
}

/** The later of two vectors, actor by actor. */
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
  // One write, known in two states: overwritten is more than there, and of that by what, the later time.
  if (a.value !== undefined || b.value !== undefined) return a.value === undefined ? a : b;
  return a.expireAt >= b.expireAt ? a : b;
}

/**
 * The entries of a vector that say anything beside a register: what is before it by the clock is dead by it, whoever
 * wrote it. Without this, whether a merge keeps such entries would depend on the order of merges.
 */
function prunedBy<V>(
  vector: readonly WriteEvent[],
  register: Register<V> | undefined,
): readonly WriteEvent[] {
  if (register === undefined) return vector;
  const isDead = (entry: WriteEvent): boolean => compareEvents(entry, register.event) < 0;
  return vector.some(isDead) ? vector.filter((entry) => !isDead(entry)) : vector;
}

/** The least upper bound of two sets. */
export function mergeSets<V>(a: VersionSet<V>, b: VersionSet<V>): VersionSet<V> {
  const register = mergeRegisters(a.register, b.register);
  const siblings: Sibling<V>[] = [];
  for (let i = 0, j = 0; i < a.siblings.length || j < b.siblings.length; ) {
    const order = orderAt(a.siblings[i], b.siblings[j]);
    const sibling = order > 0 ? b.siblings[j]! : a.siblings[i]!;
    if (order <= 0) i++;
    if (order >= 0) j++;
    // Of one that only one set holds the other knows that it was overwritten, or nothing.
    const isGone = order !== 0 && covers(order < 0 ? b.vector : a.vector, sibling.event);
    const isDead = register !== undefined && compareEvents(sibling.event, register.event) < 0;
    if (!isGone && !isDead) siblings.push(sibling);
  }
  const vector = prunedBy(mergeVectors(a.vector, b.vector), register);
  return { vector: prunedByHorizon(vector, siblings), register, siblings };
}

/** Whether two sets hold the same values and know of the same writes. */
export function isSameSet(a: VersionSet<unknown>, b: VersionSet<unknown>): boolean {
  if (a.vector.length !== b.vector.length || a.siblings.length !== b.siblings.length) return false;
  if (a.register !== b.register) return false;
  return (
    a.vector.every((entry, at) => compareEvents(entry, b.vector[at]!) === 0) &&
    a.siblings.every((sibling, at) => compareSiblings(sibling, b.siblings[at]!) === 0)
  );
}

/** Which of two comes first; one that is missing comes last. */
function orderAt(a: Sibling<unknown> | undefined, b: Sibling<unknown> | undefined): number {
  if (a === undefined) return 1;
  return b === undefined ? -1 : compareSiblings(a, b);
}

/** All that a reader of the set has seen. */
export function contextOf<V>(set: VersionSet<V>): CausalContext {
  return { vector: set.vector, register: set.register?.event };
}

/**
 * A write by `event` of somebody who had seen `context`: what they saw goes, what they did not see stays beside it.
 * The event must be new: not covered by the set's vector, and later by the clock than its register and `context`.
 *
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
 * A write by `event` of named values, by somebody who had seen `seen`: of that they keep what `keeps` says, and what they did not see
 * stays. The event must be new, as for `writeInto`.
 *
 * @param written in the order of siblings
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

/** The set without the values that `isDead` says are dead: they stay covered, so they do not come back. */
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

/** The values, the register's included, newest first by their clocks. */
export function versionsOf<V>(set: VersionSet<V>): Sibling<V>[] {
  const versions = [...set.siblings];
  const { register } = set;
  if (register?.value !== undefined) versions.push({ event: register.event, value: register.value });
  return versions.sort((a, b) => compareEvents(b.event, a.event));
}
