/** Which options of `dure changes enable` can delete records. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lossByOptions } from '../../../src/main/cli/unarchived-changes.ts';
import type { FeedOptions } from '../../../src/node/api/changes.ts';

const hourMs = 3_600_000;
const now = 100 * hourMs;
const feed = { retentionMs: 24 * hourMs, bytesMax: 1_000_000, prefixes: ['a:', 'b:'] };

function lostBefore(given: Partial<FeedOptions>, present: FeedOptions = feed): number | undefined {
  const omitted = { retentionMs: undefined, bytesMax: undefined, prefixes: undefined };
  return lossByOptions(present, { ...omitted, ...given }, now)?.before;
}

test('the same prefixes and limits delete nothing', () => {
  for (const given of [{}, feed, { prefixes: ['b:', 'a:', 'a:'] }])
    assert.equal(lostBefore(given), undefined);
  assert.equal(lostBefore({ prefixes: ['', 'a:'] }, { ...feed, prefixes: [] }), undefined);
});

test('other prefixes or a smaller size can delete any record', () => {
  for (const given of [
    { prefixes: [] },
    { prefixes: ['a:'] },
    { prefixes: ['a:', 'b:', 'c:'] },
    { bytesMax: 999_999 },
  ])
    assert.equal(lostBefore(given), Infinity);
});

test('a shorter retention deletes the records that it ends within ten minutes', () => {
  assert.equal(lostBefore({ retentionMs: hourMs }), now - hourMs + 600_000);
  assert.notEqual(lostBefore({ retentionMs: feed.retentionMs - 1 }), undefined);
});
