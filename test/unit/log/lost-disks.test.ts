/** The rule for a lost majority, and how a status carries the state of a disk to this release and to the previous one. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader, ByteWriter } from '../../../src/base/bytes.ts';
import { readMessage, writeMessage } from '../../../src/log/codec.ts';
import { needsAcceptance } from '../../../src/log/lost-disks.ts';
import { DISK_STATES, type DiskState, POSITION_NONE, type Status } from '../../../src/log/messages.ts';
import { LEADER_CHANGE_REASONS } from '../../../src/node/api/leader-changes.ts';

test('an acceptance is needed while a majority is lost or removed, and one of them is not accepted', () => {
  const cases: readonly [DiskState[], removed: number, members: number, expected: boolean][] = [
    [['lost', 'intact', 'unchecked'], 0, 3, false],
    [['lost', 'lost'], 0, 3, true],
    [['lost', 'accepted', 'intact'], 0, 3, true],
    [['accepted', 'accepted', 'intact'], 0, 3, false],
    [['lost', 'intact'], 1, 3, true],
    [['intact'], 2, 3, false],
    [['lost', 'lost', 'intact', 'intact'], 0, 4, false],
  ];
  for (const [disks, removed, members, expected] of cases)
    assert.equal(needsAcceptance(disks, removed, members), expected, `${disks}, ${removed} removed`);
});

test("a status keeps the fields of release 0.6.0, and leaves the host's byte to the host", () => {
  const statusWith = (disk: DiskState): Status => ({
    type: 'status',
    round: 7,
    promised: 65,
    last: POSITION_NONE,
    required: POSITION_NONE,
    isVoter: true,
    hasLeader: false,
    disk,
  });
  const bytesOf = (disk: DiskState, ...hostBytes: readonly number[]): Uint8Array => {
    const writer = new ByteWriter(64);
    writeMessage(writer, statusWith(disk));
    for (const byte of hostBytes) writer.u8(byte);
    return writer.view();
  };
  const former = bytesOf('intact');
  assert.equal(former.length, 45);
  for (const disk of DISK_STATES)
    for (const hostBytes of [[], [LEADER_CHANGE_REASONS.length - 1]]) {
      const bytes = bytesOf(disk, ...hostBytes);
      const reader = new ByteReader(bytes);
      assert.deepEqual(bytes.subarray(0, former.length), former);
      assert.deepEqual(
        readMessage(reader, () => assert.fail()),
        statusWith(disk),
      );
      assert.deepEqual([...reader.rest()], hostBytes);
    }
});
