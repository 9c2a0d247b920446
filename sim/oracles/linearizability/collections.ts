/**
 * The sequential specification of collections, as a model for `search.ts`. The state is the elements, encoded
 * as a string.
 *
 * Stream entries record whether they were delivered to the consumer group, so a linearizable stream delivers
 * each entry once.
 */

import { type CollectionResult, type Element, formatResult } from '../../monitors/history.ts';
import {
  type CollectionOperation,
  type Family,
  GROUP_READ_COUNT,
  TRIM_LENGTH,
} from '../../plans/collection-plan.ts';
import type { KeyValue, Model } from './model.ts';

/** A request and its result, which is undefined if the outcome is unknown. */
export interface CollectionAction {
  readonly family: Family;
  readonly operation: CollectionOperation;
  readonly name: string;
  /** The id of the element to add. */
  readonly id: number;
  /** The element to remove from a set or list, or to re-add (`re-add`). */
  readonly target: number;
  readonly result: CollectionResult | undefined;
}

/** Marks a stream entry that was delivered to the group. */
const nameDelivered = 'given';

interface Outcome {
  readonly after: readonly Element[];
  readonly given: readonly Element[];
  /** Undefined if the reply is not a count. */
  readonly count: number | undefined;
}

function elementsOf(state: KeyValue): Element[] {
  if (state === null) return [];
  return String(state)
    .split(' ')
    .map((part) => {
      const at = part.indexOf(':');
      return { name: part.slice(0, at), id: Number(part.slice(at + 1)) };
    });
}

function stateOf(elements: readonly Element[]): KeyValue {
  return elements.length === 0 ? null : elements.map(({ name, id }) => `${name}:${id}`).join(' ');
}

/** Sorts the elements of unordered types into a canonical order. */
function sorted(family: Family, elements: readonly Element[]): readonly Element[] {
  return family === 'list' || family === 'stream' ? elements : elements.toSorted((a, b) => a.id - b.id);
}

function hasSameElements(family: Family, result: readonly Element[], elements: readonly Element[]): boolean {
  const [one, other] = [sorted(family, result), sorted(family, elements)];
  const hasNames = family === 'hash' || family === 'sorted';
  return (
    one.length === other.length &&
    one.every(({ id, name }, at) => id === other[at]!.id && (!hasNames || name === other[at]!.name))
  );
}

function add(elements: readonly Element[], { family, operation, name, id }: CollectionAction): Outcome {
  const isNamed = family === 'hash' || family === 'sorted';
  const others = elements.filter((one) => (isNamed ? one.name !== name : one.id !== id));
  const own = { name: isNamed ? name : '', id };
  const after = sorted(family, operation === 'add-first' ? [own, ...others] : [...others, own]);
  if (family === 'stream') return { after, given: [], count: undefined };
  return { after, given: [], count: family === 'list' ? after.length : after.length - elements.length };
}

function remove(elements: readonly Element[], { family, name, target }: CollectionAction): Outcome {
  const isNamed = family === 'hash' || family === 'sorted';
  const after =
    family === 'stream'
      ? elements.slice(-TRIM_LENGTH)
      : elements.filter((one) => (isNamed ? one.name !== name : one.id !== target));
  return { after, given: [], count: elements.length - after.length };
}

function pop(elements: readonly Element[], { family, operation, result }: CollectionAction): Outcome {
  if (family === 'stream') {
    const given = elements.filter(({ name }) => name !== nameDelivered).slice(0, GROUP_READ_COUNT);
    const after = elements.map((one) => (given.includes(one) ? { ...one, name: nameDelivered } : one));
    return { after, given, count: undefined };
  }
  // SPOP may return any member.
  const drawn = elements.findIndex(({ id }) => id === result?.popped[0]?.id);
  const at = family === 'set' ? Math.max(0, drawn) : operation === 'take' ? 0 : elements.length - 1;
  return { after: elements.filter((_, i) => i !== at), given: elements.slice(at, at + 1), count: undefined };
}

function outcomeOf(elements: readonly Element[], action: CollectionAction): Outcome {
  switch (action.operation) {
    case 'add':
    case 'add-first':
      return add(elements, action);
    case 're-add':
      return add(elements, { ...action, id: action.target });
    case 'remove':
      return remove(elements, action);
    case 'take':
    case 'take-last':
      return pop(elements, action);
    case 'clear':
      return { after: [], given: [], count: undefined };
    case 'drain':
      return {
        after: elements.map(({ id }) => ({ id, name: nameDelivered })),
        given: elements,
        count: undefined,
      };
    default:
      return { after: elements, given: [], count: elements.length };
  }
}

/** Returns true if the result shows that the request left the elements as they were. */
function changesNothing({ operation, result }: CollectionAction): boolean {
  switch (operation) {
    case 'read':
      return true;
    case 'take':
    case 'take-last':
      return result?.popped.length === 0;
    case 'remove':
      return result?.count === 0;
    case 'clear':
      return result?.before?.length === 0;
    default:
      return false;
  }
}

/**
 * Returns true if a stream can change from `now` to `later`. Entries are appended once and trimmed from the
 * front, so the current entries that a later read finds must be a suffix of `now` and a prefix of `later`.
 * The reply to an add does not reveal its position.
 */
function streamMayBecome(now: readonly number[], later: readonly Element[]): boolean {
  const kept = later.filter(({ id }) => now.includes(id)).length;
  return now.slice(now.length - kept).every((id, at) => id === later[at]!.id);
}

/**
 * Returns a test of whether a list can change from `now` to `later`. Elements are added only at the ends, so those that stay
 * are adjacent and keep their order, and each of the others needs a request that removes it.
 */
function listMayBecome(
  now: readonly number[],
  remaining: readonly CollectionAction[],
): (later: readonly Element[]) => boolean {
  const removable = new Set<number>();
  let unknownRemovals = 0;
  for (const { operation, target, result } of remaining) {
    if (operation === 'remove') removable.add(target);
    else if (operation === 'clear') unknownRemovals = Number.POSITIVE_INFINITY;
    else if (operation.startsWith('take') && result === undefined) unknownRemovals++;
    for (const { id } of result?.popped ?? []) removable.add(id);
  }
  return (later) => {
    const ids = later.map(({ id }) => id);
    const kept = now.filter((id) => ids.includes(id));
    const first = ids.indexOf(kept[0]!);
    if (kept.some((id, at) => ids[first + at] !== id)) return false;
    return now.filter((id) => !ids.includes(id) && !removable.has(id)).length <= unknownRemovals;
  };
}

/** A request can see or pop only elements that exist now, or that a remaining request adds. */
function mayFitLater(
  state: KeyValue,
  remaining: readonly CollectionAction[],
): (action: CollectionAction) => boolean {
  const now = elementsOf(state).map(({ id }) => id);
  const possible = new Set(now);
  for (const { operation, id, target } of remaining) possible.add(operation === 're-add' ? target : id);
  const isPossible = ({ id }: Element): boolean => possible.has(id);
  const isListPossible = remaining[0]?.family === 'list' ? listMayBecome(now, remaining) : () => true;
  return ({ family, result }) => {
    if (result === undefined) return true;
    if (!result.popped.every(isPossible)) return false;
    if (result.before === undefined) return true;
    if (!result.before.every(isPossible)) return false;
    return family === 'stream' ? streamMayBecome(now, result.before) : isListPossible(result.before);
  };
}

export const COLLECTION: Model<KeyValue, CollectionAction> = {
  initial: null,
  step(state, action) {
    const { family, result } = action;
    const before = elementsOf(state);
    const { after, given, count } = outcomeOf(before, action);
    if (result !== undefined) {
      if (result.before !== undefined && !hasSameElements(family, result.before, before)) return undefined;
      if (!hasSameElements(family, result.popped, given)) return undefined;
      if (count !== undefined && result.count !== count) return undefined;
    }
    return stateOf(after);
  },
  isRead: changesNothing,
  mayFitLater,
  text({ family, operation, name, id, target, result }) {
    const what = target > 0 ? `${operation} #${target}` : `${operation} ${name}`.trim();
    return `#${id} ${what} of a ${family}, ${result === undefined ? 'never answered' : formatResult(result)}`;
  },
};
