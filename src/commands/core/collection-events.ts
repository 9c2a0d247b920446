/**
 * How the events of commands on collections are called. Most are called as the command; one that moves elements says of each of its
 * keys what happened to it.
 */

import { byteString } from '../../base/bytes.ts';
import type { Collection } from '../../rows/collection.ts';
import type { Call } from './command.ts';

const others: ReadonlyMap<string, string> = new Map([
  ['hmset', 'hset'],
  ['hsetnx', 'hset'],
  ['hpexpire', 'hexpire'],
  ['hexpireat', 'hexpire'],
  ['hpexpireat', 'hexpire'],
  ['lpushx', 'lpush'],
  ['rpushx', 'rpush'],
  ['zincrby', 'zincr'],
  ['geoadd', 'zadd'],
  ['restore-asking', 'restore'],
  ['georadius', 'georadiusstore'],
  ['georadiusbymember', 'georadiusstore'],
]);

/** What may stand before the scores of ZADD. */
const addOption = /^(nx|xx|gt|lt|ch|incr)$/i;

/** What consumers of a stream do is no event. */
const silent: ReadonlySet<string> = new Set(['xack', 'xautoclaim', 'xclaim', 'xreadgroup']);

/** `LEFT` as `l`: whether `lpop` or `rpop`. */
function sideOf(word: Uint8Array | undefined): string {
  return word === undefined ? '' : byteString(word).charAt(0).toLowerCase();
}

/** @param at which of its keys */
function eventOf({ args, command }: Call, at: number): string {
  // One that may wait says the same as one that does not.
  const name = command.fullName.replace(/^b(?=[lrz])/, '');
  switch (name) {
    case 'smove':
      return at === 0 ? 'srem' : 'sadd';
    case 'rpoplpush':
      return at === 0 ? 'rpop' : 'lpush';
    case 'lmove':
      return at === 0 ? `${sideOf(args[3])}pop` : `${sideOf(args[4])}push`;
    case 'lmpop':
    case 'zmpop': {
      // Behind how many keys there are, and the keys.
      const countAt = name === command.fullName ? 1 : 2;
      const where = args[countAt + 1 + Number(byteString(args[countAt]!))]!;
      return name === 'lmpop' ? `${sideOf(where)}pop` : `zpop${byteString(where).toLowerCase()}`;
    }
    case 'zadd': {
      const words = args.slice(2).map((word) => byteString(word));
      const options = words.slice(
        0,
        words.findIndex((word) => !addOption.test(word)),
      );
      return options.some((word) => /^incr$/i.test(word)) ? 'zincr' : name;
    }
    default:
      return others.get(name) ?? name.replace('|', '-');
  }
}

/** What collections were before a command. */
export interface CollectionBefore {
  readonly kind: number;
  readonly changes: number;
}

/** Tells what a command made of its collections. */
export function tellChanges(
  call: Call,
  collections: readonly Collection[],
  before: readonly CollectionBefore[],
): void {
  if (call.data.eventClasses === 0 || silent.has(call.command.fullName)) return;
  for (const [at, collection] of collections.entries()) {
    const was = before[at]!;
    if (!collection.differsSince(was.changes)) continue;
    const { kind } = collection;
    const key = call.keys[at]!;
    if (was.kind === 0 && kind !== 0) call.data.tell(key, 'new');
    // What is stored anew and empty is no more than deleted.
    const event = eventOf(call, at);
    if (kind !== 0 || !event.endsWith('store')) call.data.tell(key, event);
    if (kind === 0 && was.kind !== 0) call.data.tell(key, 'del');
  }
}
