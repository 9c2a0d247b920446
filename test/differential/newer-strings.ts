/** Compares the conditions of SET, DELEX, DELIFEQ, DIGEST, MSETEX and the operations of BITOP with Redis 8 and Valkey 9. */

import { bytesOf } from '../../src/base/bytes.ts';
import type { Prng } from '../../src/base/prng.ts';
import { xxh3 } from '../../src/base/xxh3.ts';
import { compareWithServer, someOptions } from './newer-servers.ts';

const keys = ['{t}a', '{t}b', '{t}c', '{t}d'];
const values = ['x', 'yz', '12', 'a5Z~'];
const digests = values.map((value) => xxh3(bytesOf(value)).toString(16).padStart(16, '0'));
const operands = [...digests, digests[0]!.toUpperCase(), 'short', 'not-hexadecimal!'];
const expiries = ['EXAT 4000000000', 'PXAT 4100000000000', 'KEEPTTL', 'EX 0', 'PX x', 'EX'];

function conditionOf(prng: Prng): string {
  if (prng.chance(0.5)) return `${prng.pick(['IFEQ', 'ifne'])} ${prng.pick(values)}`;
  return `${prng.pick(['IFDEQ', 'IFDNE'])} ${prng.pick(operands)}`;
}

/** Changes the type of a key, or shows its state. */
function otherCommand(prng: Prng): string[] {
  const key = prng.pick(keys);
  return prng.pick([
    ['GET', key],
    ['PEXPIRETIME', key],
    ['SADD', key, 'm'],
    ['SET', key, prng.pick(values)],
  ]);
}

function msetex(prng: Prng): string[] {
  const pairs = Array.from({ length: 1 + prng.below(3) }, () => [prng.pick(keys), prng.pick(values)]);
  const count = prng.chance(0.85) ? String(pairs.length) : prng.pick(['0', '-1', 'x', '9', '3000000000']);
  return [
    'MSETEX',
    count,
    ...pairs.flat(),
    ...someOptions(prng, [...expiries, 'NX', 'XX', 'GET', 'IFEQ x'], 2),
  ];
}

compareWithServer('redis-8', 'conditional writes of strings', function* (prng, count) {
  for (let at = 0; at < count; at += 2) {
    const key = prng.pick(keys);
    const conditions = [conditionOf(prng), conditionOf(prng), conditionOf(prng)];
    // Redis ignores a condition before NX or XX. Dure rejects the combination in either order.
    const first = someOptions(prng, ['NX', 'XX', 'GET', 'GET', 'GET'], 1);
    const operation = prng.pick(['AND', 'OR', 'XOR', 'NOT', 'DIFF', 'diff1', 'ANDOR', 'ONE', 'TWO']);
    const options = someOptions(prng, [...conditions, ...conditions, ...expiries], 2);
    // With GET and a digest of the wrong length, Redis 8.8 sends two replies: the old value and an error. Every later
    // reply of the connection would then be out of step. Dure sends only the error, as the unit tests check.
    const hasTwoReplies = first.includes('GET') && options.includes('short');
    yield prng.pick([
      ['SET', key, prng.pick(values), ...(hasTwoReplies ? [] : first), ...options],
      ['DELEX', key, ...someOptions(prng, [...conditions, 'IFEQ', 'IF x'], 2)],
      ['DIGEST', key],
      msetex(prng),
      ['BITOP', operation, key, prng.pick(keys), ...someOptions(prng, keys, 3)],
    ]);
    yield otherCommand(prng);
  }
});

compareWithServer('redis-8', 'digests of all length classes', function* (prng, count) {
  const lengths = Array.from({ length: count / 10 }, (_, length) => length);
  for (const length of [...lengths, 1023, 1024, 1025, 1088, 1089, 2048, 2049, 70_001]) {
    yield ['SET', '{t}a', Array.from({ length }, () => String.fromCharCode(32 + prng.below(95))).join('')];
    // Inverting sets the high bit of every byte.
    yield ['BITOP', 'NOT', '{t}b', '{t}a'];
    yield ['DIGEST', '{t}a'];
    yield ['DIGEST', '{t}b'];
  }
});

compareWithServer('valkey-server', 'DELIFEQ and SET IFEQ', function* (prng, count) {
  for (let at = 0; at < count; at += 4) {
    const key = prng.pick(keys);
    const options = someOptions(prng, ['GET', 'NX', 'XX', ...expiries], 2);
    yield prng.pick([
      ['DELIFEQ', key, prng.pick(values)],
      ['SET', key, prng.pick(values), 'IFEQ', prng.pick(values), ...options],
    ]);
    yield otherCommand(prng);
  }
});
