/** A sample of every command that may name several keys, on the keys `{t}a`, `{t}b` and `{t}c`. */

import { createHash } from 'node:crypto';

/** Commands that fill the keys, in two states. A command that sees some keys of each answers differently from one that sees either. */
export type States = readonly [before: readonly string[], after: readonly string[]];

const strings: States = [
  ['set {t}a ab', 'set {t}b bcd'],
  ['set {t}a wxy', 'set {t}b xz', 'set {t}c q'],
];
const swapped: States = [['set {t}a 1'], ['set {t}b 2', 'set {t}c 3']];
const counters: States = [
  ['pfadd {t}a 1 2', 'pfadd {t}b 1 2'],
  ['pfadd {t}a 3 4 5', 'pfadd {t}b 3 4 5'],
];
const lists: States = [['rpush {t}b 1 2'], ['rpush {t}a 3 4', 'rpush {t}c 5']];
const queues: States = [['rpush {t}c 1 2'], ['rpush {t}c 3', 'rpush {t}a 4']];
const sets: States = [
  ['sadd {t}a 1 2 5', 'sadd {t}b 1 2'],
  ['sadd {t}a 3 4 6 7', 'sadd {t}b 3 4 6'],
];
const sorted: States = [
  ['zadd {t}a 1 p 2 q', 'zadd {t}b 1 p'],
  ['zadd {t}a 3 r 4 s 5 u', 'zadd {t}b 3 r 4 s'],
];
const geo: States = [['geoadd {t}a 1 1 p'], ['geoadd {t}a 1 1 p 1.001 1 q', 'geoadd {t}c 2 2 r']];
const documents: States = [
  ['json.set {t}a $ {"n":1}', 'json.set {t}b $ {"n":2}'],
  ['json.set {t}a $ {"n":3,"m":0}', 'json.set {t}b $ {"n":4,"m":0}'],
];
const weighted: States = [
  ['rpush {t}c a b', 'set {t}a 1', 'set {t}b 2'],
  ['rpush {t}c b a b', 'set {t}a 4', 'set {t}b 3'],
];
const stream = (id: number): string[] =>
  ['{t}a', '{t}b'].flatMap((key) => [`xadd ${key} ${id}-1 f v`, `xgroup create ${key} g 0`]);
const streams: States = [stream(1), stream(2)];

const move = "redis.call('set',KEYS[2],redis.call('get',KEYS[1]))";
const both = "return{redis.call('get',KEYS[1]),redis.call('get',KEYS[2])}";

/** The commands that load the scripts and functions of the samples. */
export const SCRIPTS_TO_LOAD: readonly (readonly string[])[] = [
  ['script', 'load', move],
  ['script', 'load', both],
  [
    'function',
    'load',
    'replace',
    `#!lua name=multikey
redis.register_function('move', function(KEYS) ${move} end)
redis.register_function{function_name='both', callback=function(KEYS) ${both} end, flags={'no-writes'}}`,
  ],
];

const sha = (source: string): string => createHash('sha1').update(source).digest('hex');

export const MULTI_KEY_SAMPLES: readonly (readonly [line: string, states: States])[] = [
  ['mget {t}a {t}b', strings],
  ['mset {t}a 7 {t}b 8', strings],
  ['msetnx {t}c 7 {t}b 8', swapped],
  ['msetex 2 {t}c 7 {t}b 8 nx', swapped],
  ['lcs {t}a {t}b', strings],
  ['bitop xor {t}c {t}a {t}b', strings],
  ['pfcount {t}a {t}b', counters],
  ['pfmerge {t}c {t}a {t}b', counters],
  ...['del', 'unlink', 'exists', 'touch'].map((name) => [`${name} {t}a {t}b {t}c`, swapped] as const),
  ['rename {t}a {t}c', strings],
  ['renamenx {t}a {t}c', strings],
  ['copy {t}a {t}c replace', strings],
  ['sort {t}a store {t}c', sets],
  ['sort {t}c by {t}* get {t}* store {t}b', weighted],
  ['sort_ro {t}c by {t}* get {t}*', weighted],
  ['xread streams {t}a {t}b 0 0', streams],
  ['xread block 10 streams {t}a {t}b 0 0', streams],
  ['xreadgroup group g me streams {t}a {t}b > >', streams],
  ['lmove {t}b {t}c left right', lists],
  ['rpoplpush {t}b {t}c', lists],
  ['lmpop 2 {t}a {t}b left', lists],
  ['blmpop 1 2 {t}a {t}b left', lists],
  ['blpop {t}a {t}b 1', lists],
  ['brpop {t}a {t}b 1', lists],
  ['blmove {t}c {t}a left right 1', queues],
  ['brpoplpush {t}c {t}a 1', queues],
  ['smove {t}a {t}b 5', sets],
  ['sintercard 2 {t}a {t}b', sets],
  ...['sinter', 'sunion', 'sdiff'].flatMap((name) => [
    [`${name} {t}a {t}b`, sets] as const,
    [`${name}store {t}c {t}a {t}b`, sets] as const,
  ]),
  ['zrangestore {t}c {t}a 0 -1', sorted],
  ['zmpop 2 {t}c {t}a min', sorted],
  ['bzmpop 1 2 {t}c {t}a min', sorted],
  ['bzpopmin {t}c {t}a 1', sorted],
  ['bzpopmax {t}c {t}a 1', sorted],
  ['zintercard 2 {t}a {t}b', sorted],
  ...['zinter', 'zunion', 'zdiff'].flatMap((name) => [
    [`${name} 2 {t}a {t}b`, sorted] as const,
    [`${name}store {t}c 2 {t}a {t}b`, sorted] as const,
  ]),
  ['geosearchstore {t}c {t}a frommember p byradius 9 km', geo],
  ['georadius {t}a 1 1 9 km store {t}c', geo],
  ['georadiusbymember {t}a p 9 km store {t}c', geo],
  ['json.mget {t}a {t}b $.n', documents],
  ['json.mset {t}a $.n 7 {t}b $.n 8', documents],
  [`eval ${move} 2 {t}a {t}c`, strings],
  [`evalsha ${sha(move)} 2 {t}a {t}c`, strings],
  ['fcall move 2 {t}a {t}c', strings],
  [`eval_ro ${both} 2 {t}a {t}b`, strings],
  [`evalsha_ro ${sha(both)} 2 {t}a {t}b`, strings],
  ['fcall_ro both 2 {t}a {t}b', strings],
  ['dure.transact {t}a GET  {t}b GET  {t}c SET 7', strings],
];
