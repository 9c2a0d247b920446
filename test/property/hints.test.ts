/**
 * The hint registry's counts stay exact while hints are accepted and delivered, storage rejects batches, and the
 * registry is loaded page by page. The model is the content of storage, overlaid with the pending write batches.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { CodedError } from '../../src/base/errors.ts';
import { HINTS_FIRST, hintKey, hintTarget } from '../../src/node/leaderless/handoff/hint-keys.ts';
import { HintRegistry } from '../../src/node/leaderless/handoff/hint-registry.ts';
import { LOG_SILENT } from '../../src/ports/log.ts';
import type { RangeQuery, StorageEntry } from '../../src/ports/storage.ts';
import { Replica } from '../../src/replica/replica.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { encodeRow, KIND_STRING, ROW_HEADER_BYTES } from '../../src/rows/row.ts';
import { ManualStorage } from '../support/manual-storage.ts';

const targets = ['x', 'y', 'yy'];
const bytesMax = 500;
const rowKeys = Array.from({ length: 12 }, (_, i) => rowKeyOf(`key-${i}`));

type RangeDone = (error: CodedError | undefined, entries: readonly StorageEntry[]) => void;

/** Delays the reply to a range query. The reply contains the writes that were submitted before the query. */
class SlowStorage extends ManualStorage {
  readonly delayedReplies: (() => void)[] = [];

  override range(query: RangeQuery, done: RangeDone): void {
    const seen = new ManualStorage(true, this.entries);
    for (const { batch } of this.pending) seen.write(batch, 'always', () => {});
    seen.range(query, (error, entries) => this.delayedReplies.push(() => done(error, entries)));
  }
}

class Fixture {
  storage = new SlowStorage(false);
  replica!: Replica;
  registry!: HintRegistry;
  time = 1_700_000_000_000;

  constructor() {
    this.start();
  }

  start(): void {
    this.replica = new Replica({
      storage: this.storage,
      durability: 'always',
      log: LOG_SILENT,
      wake: () => {},
      commitMetadata: () => undefined,
    });
    this.replica.start();
    this.registry = new HintRegistry({
      storage: this.storage,
      replica: this.replica,
      log: LOG_SILENT,
      bytesMax,
      marginMs: 1000,
      pageRows: 3,
    });
    this.registry.load();
  }

  /** Sums the hints of each target from storage and the pending write batches. */
  model(): Map<string, { rows: number; bytes: number; full: number }> {
    const sums = new Map(targets.map((id) => [id, { rows: 0, bytes: 0, full: 0 }]));
    for (const id of targets) {
      for (const rowKey of rowKeys) {
        const key = hintKey(id, rowKey);
        const value = this.replica.metadata.get(key);
        if (value === undefined) continue;
        assert.equal(hintTarget(key), id);
        const sum = sums.get(id)!;
        sum.rows++;
        sum.bytes += key.length + value.length;
        if (value.length >= ROW_HEADER_BYTES) sum.full++;
      }
    }
    return sums;
  }

  check(): void {
    if (this.registry.isLoading) return;
    for (const [id, sum] of this.model()) {
      const target = this.registry.target(id);
      const counted = { rows: target?.rows ?? 0, bytes: target?.bytes ?? 0, full: target?.full.size ?? 0 };
      assert.deepEqual(counted, sum, `hints for ${id}`);
    }
  }
}

const step = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      do: fc.constant('accept' as const),
      target: fc.nat(2),
      key: fc.nat(11),
      bytes: fc.nat(200),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ do: fc.constant('refer' as const), target: fc.nat(2), key: fc.nat(11) }),
  },
  {
    weight: 3,
    arbitrary: fc.record({ do: fc.constant('forget' as const), target: fc.nat(2), key: fc.nat(11) }),
  },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('commit' as const) }) },
  { weight: 4, arbitrary: fc.record({ do: fc.constant('complete' as const), full: fc.boolean() }) },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('page' as const) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('restart' as const) }) },
);

test('the registry counts the rows, bytes and full hints of each target exactly after every step', async () => {
  let refusedAtBound = 0;
  let restarts = 0;
  await fc.assert(
    fc.property(fc.array(step, { minLength: 40, maxLength: 120, size: 'max' }), (steps) => {
      const fixture = new Fixture();
      for (const one of steps) {
        if (one.do === 'accept') {
          const rowKey = rowKeys[one.key]!;
          const timestamp = { time: fixture.time++, logical: 0, actor: 1, counter: fixture.time };
          const body = { kind: KIND_STRING, value: new Uint8Array(one.bytes), expireAt: 0 };
          const { accepted, isLoading } = fixture.registry;
          const id = targets[one.target]!;
          fixture.registry.accept(id, rowKey, encodeRow(rowKey, body, timestamp), { stored: () => {} });
          fixture.registry.endIteration();
          // A loading registry accepts hints without knowing its total size.
          if (!isLoading && fixture.registry.accepted > accepted) {
            assert.ok(fixture.registry.target(id)!.bytes <= bytesMax, 'the hints are within the size limit');
          }
        } else if (one.do === 'refer')
          fixture.registry.refer(targets[one.target]!, rowKeys[one.key]!, fixture.time++);
        else if (one.do === 'forget') fixture.registry.delete(targets[one.target]!, rowKeys[one.key]!);
        else if (one.do === 'commit') fixture.replica.commit();
        else if (one.do === 'complete' && fixture.storage.pending.length > 0) {
          fixture.storage.complete(one.full ? new CodedError('storage-full', 'fail', 'full') : undefined);
        } else if (one.do === 'page') fixture.storage.delayedReplies.shift()?.();
        else if (one.do === 'restart') {
          refusedAtBound += fixture.registry.rejected;
          restarts++;
          const old = fixture.storage;
          fixture.storage = new SlowStorage(false);
          for (const [key, value] of old.entries) fixture.storage.entries.set(key, value);
          fixture.start();
        }
        fixture.check();
      }
      refusedAtBound += fixture.registry.rejected;
      while (fixture.storage.delayedReplies.length > 0) fixture.storage.delayedReplies.shift()!();
      assert.equal(fixture.registry.isLoading, false);
      fixture.check();
      // Once all batches have completed, storage alone matches the counts.
      for (let i = 0; i < 3; i++) {
        fixture.replica.commit();
        while (fixture.storage.pending.length > 0) fixture.storage.complete();
      }
      fixture.check();
      const stored = [...fixture.storage.entries.keys()].filter((key) => key.startsWith(HINTS_FIRST));
      assert.equal(stored.length, fixture.registry.totals().rows);
    }),
    { numRuns: 300 },
  );
  assert.ok(refusedAtBound > 0 && restarts > 0, 'the runs reached the size limit and included restarts');
});
