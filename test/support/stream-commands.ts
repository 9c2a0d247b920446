/** Random commands on streams, some of them invalid, and the normalization of their replies. */

import type { Prng } from '../../src/base/prng.ts';
import { MapReply, NULL_ARRAY, type RespValue } from '../../src/resp/value.ts';
import { show } from './redis-client.ts';

const few = (prng: Prng, make: () => string, countMax = 3): string[] =>
  Array.from({ length: prng.between(1, countMax) }, make);

/** Returns a random command. Ids grow slowly with `step`, so that some are too small. */
export function streamCommand(prng: Prng, step: number): string[] {
  const key = (): string => prng.pick(['{t}s', '{t}s', '{t}s', '{t}t', '{t}u', '{t}word']);
  const id = (): string =>
    `${Math.max(0, Math.floor(step / 20) - prng.below(6))}${prng.pick(['', '-0', '-1', '-2', '-3'])}`;
  const group = (): string => prng.pick(['g', 'g', 'h', 'nobody']);
  const consumer = (): string => prng.pick(['alice', 'bob']);
  const count = (): string[] => prng.pick([[], [], ['COUNT', '2'], ['COUNT', '0'], ['COUNT', 'x']]);
  const bound = (): string => prng.pick(['-', '+', id(), id(), `(${id()}`]);
  const maybe = (...words: string[]): string[] => (prng.chance(0.3) ? words : []);
  const trim = (): string[] =>
    prng.pick([
      ['MAXLEN', '5'],
      ['MAXLEN', '=', '3'],
      ['MINID', id()],
      ['MAXLEN', '-1'],
      ['LIMIT', '3'],
    ]);
  const forms: (() => string[])[] = [
    () => [
      'XADD',
      key(),
      ...maybe('NOMKSTREAM'),
      ...maybe(...trim()),
      id(),
      'f',
      `v${step}`,
      ...maybe('g', 'w'),
    ],
    () => ['XADD', '{t}s', `${Math.floor(step / 20)}-*`, 'f', `v${step}`],
    () => ['XADD', key(), `${step}-${prng.below(3)}`, 'f'],
    () => ['XLEN', key()],
    () => ['XRANGE', key(), bound(), bound(), ...count()],
    () => ['XREVRANGE', key(), bound(), bound(), ...count()],
    () => ['XDEL', key(), ...few(prng, id)],
    () => ['XTRIM', key(), ...trim()],
    () => ['XREAD', ...count(), 'STREAMS', '{t}s', '{t}t', id(), prng.pick([id(), '$', '>', 'x'])],
    () => ['XREAD', 'STREAMS', '{t}s'],
    () => ['XGROUP', 'CREATE', key(), group(), prng.pick(['$', '0', id()]), ...maybe('MKSTREAM')],
    () => ['XGROUP', 'SETID', key(), group(), prng.pick(['$', '0', id()])],
    () => ['XGROUP', 'CREATECONSUMER', key(), group(), consumer()],
    () => ['XGROUP', prng.pick(['DELCONSUMER', 'CREATECONSUMER']), key(), group(), consumer()],
    () => (prng.chance(0.2) ? ['XGROUP', 'DESTROY', key(), group()] : ['XINFO', 'STREAM', key()]),
    () => [
      ...['XREADGROUP', 'GROUP', group(), consumer(), ...count(), ...maybe('NOACK'), 'STREAMS', key()],
      prng.pick(['>', '>', '>', '0', id(), '$']),
    ],
    () => ['XACK', key(), group(), ...few(prng, id)],
    () => ['XPENDING', key(), group()],
    () => ['XPENDING', key(), group(), bound(), bound(), '10', ...maybe(consumer())],
    () => [
      'XCLAIM',
      key(),
      group(),
      consumer(),
      '0',
      ...few(prng, id),
      ...maybe('JUSTID'),
      ...maybe('FORCE'),
    ],
    () => [
      'XAUTOCLAIM',
      key(),
      group(),
      consumer(),
      '0',
      bound(),
      ...maybe('COUNT', '2'),
      ...maybe('JUSTID'),
    ],
    () => ['XINFO', 'GROUPS', key()],
    () => ['XINFO', 'CONSUMERS', key(), group()],
    () => [
      'XSETID',
      key(),
      prng.pick([id(), `${Math.floor(step / 20)}-${3 + prng.below(6) * prng.below(5)}`]),
      // The count never falls, because Dure would then limit the groups' counters, and Redis does so only from 8.10.
      ...maybe('ENTRIESADDED', String(50 + step), 'MAXDELETEDID', id()),
    ],
    () => (prng.chance(0.2) ? ['DEL', key()] : ['TYPE', key()]),
    () => ['SET', '{t}word', 'a'],
  ];
  return prng.pick(forms)();
}

/** Fields that show times, Redis's internal representation, or the idempotent producers of Redis 8.6. */
const ignoredFields = new Set([
  '"idle"',
  '"inactive"',
  '"radix-tree-keys"',
  '"radix-tree-nodes"',
  '"seen-time"',
  '"idmp-duration"',
  '"idmp-maxsize"',
  '"pids-tracked"',
  '"iids-tracked"',
  '"iids-added"',
  '"iids-duplicates"',
]);

function withoutTimes(reply: RespValue): RespValue {
  // RESP2 has two encodings of null, which clients treat alike.
  if (reply === NULL_ARRAY) return null;
  if (reply instanceof MapReply) {
    const compared = reply.pairs.filter(([name]) => !ignoredFields.has(show(name)));
    return new MapReply(compared.map(([name, value]) => [name, withoutTimes(value)]));
  }
  if (!Array.isArray(reply)) return reply;
  // A map in RESP2 is a flat list.
  const at = reply.findIndex((item, index) => index % 2 === 0 && ignoredFields.has(show(item)));
  return at < 0 ? reply.map(withoutTimes) : withoutTimes([...reply.slice(0, at), ...reply.slice(at + 2)]);
}

export function comparableOfStream(args: readonly string[], reply: RespValue): string {
  // Removes the idle times.
  if (args[0] === 'XPENDING' && args.length > 3 && Array.isArray(reply)) {
    return show(reply.map((item) => (item as readonly RespValue[]).filter((_, at) => at !== 2)));
  }
  return show(withoutTimes(reply));
}
