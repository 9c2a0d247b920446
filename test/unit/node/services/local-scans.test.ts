/** The sweep, which scans a node's own rows. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { Sweep } from '../../../../src/node/repair/tombstones/sweep.ts';
import { Throttle } from '../../../../src/node/runtime/throttle.ts';
import { LOG_SILENT } from '../../../../src/ports/log.ts';
import { Replica } from '../../../../src/replica/replica.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { encodeTimestamp } from '../../../../src/rows/row.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';

function startedOn(storage: ManualStorage): Replica {
  const replica = new Replica({
    storage,
    durability: 'always',
    log: LOG_SILENT,
    wake: () => {},
    commitMetadata: () => undefined,
    partitionCount: 64,
  });
  replica.start({ time: 0, logical: 0 });
  return replica;
}

test('the sweep retries a flush mark that a full disk rejected, without any client request', () => {
  const storage = new ManualStorage(true);
  const replica = startedOn(storage);
  const sweep = new Sweep({
    context: { replica, throttle: new Throttle(NODE_LIMITS_DEFAULT), now: () => 0, wall: () => 0 },
    storage,
    isClockConfirmed: () => true,
    isUnderPressure: () => false,
    rowDamaged: () => {},
    onSwept: () => {},
  });
  const codes: (string | undefined)[] = [];
  storage.writeError = new CodedError('storage-full', 'fail', 'no space');
  const timestamp = encodeTimestamp({ time: 1_700_000_000_000, logical: 0, actor: 7, counter: 1 });
  replica.flushes.raise(timestamp, undefined, { stored: (error) => codes.push(error?.code) });
  replica.commit();
  assert.deepEqual(codes, ['storage-full']);
  for (let now = 5; now < 3000; now += 5) {
    sweep.tick(now);
    replica.commit();
  }
  assert.equal(replica.flushes.isDurable, false, 'the disk is still full');
  assert.equal(replica.hasUnpersistedChange(rowKeyOf('key')), true, 'reads must wait for the mark');
  storage.writeError = undefined;
  for (let now = 3000; now < 4100; now += 5) {
    sweep.tick(now);
    replica.commit();
  }
  assert.equal(replica.flushes.isDurable, true);
  assert.equal(replica.hasUnpersistedChange(rowKeyOf('key')), false);
  const restarted = startedOn(storage);
  assert.deepEqual(restarted.flushes.least, timestamp, 'the mark survives a restart');
});
