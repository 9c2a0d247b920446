/** The history checker of the chaos test: the violations that it must find, and the histories that it must accept. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { checkHistory } from '../../nemesis/checker.ts';
import type { Group, Op } from '../../nemesis/history.ts';

let ids = 0;

function op(fields: Partial<Op> & Pick<Op, 'kind' | 'at' | 'end'>): Op {
  const id = ids++;
  return {
    id,
    group: 'loose',
    key: 'k',
    value: '',
    client: 'test',
    outcome: 'ok',
    code: '',
    seen: null,
    removed: false,
    expireAt: Number.POSITIVE_INFINITY,
    ...fields,
  };
}

function write(value: string, at: number, end: number, fields: Partial<Op> = {}): Op {
  return op({ kind: 'write', value: `${value}.`, at, end, ...fields });
}

function read(seen: string | null, at: number, end: number, fields: Partial<Op> = {}): Op {
  return op({ kind: 'read', seen: seen === null ? null : `${seen}.`, at, end, ...fields });
}

const remove = (at: number, end: number, fields: Partial<Op> = {}): Op =>
  op({ kind: 'delete', removed: true, at, end, ...fields });
const atEnd = (seen: string | null, group: Group = 'loose'): Op[] => [
  read(seen, 100_000, 100_001, { group }),
];

/** Returns the violated guarantees, without the examples. */
function violationsOf(history: readonly Op[], final: readonly Op[]): string[] {
  return checkHistory(history, final).violations.map(({ guarantee }) => guarantee);
}

const LOST = 'an acknowledged write was lost';
const RETURNED = 'a deleted key returned';

describe('the history checker', () => {
  it('finds an acknowledged write that is gone, or hidden by an older one', () => {
    assert.deepEqual(violationsOf([write('a', 0, 1)], atEnd(null)), [LOST]);
    assert.deepEqual(violationsOf([write('a', 0, 1), write('b', 50, 51)], atEnd('a')), [LOST]);
    assert.deepEqual(violationsOf([write('a', 0, 1)], atEnd('never-written')), [LOST]);
    assert.deepEqual(violationsOf([write('a', 0, 1), write('b', 50, 51)], atEnd('b')), []);
  });

  it('finds a write that is missing at only one node', () => {
    const final = [...atEnd('a'), ...atEnd('a'), ...atEnd(null)];
    assert.deepEqual(violationsOf([write('a', 0, 1)], final), [LOST]);
  });

  it('lets concurrent writes, and those of unknown outcome, win or lose', () => {
    const concurrent = [write('a', 0, 60), write('b', 50, 51)];
    assert.deepEqual(violationsOf(concurrent, atEnd('a')), []);
    assert.deepEqual(violationsOf(concurrent, atEnd('b')), []);
    const unknown = [write('a', 0, 1, { outcome: 'unknown' }), write('b', 50, 51)];
    assert.deepEqual(violationsOf(unknown, atEnd('a')), []);
    assert.deepEqual(violationsOf(unknown, atEnd('b')), []);
    assert.deepEqual(violationsOf(unknown.slice(0, 1), atEnd(null)), []);
  });

  it('finds a failed write that is visible', () => {
    const failed = write('a', 0, 1, { outcome: 'fail', code: 'TRYAGAIN' });
    assert.deepEqual(violationsOf([failed, read('a', 5, 6)], []), ['a write that failed was seen']);
    assert.deepEqual(violationsOf([failed, read(null, 5, 6)], []), []);
  });

  it('finds deleted keys that return', () => {
    const gone = [write('a', 0, 1), remove(50, 51)];
    assert.deepEqual(violationsOf(gone, atEnd('a')), [RETURNED]);
    assert.deepEqual(violationsOf(gone, atEnd(null)), []);
    assert.deepEqual(violationsOf([...gone, write('b', 90, 91)], atEnd(null)), [LOST]);
    assert.deepEqual(violationsOf([write('a', 0, 1), remove(50, 51, { outcome: 'fail' })], atEnd('a')), []);
    assert.deepEqual(
      violationsOf([write('a', 0, 1), remove(50, 51, { outcome: 'unknown' })], atEnd(null)),
      [],
    );
  });

  it('finds expired keys that return, and does not report them as lost', () => {
    const expiring = [write('a', 0, 1, { group: 'ttl', expireAt: 500 })];
    assert.deepEqual(violationsOf(expiring, atEnd('a')), ['an expired key returned']);
    assert.deepEqual(violationsOf(expiring, atEnd(null)), []);
    const reads = [...expiring, read('a', 400, 401), read('a', 3000, 3001)];
    assert.deepEqual(violationsOf(reads, []), ['an expired key returned']);
    const longer = [write('a', 0, 1, { group: 'ttl', expireAt: 500_000 })];
    assert.deepEqual(violationsOf(longer, atEnd(null)), [LOST]);
  });

  it('finds strict reads that go backwards, by both checks', () => {
    const strict = { group: 'strict' as const };
    const history = [
      write('a', 0, 1, strict),
      write('b', 10, 11, strict),
      read('b', 20, 21, strict),
      read('a', 30, 31, strict),
    ];
    const violations = violationsOf(history, atEnd('b', 'strict'));
    assert.deepEqual(violations, ['a strict read went backwards', 'a strict key is not linearizable']);
    assert.deepEqual(violationsOf(history.slice(0, 3), atEnd('b', 'strict')), []);
    const { readsBackwards, strictViolated, strictKeys } = checkHistory(history, []);
    assert.deepEqual([readsBackwards, strictViolated, strictKeys], [1, 1, 1]);
  });

  it('finds a strict read that missed an acknowledged write, but accepts one that overlapped it', () => {
    const strict = { group: 'strict' as const };
    const both = ['a strict read went backwards', 'a strict key is not linearizable'];
    const writes = [write('a', 0, 1, strict), write('b', 10, 20, strict)];
    assert.deepEqual(violationsOf([...writes, read('a', 21, 22, strict)], []), both);
    assert.deepEqual(violationsOf([...writes, read('a', 19, 22, strict)], []), []);
    const unknown = write('b', 10, 20, { ...strict, outcome: 'unknown' });
    assert.deepEqual(violationsOf([writes[0]!, unknown, read('a', 21, 22, strict)], []), []);
    const seenOnce = [writes[0]!, unknown, read('b', 21, 22, strict), read('a', 23, 24, strict)];
    assert.deepEqual(violationsOf(seenOnce, []), both);
  });

  it('checks strict keys with deletes, and includes the final reads', () => {
    const strict = { group: 'strict' as const };
    const history = [write('a', 0, 1, strict), remove(10, 11, strict), read(null, 20, 21, strict)];
    assert.deepEqual(violationsOf(history, atEnd(null, 'strict')), []);
    assert.ok(violationsOf(history, atEnd('a', 'strict')).includes('a strict key is not linearizable'));
  });

  it('counts stale reads of other keys, without reporting a violation', () => {
    const history = [write('a', 0, 1), read(null, 20, 21), read('a', 30, 31)];
    const { staleReads, violations } = checkHistory(history, atEnd('a'));
    assert.equal(staleReads, 1);
    assert.deepEqual(violations, []);
  });

  it('does not pass a key that could not be read', () => {
    const final = [read(null, 100_000, 100_001, { outcome: 'unknown', code: 'deadline' })];
    assert.deepEqual(violationsOf([write('a', 0, 1)], final), ['a key could not be read at the end']);
  });
});
