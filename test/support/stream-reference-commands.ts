/** Random commands that delete, trim and claim the entries of streams with consumer groups. Some are invalid. */

import type { Prng } from '../../src/base/prng.ts';

/** Returns a random command. A stream stays below 100 entries, which Redis stores in one block. */
export function referenceCommand(prng: Prng, step: number): string[] {
  const key = (): string => prng.pick(['{t}s', '{t}s', '{t}s', '{t}s', '{t}s', '{t}t', '{t}word']);
  const time = Math.ceil(step / 8);
  const id = (): string =>
    prng.chance(0.02) ? 'x' : `${Math.max(1, time - prng.below(5))}-${prng.below(2)}`;
  const group = (): string => prng.pick(['g', 'g', 'h']);
  const consumer = (): string => prng.pick(['alice', 'bob', 'carol']);
  const maybe = (...words: string[]): string[] => (prng.chance(0.3) ? words : []);
  const option = (): string[] =>
    prng.chance(0.05) ? ['ACKED', 'DELREF'] : prng.pick([[], ['KEEPREF'], ['delref'], ['ACKED'], ['ACKED']]);
  const ids = (): string[] => {
    const list = Array.from({ length: prng.between(1, 4) }, id);
    return ['IDS', prng.chance(0.1) ? prng.pick(['0', '2', 'x', '9']) : String(list.length), ...list];
  };
  const trim = (): string[] => (prng.chance(0.5) ? ['MAXLEN', prng.pick(['2', '8'])] : ['MINID', id()]);
  const inAnyOrder = (a: string[], b: string[]): string[] => (prng.chance(0.5) ? [...a, ...b] : [...b, ...a]);
  const add = (): string[] => ['XADD', '{t}s', `${time}-*`, 'f', `v${step}`];
  const read = (): string[] => [
    ...['XREADGROUP', 'GROUP', group(), consumer(), ...maybe('COUNT', '2'), ...maybe('NOACK')],
    ...prng.pick([[], [], ['CLAIM', '0'], ['CLAIM', prng.pick(['0', '9000000', '-1', 'x'])]]),
    ...['STREAMS', key(), prng.pick(['>', '>', '>', '>', '>', '>', '>', '+'])],
  ];
  const forms: (() => string[])[] = [
    ...[add, add, add, add, read, read, read],
    () => ['XADD', key(), ...inAnyOrder(option(), trim()), `${time}-*`, 'f', 'v'],
    () => ['XTRIM', key(), ...inAnyOrder(option(), trim())],
    () => ['XDELEX', key(), ...inAnyOrder(option(), ids())],
    () => ['XACKDEL', key(), group(), ...inAnyOrder(option(), ids())],
    () => ['XACKDEL', key(), group(), ...option(), ...ids()],
    () => ['XACK', key(), group(), id(), id(), id()],
    () => ['XREAD', ...maybe('COUNT', '2'), 'STREAMS', key(), '{t}t', '+', ...prng.pick([['+'], ['0'], []])],
    () => ['XGROUP', 'CREATE', key(), group(), '0', ...maybe('MKSTREAM'), ...maybe('ENTRIESREAD', '900')],
    () => ['XAUTOCLAIM', key(), group(), `new${step}`, '9000000', '0'],
    () => ['XPENDING', key(), group(), '-', '+', '100'],
    () => ['XRANGE', key(), '-', '+'],
    () => ['XINFO', 'GROUPS', key()],
    () => (prng.chance(0.2) ? ['XGROUP', 'DESTROY', key(), group()] : ['SET', '{t}word', 'a']),
  ];
  return prng.pick(forms)();
}
