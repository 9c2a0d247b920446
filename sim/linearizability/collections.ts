/**
 * The sequential specification of collections, as a model for `search.ts`. The state is the elements, encoded
 * as a string.
 *
 * Stream entries record whether they were delivered to the consumer group, so a linearizable stream delivers
 * each entry once.
 */

import { type Deed, type Family, GIVEN_MOST, TRIMMED_TO } from '../collection-plan.ts';
import { type Element, type Told, toldText } from '../history.ts';
import type { Held, Model } from './model.ts';

/** A request and its result, which is undefined if the outcome is unknown. */
export interface CollectionAction {
  readonly family: Family;
  readonly deed: Deed;
  readonly name: string;
  /** The id of the element to add. */
  readonly id: number;
  /** The element to remove from a set or list, or to re-add (`again`). */
  readonly target: number;
  readonly told: Told | undefined;
}

/** Marks a stream entry that was delivered to the group. */
const nameGiven = 'given';

interface Outcome {
  readonly after: readonly Element[];
  readonly given: readonly Element[];
  /** Undefined if the reply is not a count. */
  readonly count: number | undefined;
}

function elementsOf(state: Held): Element[] {
  if (state === null) return [];
  return String(state)
    .split(' ')
    .map((part) => {
      const at = part.indexOf(':');
      return { name: part.slice(0, at), id: Number(part.slice(at + 1)) };
    });
}

function stateOf(elements: readonly Element[]): Held {
  return elements.length === 0 ? null : elements.map(({ name, id }) => `${name}:${id}`).join(' ');
}

/** Sorts the elements of unordered types into a canonical order. */
function sorted(family: Family, elements: readonly Element[]): readonly Element[] {
  return family === 'list' || family === 'stream' ? elements : elements.toSorted((a, b) => a.id - b.id);
}

function isSame(family: Family, told: readonly Element[], elements: readonly Element[]): boolean {
  const [one, other] = [sorted(family, told), sorted(family, elements)];
  const hasNames = family === 'hash' || family === 'sorted';
  return (
    one.length === other.length &&
    one.every(({ id, name }, at) => id === other[at]!.id && (!hasNames || name === other[at]!.name))
  );
}

function add(elements: readonly Element[], { family, deed, name, id }: CollectionAction): Outcome {
  const isNamed = family === 'hash' || family === 'sorted';
  const others = elements.filter((one) => (isNamed ? one.name !== name : one.id !== id));
  const own = { name: isNamed ? name : '', id };
  const after = sorted(family, deed === 'add-first' ? [own, ...others] : [...others, own]);
  if (family === 'stream') return { after, given: [], count: undefined };
  return { after, given: [], count: family === 'list' ? after.length : after.length - elements.length };
}

function remove(elements: readonly Element[], { family, name, target }: CollectionAction): Outcome {
  const isNamed = family === 'hash' || family === 'sorted';
  const after =
    family === 'stream'
      ? elements.slice(-TRIMMED_TO)
      : elements.filter((one) => (isNamed ? one.name !== name : one.id !== target));
  return { after, given: [], count: elements.length - after.length };
}

function take(elements: readonly Element[], { family, deed, told }: CollectionAction): Outcome {
  if (family === 'stream') {
    const given = elements.filter(({ name }) => name !== nameGiven).slice(0, GIVEN_MOST);
    const after = elements.map((one) => (given.includes(one) ? { ...one, name: nameGiven } : one));
    return { after, given, count: undefined };
  }
  // SPOP may return any member.
  const drawn = elements.findIndex(({ id }) => id === told?.given[0]?.id);
  const at = family === 'set' ? Math.max(0, drawn) : deed === 'take' ? 0 : elements.length - 1;
  return { after: elements.filter((_, i) => i !== at), given: elements.slice(at, at + 1), count: undefined };
}

function outcomeOf(elements: readonly Element[], action: CollectionAction): Outcome {
  switch (action.deed) {
    case 'add':
    case 'add-first':
      return add(elements, action);
    case 'again':
      return add(elements, { ...action, id: action.target });
    case 'remove':
      return remove(elements, action);
    case 'take':
    case 'take-last':
      return take(elements, action);
    case 'clear':
      return { after: [], given: [], count: undefined };
    case 'drain':
      return {
        after: elements.map(({ id }) => ({ id, name: nameGiven })),
        given: elements,
        count: undefined,
      };
    default:
      return { after: elements, given: [], count: elements.length };
  }
}

/**
 * Prunes impossible stream states. Entries are appended once and trimmed from the front, so the current
 * entries that a later read finds must be a suffix of the current state and a prefix of that read. Only
 * streams need this, because the reply to an add does not reveal its position.
 */
function mayFitLater(state: Held): (action: CollectionAction) => boolean {
  const now = elementsOf(state).map(({ id }) => id);
  return ({ family, told }) => {
    if (family !== 'stream' || told?.before === undefined) return true;
    const later = told.before;
    const kept = later.filter(({ id }) => now.includes(id)).length;
    return now.slice(now.length - kept).every((id, at) => id === later[at]!.id);
  };
}

export const COLLECTION: Model<Held, CollectionAction> = {
  initial: null,
  step(state, action) {
    const { family, told } = action;
    const before = elementsOf(state);
    const { after, given, count } = outcomeOf(before, action);
    if (told !== undefined) {
      if (told.before !== undefined && !isSame(family, told.before, before)) return undefined;
      if (!isSame(family, told.given, given)) return undefined;
      if (count !== undefined && told.count !== count) return undefined;
    }
    return stateOf(after);
  },
  isRead: ({ deed }) => deed === 'read',
  mayFitLater,
  text({ family, deed, name, id, target, told }) {
    const what = target > 0 ? `${deed} #${target}` : `${deed} ${name}`.trim();
    return `#${id} ${what} of a ${family}, ${told === undefined ? 'never answered' : toldText(told)}`;
  },
};
