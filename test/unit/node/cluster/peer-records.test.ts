/** Peer records, and the replies that the disk check waits for, while members join and leave. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import { withChecksum } from '../../../../src/base/checksummed-record.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { PeerRecords } from '../../../../src/node/cluster/identity/peer-records.ts';
import { Link } from '../../../../src/node/cluster/peers/link.ts';
import { expectedRecordsKey } from '../../../../src/node/repair/recovery/expected-records.ts';
import { type PeerAnswer, PeerAnswers } from '../../../../src/node/repair/recovery/peer-answers.ts';
import type { Replica, StoredWaiter } from '../../../../src/replica/replica.ts';
import { type DiskRecord, writeDiskRecord } from '../../../../src/wire/disk-record-messages.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';
import { pumpedMember } from '../../../support/pumped-cluster.ts';

const past: DiskRecord = { generation: 1, actor: 7, reserved: 100, time: 50, logical: 3 };

/** Stored metadata records. While `fails` is true, write batches fail. */
class StoredMetadata {
  readonly entries: Map<string, Uint8Array> = new Map();
  fails = false;
  #waiting: StoredWaiter[] = [];

  get replica(): Replica {
    const writeMetadata: Replica['writeMetadata'] = (key, value, waiter) => {
      this.#waiting.push(waiter);
      if (this.fails) return;
      if (value === undefined) this.entries.delete(key);
      else this.entries.set(key, value);
    };
    return { writeMetadata } as unknown as Replica;
  }

  commit(): void {
    const error = this.fails ? new CodedError('storage-full', 'fail', 'full') : undefined;
    for (const waiter of this.#waiting.splice(0)) waiter.stored(error);
  }

  get ids(): string[] {
    return [...this.entries.keys()].map((key) => key.slice(key.indexOf('peer') + 4)).sort();
  }
}

describe('peer records', () => {
  function stored(records: PeerRecords, metadata: StoredMetadata): string[] {
    records.store(metadata.replica);
    metadata.commit();
    return metadata.ids;
  }

  it('are durably deleted for departed members, and kept for the others', () => {
    const records = new PeerRecords(['a', 'b']);
    const metadata = new StoredMetadata();
    records.onMark('a', past);
    records.onMark('b', past);
    assert.deepEqual(stored(records, metadata), ['a', 'b']);
    records.setMembers(['b', 'c']);
    assert.deepEqual(stored(records, metadata), ['b']);
    assert.equal(records.of('a'), undefined);
    records.onFirstContact('a');
    assert.equal(records.snapshotOf('a'), undefined);
    assert.equal(records.of('b')?.actor, 7);
    records.onMark('c', past);
    records.onMark('a', past);
    assert.deepEqual(stored(records, metadata), ['b', 'c']);
  });

  it('start empty for a member that returns', () => {
    const records = new PeerRecords(['a']);
    records.onMark('a', past);
    records.setMembers([]);
    records.setMembers(['a']);
    records.onFirstContact('a');
    assert.equal(records.snapshotOf('a'), undefined);
    records.onMark('a', { ...past, generation: 0, actor: 9 });
    records.onFirstContact('a');
    assert.equal(records.snapshotOf('a')?.actor, 9);
  });

  it('are deleted again after a failed write, unless their member has returned', () => {
    const records = new PeerRecords(['a', 'b']);
    const metadata = new StoredMetadata();
    records.onMark('a', past);
    records.onMark('b', past);
    stored(records, metadata);
    records.setMembers([]);
    metadata.fails = true;
    assert.deepEqual(stored(records, metadata), ['a', 'b']);
    records.setMembers(['b']);
    metadata.fails = false;
    records.onMark('b', { ...past, actor: 9 });
    assert.deepEqual(stored(records, metadata), ['b']);
    const read = new PeerRecords(['a', 'b']);
    const storage = new ManualStorage(true, metadata.entries);
    read.load(storage);
    assert.equal(read.of('a'), undefined);
    assert.equal(read.of('b')?.actor, 9);
  });
});

describe("the record that a member's disk check receives", () => {
  const { time } = past;

  it('is that of the first contact with its current process, however late and often it asks', () => {
    const records = new PeerRecords(['a']);
    records.onMark('a', past);
    records.onFirstContact('a');
    records.acknowledged('a', time + 20, 0);
    records.acknowledged('a', time + 10, 0);
    assert.deepEqual([records.snapshotOf('a'), records.snapshotOf('a')], [past, past]);
    records.onFirstContact('a');
    assert.deepEqual(records.snapshotOf('a'), { ...past, time: time + 20, logical: 0 });
  });

  it('is absent for an unknown member, whose next process gets its acknowledged time without an actor', () => {
    const records = new PeerRecords(['a']);
    records.onFirstContact('a');
    records.acknowledged('a', time, 1);
    assert.equal(records.snapshotOf('a'), undefined);
    records.onFirstContact('a');
    assert.deepEqual(records.snapshotOf('a'), { generation: 0, actor: 0, reserved: 0, time, logical: 1 });
  });

  it("is stored urgently if it is the member's first, and can be loaded", () => {
    const records = new PeerRecords(['a']);
    records.acknowledged('a', time, 1);
    assert.ok(records.isUrgent);
    const metadata = new StoredMetadata();
    records.store(metadata.replica);
    metadata.commit();
    const read = new PeerRecords(['a']);
    read.load(new ManualStorage(true, metadata.entries));
    read.onFirstContact('a');
    assert.equal(read.snapshotOf('a')?.time, time);
  });

  it('can be loaded from the longer format of the first release', () => {
    const writer = new ByteWriter();
    writeDiskRecord(writer, past);
    // That format adds a process id, a request id, and the record that was sent in reply.
    writer.u32(7);
    writer.u32(8);
    writer.u8(3);
    writeDiskRecord(writer, { ...past, time: 1 });
    const records = new PeerRecords(['a']);
    records.load(new ManualStorage(true, new Map([['\xffpeera', withChecksum(writer.view())]])));
    records.onFirstContact('a');
    assert.deepEqual(records.snapshotOf('a'), past);
  });
});

describe('the replies to a disk check', () => {
  const link = (id: string): Link => new Link(pumpedMember(id), 0, 0);
  const idsOf = (answers: readonly PeerAnswer[]): string[] => answers.map(({ link }) => link.member.id);

  it('are not awaited from departed members, are awaited from new ones, and are kept for the others', () => {
    const [a, b, c] = [link('a'), link('b'), link('c')];
    const answers = new PeerAnswers([a, b]);
    answers.get('a')!.expected = undefined;
    assert.equal(answers.unansweredCount, 1);
    const { added, isChanged } = answers.setMembers([a, c]);
    assert.deepEqual([idsOf(added), isChanged], [['c'], true]);
    assert.deepEqual(idsOf([...answers.all()]), ['a', 'c']);
    assert.deepEqual([idsOf(answers.answered()), answers.unansweredCount], [['a'], 1]);
    assert.ok(answers.setMembers([a]).isChanged);
    assert.equal(answers.unansweredCount, 0);
    assert.equal(answers.setMembers([a]).isChanged, false);
  });

  it('are remembered for a member that leaves and returns with a new link', () => {
    const answers = new PeerAnswers([link('a'), link('b')]);
    answers.get('a')!.expected = undefined;
    assert.deepEqual(idsOf(answers.setMembers([link('a')]).added), ['a']);
    assert.equal(answers.get('a')!.hasAnswered, true);
    answers.setMembers([]);
    answers.setMembers([link('a'), link('b')]);
    assert.deepEqual([answers.get('a')!.hasAnswered, answers.get('b')!.hasAnswered], [true, false]);
  });

  it('must be durable before a member gets progress reports, which go to the longest waiting first', () => {
    const links = ['a', 'b', 'c', 'd', 'e'].map(link);
    for (const one of links) one.up = true;
    const answers = new PeerAnswers(links);
    assert.equal(answers.dueForReport(past, 1000).length, 0);
    for (const [i, answer] of [...answers.all()].entries()) {
      answer.releaseAcknowledgements();
      answer.reportedAt = 100 - i;
    }
    assert.deepEqual(idsOf(answers.dueForReport(past, 1000)), ['e', 'd', 'c']);
    for (const answer of answers.all()) {
      answer.reported = past;
      answer.reportedAt = 1000;
    }
    assert.equal(answers.dueForReport(past, 2000).length, 0);
    assert.equal(answers.dueForReport({ ...past, time: 51 }, 2000).length, 3);
    assert.equal(answers.dueForReport(past, 11_000).length, 3);
  });

  it("are compared with the disk's state at startup, also for a new member and after a restart", () => {
    const opened = { ...past, time: 10 };
    const metadata = new StoredMetadata();
    const answers = new PeerAnswers([link('a')]);
    const stored = (): boolean => {
      answers.store(metadata.replica);
      metadata.commit();
      return metadata.entries.has(expectedRecordsKey);
    };
    assert.ok(answers.load(new ManualStorage(true), opened));
    assert.ok(stored());
    answers.get('a')!.expected = undefined;
    assert.equal(stored(), false);
    assert.equal(answers.get('a')!.link.withheld === undefined, true);
    answers.setMembers([link('a'), link('b')]);
    assert.deepEqual(answers.get('b')!.expected, opened);
    assert.ok(stored());

    const next = new PeerAnswers([link('a'), link('b')]);
    assert.ok(next.load(new ManualStorage(true, metadata.entries), { ...past, time: 99 }));
    assert.deepEqual([next.get('a')!.expected?.time, next.get('b')!.expected?.time], [99, 10]);

    const renewed = { ...past, generation: 2, reserved: 0, time: 0 };
    answers.resetExpected(renewed, false);
    answers.setMembers([link('b'), link('c')]);
    assert.deepEqual([answers.get('b')!.expected, answers.get('c')!.expected], [renewed, renewed]);
  });

  it('are stored again after a failed write', () => {
    const metadata = new StoredMetadata();
    const answers = new PeerAnswers([link('a')]);
    answers.get('a')!.expected = undefined;
    metadata.fails = true;
    answers.store(metadata.replica);
    metadata.commit();
    assert.equal(answers.get('a')!.link.withheld === undefined, false);
    metadata.fails = false;
    answers.retryStore(metadata.replica);
    metadata.commit();
    assert.equal(answers.get('a')!.link.withheld === undefined, true);
  });
});
