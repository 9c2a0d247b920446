/** The keys that a live import copies once more, because a write to them had an unknown outcome. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Cluster } from '../../../../src/transfer/cluster.ts';
import type { PipelineSender } from '../../../../src/transfer/import/live/pipeline-sender.ts';
import { UnknownWrites } from '../../../../src/transfer/import/live/unknown-writes.ts';

test('each key is returned once: at the cut-over, or earlier if the keys take too much memory', () => {
  const writes = new UnknownWrites({} as Cluster, {} as PipelineSender);
  const keys = Array.from({ length: 400 }, (_, at) => ({ database: at % 2, key: `${at}`.padEnd(30_000) }));
  const early = keys.flatMap((key) => [...writes.add(key, 0), ...writes.add(key, 1)]);
  assert.ok(early.length > 0 && early.length < keys.length, `${early.length} keys`);
  assert.deepEqual([...early, ...writes.take()], keys);
  assert.deepEqual(writes.take(), []);
});
