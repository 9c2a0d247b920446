/** What a node remembers of members that come and go, and what it waits for from them. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ByteWriter } from '../../../src/base/bytes.ts';
import { withChecksum } from '../../../src/base/checksummed-record.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { PeerRecords } from '../../../src/node/identity/peer-records.ts';
import { Link } from '../../../src/node/peers/link.ts';
import { expectedRecordsKey } from '../../../src/node/recovery/expected-records.ts';
import { type PeerAnswer, PeerAnswers } from '../../../src/node/recovery/peer-answers.ts';
import type { Replica, StoredWaiter } from '../../../src/replica/replica.ts';
import { type DiskRecord, writeDiskRecord } from '../../../src/wire/disk-record-messages.ts';
import { ManualStorage } from '../../support/manual-storage.ts';
import { pumpedMember } from '../../support/pumped-cluster.ts';

const past: DiskRecord = { generation: 1, actor: 7, reserved: 100, time: 50, logical: 3 };

/** Notes as they lie in storage; `fails` makes the batches to come fail. */
class Notes {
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

describe('cards of members that come and go', () => {
  function stored(memory: PeerRecords, notes: Notes): string[] {
    memory.store(notes.replica);
    notes.commit();
    return notes.ids;
  }

  it('those who go are forgotten, durably; those who stay are not', () => {
    const memory = new PeerRecords(['a', 'b']);
    const notes = new Notes();
    memory.onMark('a', past);
    memory.onMark('b', past);
    assert.deepEqual(stored(memory, notes), ['a', 'b']);
    memory.setMembers(['b', 'c']);
    assert.deepEqual(stored(memory, notes), ['b']);
    assert.equal(memory.of('a'), undefined);
    memory.onFirstContact('a');
    assert.equal(memory.snapshotOf('a'), undefined);
    assert.equal(memory.of('b')?.actor, 7);
    memory.onMark('c', past);
    memory.onMark('a', past);
    assert.deepEqual(stored(memory, notes), ['b', 'c']);
  });

  it('one that comes back was never met', () => {
    const memory = new PeerRecords(['a']);
    memory.onMark('a', past);
    memory.setMembers([]);
    memory.setMembers(['a']);
    memory.onFirstContact('a');
    assert.equal(memory.snapshotOf('a'), undefined);
    memory.onMark('a', { ...past, generation: 0, actor: 9 });
    memory.onFirstContact('a');
    assert.equal(memory.snapshotOf('a')?.actor, 9);
  });

  it('a card that could not be thrown away is thrown away later, but not that of one who came back', () => {
    const memory = new PeerRecords(['a', 'b']);
    const notes = new Notes();
    memory.onMark('a', past);
    memory.onMark('b', past);
    stored(memory, notes);
    memory.setMembers([]);
    notes.fails = true;
    assert.deepEqual(stored(memory, notes), ['a', 'b']);
    memory.setMembers(['b']);
    notes.fails = false;
    memory.onMark('b', { ...past, actor: 9 });
    assert.deepEqual(stored(memory, notes), ['b']);
    const read = new PeerRecords(['a', 'b']);
    const storage = new ManualStorage(true, notes.entries);
    read.load(storage);
    assert.equal(read.of('a'), undefined);
    assert.equal(read.of('b')?.actor, 9);
  });
});

describe('what a member that asks is told', () => {
  const { time } = past;

  it('is what was known when its process was met, however late and often it asks', () => {
    const memory = new PeerRecords(['a']);
    memory.onMark('a', past);
    memory.onFirstContact('a');
    memory.acknowledged('a', time + 20, 0);
    memory.acknowledged('a', time + 10, 0);
    assert.deepEqual([memory.snapshotOf('a'), memory.snapshotOf('a')], [past, past]);
    memory.onFirstContact('a');
    assert.deepEqual(memory.snapshotOf('a'), { ...past, time: time + 20, logical: 0 });
  });

  it('is nothing if it was never met, and to its next process what it acknowledged, without an actor', () => {
    const memory = new PeerRecords(['a']);
    memory.onFirstContact('a');
    memory.acknowledged('a', time, 1);
    assert.equal(memory.snapshotOf('a'), undefined);
    memory.onFirstContact('a');
    assert.deepEqual(memory.snapshotOf('a'), { generation: 0, actor: 0, reserved: 0, time, logical: 1 });
  });

  it('is stored at once if nothing was known, and read back', () => {
    const memory = new PeerRecords(['a']);
    memory.acknowledged('a', time, 1);
    assert.ok(memory.isUrgent);
    const notes = new Notes();
    memory.store(notes.replica);
    notes.commit();
    const read = new PeerRecords(['a']);
    read.load(new ManualStorage(true, notes.entries));
    read.onFirstContact('a');
    assert.equal(read.snapshotOf('a')?.time, time);
  });

  it('is read back from the longer notes of the first release', () => {
    const writer = new ByteWriter();
    writeDiskRecord(writer, past);
    // A number of its process, one of its question, and what it was told.
    writer.u32(7);
    writer.u32(8);
    writer.u8(3);
    writeDiskRecord(writer, { ...past, time: 1 });
    const memory = new PeerRecords(['a']);
    memory.load(new ManualStorage(true, new Map([['\xffpeera', withChecksum(writer.view())]])));
    memory.onFirstContact('a');
    assert.deepEqual(memory.snapshotOf('a'), past);
  });
});

describe('members that are asked what they remember', () => {
  const link = (id: string): Link => new Link(pumpedMember(id), 0, 0);
  const idsOf = (answers: readonly PeerAnswer[]): string[] => answers.map(({ link }) => link.member.id);

  it('who goes is not waited for, who comes is somebody new, who stays is as it was', () => {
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

  it('one that went and came back has another link; it has told if it did before', () => {
    const answers = new PeerAnswers([link('a'), link('b')]);
    answers.get('a')!.expected = undefined;
    assert.deepEqual(idsOf(answers.setMembers([link('a')]).added), ['a']);
    assert.equal(answers.get('a')!.hasAnswered, true);
    answers.setMembers([]);
    answers.setMembers([link('a'), link('b')]);
    assert.deepEqual([answers.get('a')!.hasAnswered, answers.get('b')!.hasAnswered], [true, false]);
  });

  it('only those whose word is durable are told how far the disk has come, the longest waiting first', () => {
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

  it('a newcomer is compared with the first word of the disk, also after a restart; who was heard with nothing', () => {
    const opened = { ...past, time: 10 };
    const notes = new Notes();
    const answers = new PeerAnswers([link('a')]);
    const stored = (): boolean => {
      answers.store(notes.replica);
      notes.commit();
      return notes.entries.has(expectedRecordsKey);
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
    assert.ok(next.load(new ManualStorage(true, notes.entries), { ...past, time: 99 }));
    assert.deepEqual([next.get('a')!.expected?.time, next.get('b')!.expected?.time], [99, 10]);

    const renewed = { ...past, generation: 2, reserved: 0, time: 0 };
    answers.resetExpected(renewed);
    answers.setMembers([link('b'), link('c')]);
    assert.deepEqual([answers.get('b')!.expected, answers.get('c')!.expected], [renewed, renewed]);
  });

  it('that one was heard is stored again if it could not be', () => {
    const notes = new Notes();
    const answers = new PeerAnswers([link('a')]);
    answers.get('a')!.expected = undefined;
    notes.fails = true;
    answers.store(notes.replica);
    notes.commit();
    assert.equal(answers.get('a')!.link.withheld === undefined, false);
    notes.fails = false;
    answers.retryStore(notes.replica);
    notes.commit();
    assert.equal(answers.get('a')!.link.withheld === undefined, true);
  });
});
