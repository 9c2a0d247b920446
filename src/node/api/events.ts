/**
 * Keyspace notifications: the event classes, and the letters that enable them in Redis
 * (https://redis.io/docs/latest/develop/use/keyspace-notifications/).
 */

import { BYTES_EMPTY, type ByteString, byteString } from '../../base/bytes.ts';

/** Class letters in the order in which Redis prints them. A letter's index is its bit in the class mask. */
const letters = 'g$lshzxetdnKEm';
/** The classes that `A` enables. */
const allClasses = 2 ** 10 - 1;
/** Redis does not show `n` beside `A`. */
const shownBesideAll = 'KEm';

function bitOf(letter: string): number {
  return 1 << letters.indexOf(letter);
}

const GENERIC: number = bitOf('g');
const EXPIRED: number = bitOf('x');
/** A key was created. */
export const EVENTS_NEW: number = bitOf('n');
/** A read missed. */
export const EVENTS_MISS: number = bitOf('m');
/** Publishes events on the key's channel, `__keyspace@0__:mykey`. */
export const EVENTS_BY_KEY: number = bitOf('K');
/** Publishes events on the event's channel, `__keyevent@0__:del`. */
export const EVENTS_BY_NAME: number = bitOf('E');
export const EVENTS_EXPIRED: number = EXPIRED;
/** The classes of all events that a write can cause. */
export const EVENTS_OF_WRITES: number = allClasses | EVENTS_NEW;

/** The cluster metadata entry (`NodeApi.metadata`) that holds the enabled classes. */
export const EVENTS_METADATA_KEY: ByteString = 'notify-keyspace-events';
/** The entry with the configured classes, as a decimal number. */
export const CONFIGURED_EVENTS_ENTRY: ByteString = 'configured notify-keyspace-events';

/** Returns the classes that were set at run time, or else the configured ones. */
export function eventClassesIn(metadata: ReadonlyMap<ByteString, Uint8Array>): number {
  const entry = metadata.get(EVENTS_METADATA_KEY);
  if (entry !== undefined) return eventClassesOf(byteString(entry)) ?? 0;
  return Number(byteString(metadata.get(CONFIGURED_EVENTS_ENTRY) ?? BYTES_EMPTY));
}

/** Parses class letters into a bit mask. Returns undefined for an unknown letter. */
export function eventClassesOf(text: string): number | undefined {
  let classes = 0;
  for (const letter of text) {
    if (letter === 'A') classes |= allClasses;
    else if (letters.includes(letter)) classes |= bitOf(letter);
    else return undefined;
  }
  return classes;
}

export function formatEventClasses(classes: number): string {
  const isAll = (classes & allClasses) === allClasses;
  const shown = [...(isAll ? shownBesideAll : letters)].filter((letter) => (classes & bitOf(letter)) !== 0);
  return (isAll ? 'A' : '') + shown.join('');
}

/** Event names by class. All other events are generic. */
const names: readonly (readonly [RegExp, number])[] = [
  [/^(set|append|incrby|incrbyfloat|setrange|setbit|pfadd)$/, bitOf('$')],
  [/^h/, bitOf('h')],
  [/^(l|rpop|rpush|sortstore)/, bitOf('l')],
  [/^s(add|rem|pop|(diff|inter|union)store)$/, bitOf('s')],
  [/^(z|geo)/, bitOf('z')],
  [/^x/, bitOf('t')],
  [/^json\./, bitOf('d')],
  [/^expired$/, EXPIRED],
  [/^evicted$/, bitOf('e')],
  [/^keymiss$/, EVENTS_MISS],
  [/^new$/, EVENTS_NEW],
];
const classes: Map<string, number> = new Map();

/** Returns the class of an event. */
export function eventClassOf(name: string): number {
  return classes.getOrInsertComputed(name, findClass);
}

const findClass = (name: string): number => names.find(([pattern]) => pattern.test(name))?.[1] ?? GENERIC;
