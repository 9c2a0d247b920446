/** Change streams hold a bounded number of large pages. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HeldPages, type PageHolder } from '../../../src/http/api/held-pages.ts';
import type { FeedPage, StoredRecord } from '../../../src/node/api/changes.ts';
import { LARGE_BYTES } from '../../../src/node/api/large-values.ts';

const large = LARGE_BYTES + 1;

function pageOf(bytes: number): FeedPage {
  const position = { time: 1, sequence: 1 };
  const record: StoredRecord = { position, time: 1, commands: [], bytes };
  return { records: [record], cursor: position };
}

/** Returns a stream, and the number of times that it has read its page once it holds that. */
function streamOf(pages: HeldPages, page: FeedPage): { holder: PageHolder; reads: Promise<number> } {
  const close = (): void => {
    holder.isOpen = false;
    pages.release(holder);
  };
  const holder: PageHolder = { isOpen: true, progressAt: 0, close };
  let count = 0;
  const read = async (): Promise<FeedPage> => {
    count++;
    return page;
  };
  return { holder, reads: pages.read(holder, read).then(() => count) };
}

test('a stream waits for room without its page, unless that is small or shared', async () => {
  const pages = new HeldPages(2 * large, Infinity);
  const shared = pageOf(large);
  const holding = [pageOf(large), shared, shared, pageOf(LARGE_BYTES)].map((page) => streamOf(pages, page));
  const waiting = streamOf(pages, pageOf(large));
  assert.deepEqual(await Promise.all(holding.map(({ reads }) => reads)), [1, 1, 1, 1]);
  holding[0]!.holder.close();
  assert.equal(await waiting.reads, 2);
  assert.ok(holding[1]!.holder.isOpen);
});

test('a stalled stream is closed only when another needs its room', async () => {
  const pages = new HeldPages(1, -1);
  const stalled = streamOf(pages, pageOf(large));
  await stalled.reads;
  await streamOf(pages, pageOf(1)).reads;
  assert.ok(stalled.holder.isOpen);
  await streamOf(pages, pageOf(large)).reads;
  assert.ok(!stalled.holder.isOpen);
});
