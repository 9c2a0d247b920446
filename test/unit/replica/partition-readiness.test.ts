/** Partition readiness: which reads each level allows, and the metadata record that stores the levels. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import {
  mayListAll,
  PartitionReadiness,
  READY_FULL,
  READY_LOOSE,
  readinessKey,
} from '../../../src/replica/partition-readiness.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

/** Returns the readiness of sixteen partitions of 1024 slots, on a node that has passed its disk check. */
function verified(): PartitionReadiness {
  const readiness = new PartitionReadiness(16);
  readiness.setVerified(false);
  return readiness;
}

describe('partition readiness', () => {
  test('allows no reads before the disk check, and strict reads only after all members have replied', () => {
    const readiness = new PartitionReadiness(16);
    assert.deepEqual(
      [readiness.servesAllReads, readiness.mayServeRead(5, false), readiness.mayList(0, 16_384)],
      [false, false, false],
    );
    readiness.setVerified(true);
    assert.deepEqual([readiness.mayServeRead(5, false), readiness.mayServeRead(5, true)], [true, false]);
    readiness.setVerified(false);
    assert.deepEqual([readiness.servesAllReads, readiness.mayServeRead(5, true)], [true, true]);
  });

  test('is regained one partition at a time: first for ordinary reads, then for linearizable ones', () => {
    const readiness = verified();
    readiness.markUnready('lost', [2, 3], 77);
    assert.equal(readiness.servesAllReads, false);
    const levels = (slot: number): boolean[] => [
      readiness.mayServeRead(slot, false),
      readiness.mayServeRead(slot, true),
    ];
    assert.deepEqual(levels(1024), [true, true]);
    assert.deepEqual(levels(2048), [false, false]);
    assert.deepEqual(
      [readiness.mayList(0, 2048), readiness.mayList(0, 2049), readiness.mayList(4096, 5000)],
      [true, false, true],
    );
    assert.equal(mayListAll(readiness, [0, 2048, 4096, 5000]), true);
    assert.equal(mayListAll(readiness, [0, 2048, 3000, 3001]), false);
    assert.equal(readiness.raise(2, READY_LOOSE), true);
    assert.equal(readiness.raise(2, READY_LOOSE), false);
    assert.deepEqual(levels(2048), [true, false]);
    readiness.raise(2, READY_FULL);
    assert.equal(readiness.isFull, false);
    readiness.raise(3, READY_FULL);
    assert.deepEqual(
      [readiness.servesAllReads, readiness.reason, readiness.encode()],
      [true, undefined, undefined],
    );
  });

  test('allows ordinary reads from a new disk at once', () => {
    const readiness = verified();
    readiness.markUnready('new', [0], 1);
    assert.deepEqual([readiness.mayServeRead(0, false), readiness.mayServeRead(0, true)], [true, false]);
  });

  test('is stored with its reason and time, and a damaged record is rejected', () => {
    const readiness = verified();
    readiness.markUnready('lost', [1, 7, 15], 1234);
    readiness.raise(7, READY_LOOSE);
    const record = readiness.encode();
    assert.ok(record !== undefined);
    for (let at = -1; at < record.length; at++) {
      const bytes = new Uint8Array(record);
      if (at >= 0) bytes[at]! ^= 1;
      const loaded = new PartitionReadiness(16);
      const storage = new ManualStorage(true, new Map([[readinessKey, bytes]]));
      assert.equal(loaded.load(storage), at < 0, `byte ${at}`);
      if (at >= 0) continue;
      assert.deepEqual([loaded.reason, loaded.sinceWall], ['lost', 1234]);
      for (let partition = 0; partition < 16; partition++) {
        assert.equal(loaded.level(partition), readiness.level(partition));
      }
    }
  });
});
