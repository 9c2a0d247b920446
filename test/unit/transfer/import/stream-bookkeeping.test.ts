/** How the replicator decides which replicated commands to replay, which to skip, and which keys to copy. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { ErrorReply, OK } from '../../../../src/resp/value.ts';
import { idOf, keyOfId } from '../../../../src/transfer/import/database-key.ts';
import { ExpiryProbes } from '../../../../src/transfer/import/live/expiry-probes.ts';
import { KeyLedger } from '../../../../src/transfer/import/live/key-ledger.ts';
import { type PipelineResult, ReplayPlan } from '../../../../src/transfer/import/live/replay-plan.ts';
import { SourceTimeline } from '../../../../src/transfer/import/live/source-timeline.ts';
import { type StreamCommand, StreamParser } from '../../../../src/transfer/import/live/stream-parser.ts';
import { writesOf } from '../../../../src/transfer/import/live/stream-writes.ts';
import { type Argument, encodeCommands } from '../../../../src/transfer/resp-connection.ts';

const encode = (...lines: string[]): Uint8Array => encodeCommands(lines.map((line) => line.split(' ')));
const textOf = (args: readonly Argument[]): string =>
  args.map((arg) => (typeof arg === 'object' ? byteString(arg) : arg)).join(' ');
const key = (name: string) => ({ database: 0, key: name });

/** A stream whose commands all go to one node, unless `nodeOfSlot` is replaced. */
class Stream {
  readonly ledger = new KeyLedger(0);
  readonly timeline = new SourceTimeline(0, 0);
  readonly #expiry = new ExpiryProbes();
  readonly #parser = new StreamParser(0, 0);
  nodeOfSlot = (_slot: number): string => 'node';
  #plan: ReplayPlan | undefined;

  /** Returns what is sent to Dure for a segment of commands. */
  send(...lines: string[]): string[] {
    this.#plan = new ReplayPlan(this.ledger, this.#expiry, this.nodeOfSlot);
    for (const command of this.#parser.push(encode(...lines))) {
      for (const write of writesOf(command, this.timeline)!) {
        this.#plan.add(write);
        this.#expiry.observeWrite(write);
      }
    }
    return this.#plan.pipelines().flatMap(({ commands }) => commands.map(textOf));
  }

  /** Returns the keys whose writes may still take effect. */
  answer(result: PipelineResult, elapsedMs = 0): string[] {
    return this.#plan!.settle([result], elapsedMs).map(idOf);
  }

  get dirty(): string[] {
    return this.ledger.dueKeys(0, 100).map(idOf).sort();
  }

  /** Copies a key at the offset that the master has after the next commands. */
  copy(name: string, ...next: string[]): void {
    this.ledger.markCopied(key(name), this.#parser.offset + encode(...next).length);
  }
}

describe('the stream parser', () => {
  it('counts exact offsets and holds a transaction back, however the bytes arrive', () => {
    const head = ['INCR a', 'SELECT 3', 'MULTI', 'INCR b'];
    const bytes = Buffer.concat([bytesOf('\n'), encode(...head, 'SELECT 1', 'INCR c', 'EXEC')]);
    const ends = [1, 4].map((count) => 501 + encode(...head.slice(0, count)).length);
    for (const size of [1, 7, bytes.length]) {
      const parser = new StreamParser(500, 9);
      const commands: StreamCommand[] = [];
      for (let at = 0; at < bytes.length; at += size) {
        assert.ok(commands.length <= 1 && parser.offset < ends[1]!);
        commands.push(...parser.push(bytes.subarray(at, at + size)));
      }
      const [a, b, c] = commands as [StreamCommand, StreamCommand, StreamCommand];
      assert.deepEqual([a.database, b.database, c.database], [9, 3, 1]);
      assert.deepEqual([a.offset, b.offset, parser.offset], [...ends, 500 + bytes.length]);
      assert.ok(a.transaction !== b.transaction && b.transaction === c.transaction);
    }
  });
});

describe('a segment of replicated writes', () => {
  it('keeps each slot of a transaction atomic', () => {
    const sent = new Stream().send('MULTI', 'INCR {x}a', 'INCR b', 'DEL {x}c d', 'EXEC', 'INCR {x}a');
    assert.deepEqual(sent, ['MULTI', 'INCR {x}a', 'DEL {x}c', 'EXEC', 'INCR b', 'DEL d', 'INCR {x}a']);
  });

  it('sends all writes to the slots that a command links in order, and in one transaction', () => {
    const stream = new Stream();
    stream.nodeOfSlot = String;
    const linked = ['LPUSH a 1', 'RPOPLPUSH a b', 'INCR {b}n', 'SMOVE c d 1', 'LPOP b'];
    const sent = stream.send(...linked.toSpliced(2, 0, 'INCR e'));
    assert.deepEqual([sent, stream.dirty], [['MULTI', ...linked, 'EXEC', 'INCR e'], []]);
  });

  it('limits such a transaction, but divides none of the source', () => {
    const moves = (count: number): string[] => Array(count).fill('RPOPLPUSH a b');
    const sent = new Stream().send(...moves(99), 'MULTI', ...moves(3), 'EXEC', ...moves(2));
    assert.deepEqual(sent, ['MULTI', ...moves(102), 'EXEC', 'MULTI', ...moves(2), 'EXEC']);
  });

  for (const [line, removal] of [
    ['RPOPLPUSH a b', 'RPOP a'],
    ['LMOVE a b left RIGHT', 'LPOP a'],
    ['LMOVE a b RIGHT LEFT', 'RPOP a'],
    ['SMOVE a b m', 'SREM a m'],
    ['RENAME a b', 'DEL a'],
  ] as const) {
    it(`does not copy the source of ${line} because its destination is doubtful`, () => {
      const stream = new Stream();
      stream.ledger.markDirty(key('b'));
      assert.deepEqual([stream.send(line), stream.dirty], [[removal], ['0:b']]);
    });
  }

  it('copies only the destination of a move if that may have expired, and both keys if the move fails', () => {
    const stream = new Stream();
    stream.send('PEXPIREAT b 5');
    assert.deepEqual(stream.send('RPOPLPUSH a b'), ['PTTL b', 'RPOPLPUSH a b']);
    stream.answer([-2, OK]);
    assert.deepEqual(stream.dirty, ['0:b']);
    stream.send('RPOPLPUSH c d');
    assert.deepEqual(
      [stream.answer('unknown'), stream.dirty],
      [
        ['0:c', '0:d'],
        ['0:b', '0:c', '0:d'],
      ],
    );
  });

  it('probes the keys that a command reads, but not one that it replaces', () => {
    const stream = new Stream();
    stream.send('PEXPIREAT a 5', 'PEXPIREAT b 5');
    assert.deepEqual(stream.send('SUNIONSTORE a b c'), ['PTTL b', 'SUNIONSTORE a b c']);
    stream.answer([-2, 1]);
    assert.deepEqual(stream.dirty, ['0:a', '0:b']);
  });

  for (const [line, ...dirty] of [
    ['ZUNIONSTORE {x}a 1 {x}b', '0:{x}a'],
    ['SORT a BY w* STORE b', '0:b'],
    ['COPY a a DB 2 REPLACE', '2:a'],
    ['MOVE a 2', '0:a', '2:a'],
    ['EVAL return 2 a b c', '0:a', '0:b'],
    ['SETEX a 10 v', '0:a'],
  ]) {
    it(`copies the keys that ${line} writes`, () => {
      const stream = new Stream();
      assert.deepEqual([stream.send(line!), stream.dirty], [[], dirty]);
    });
  }

  it('sends nothing for a database that Dure lacks', () => {
    const stream = new Stream();
    assert.deepEqual([stream.send('SELECT 16', 'INCR a', 'DEL b'), stream.dirty], [[], ['16:a', '16:b']]);
  });

  it('distrusts what was pipelined behind a failure', () => {
    const stream = new Stream();
    stream.send('INCR {x}a', 'COPY {x}a {x}b', 'INCR {x}c', 'MULTI', 'INCR {y}d', 'INCR {y}e', 'EXEC');
    const replies = [new ErrorReply('TRYAGAIN', ''), 1, 1, OK, OK, OK, new ErrorReply('UNKNOWN', '')];
    assert.deepEqual(stream.answer(replies), ['0:{y}d', '0:{y}e']);
    assert.deepEqual(stream.dirty, ['0:{x}a', '0:{x}b', '0:{y}d', '0:{y}e']);
  });

  it('skips exactly the commands that a copy contains, and copies the other keys that they write', () => {
    const stream = new Stream();
    stream.send('INCRBY {x}a 1');
    assert.deepEqual(stream.answer('unknown'), ['0:{x}a']);
    assert.deepEqual(stream.send('INCRBY {x}a 2'), []);
    const contained = ['COPY {x}a {x}b', 'MSET {x}a 0 {x}c 0', 'INCRBY {x}a 3'];
    stream.copy('{x}a', ...contained);
    assert.deepEqual(stream.send(...contained, 'INCRBY {x}a 4'), ['SET {x}c 0', 'INCRBY {x}a 4']);
    assert.deepEqual(stream.dirty, ['0:{x}b']);
  });

  it('trusts a write to an expiring key only if the key outlived the segment', () => {
    for (const [ttl, isTrusted] of [
      [-1, true],
      [9000, true],
      [5500, false],
      [-2, false],
    ] as const) {
      const stream = new Stream();
      const sent = stream.send('SET a 1 PXAT 5', 'INCR a', 'INCR a', 'INCR b');
      assert.deepEqual(sent, ['SET a 1 PXAT 5', 'PTTL a', 'INCR a', 'INCR a', 'INCR b']);
      stream.answer([OK, ttl, 1, 2, 1], 5000);
      assert.deepEqual(stream.dirty, isTrusted ? [] : ['0:a']);
    }
  });

  it('probes a renamed key, a key whose expiry changed, and the fields of a hash', () => {
    const stream = new Stream();
    stream.send('PEXPIREAT {x}a 5', 'RENAME {x}a {x}b');
    assert.deepEqual(stream.send('PEXPIREAT {x}b 6', 'SET {x}b 1 KEEPTTL', 'SET {x}a 1'), [
      ...['PTTL {x}b', 'PEXPIREAT {x}b 6'],
      ...['PTTL {x}b', 'SET {x}b 1 KEEPTTL', 'SET {x}a 1'],
    ]);
    stream.send('HPEXPIREAT h 5 FIELDS 1 f');
    const sent = stream.send('HPERSIST h FIELDS 2 f g');
    assert.deepEqual(sent, ['MULTI', 'PTTL h', 'HPTTL h FIELDS 2 f g', 'HPERSIST h FIELDS 2 f g', 'EXEC']);
    stream.answer([OK, OK, OK, OK, [-1, [-2, -1], [-2, -1]]]);
    assert.deepEqual(stream.dirty, ['0:h']);
  });

  it('counts a relative expiry from the time of its command, if that is known', () => {
    const stream = new Stream();
    const timely = ['SETEX a 10 v', 'SET b v PX 7 NX', 'EXPIRE c 1'];
    stream.timeline.reported(0, 50_000, 50_001);
    stream.timeline.reached(encode(...timely).length, 50_100);
    stream.timeline.reached(1000, 59_000);
    const sent = stream.send(...timely, 'PEXPIRE d 5');
    assert.deepEqual(sent, ['SET a v PXAT 60100', 'SET b v NX PXAT 50107', 'PEXPIREAT c 51100']);
    assert.deepEqual(stream.dirty, ['0:d']);
  });
});

describe('the key ledger', () => {
  it('holds the applied offset back while a key is dirty, and delays its copy on request', () => {
    const ledger = new KeyLedger(10);
    ledger.markDirty(key('a'), 500);
    ledger.markDirty(key('a'));
    ledger.advance(20);
    assert.deepEqual(
      [ledger.appliedOffset, ledger.dueKeys(499, 9).length, ledger.dueKeys(500, 9).length],
      [10, 0, 1],
    );
    ledger.markCopied(key('a'), 30);
    assert.equal(ledger.appliedOffset, 20);
  });

  it('drops the copies that a flush deleted, and distrusts the others after a failover', () => {
    const ledger = new KeyLedger(0);
    const keys = ['1:a', '10:a'].map(keyOfId);
    for (const each of keys) ledger.markCopied(each, 30);
    ledger.flush(1);
    assert.equal(ledger.distrustCopies(), true);
    assert.deepEqual(
      keys.map((each) => ledger.stateOf(each, 5)),
      ['current', 'dirty'],
    );
  });

  it('never treats a key as current because the record of its copy did not fit in memory', () => {
    const ledger = new KeyLedger(0, { dirtyBytesMax: 1000, aheadBytesMax: 1000 });
    const keys = Array.from({ length: 50 }, (_, at) => key(`k${at}`));
    for (const [at, each] of keys.entries()) ledger.markCopied(each, 100 + at);
    assert.deepEqual(
      new Set(keys.map((each, at) => ledger.stateOf(each, 100 + at))),
      new Set(['dirty', 'ahead']),
    );
    assert.deepEqual(new Set(keys.map((each) => ledger.stateOf(each, 150))), new Set(['current']));
    assert.equal(ledger.distrustCopies(), false);
  });
});

describe('the source timeline', () => {
  it('forgets applied periods, and offsets that a failover lost', () => {
    const timeline = new SourceTimeline(0, 0);
    for (const step of [1, 2, 3]) timeline.reached(100 * step, 1000 * step);
    timeline.forget(100);
    timeline.truncate(150);
    assert.deepEqual(
      [timeline.offset, timeline.periodOf(101)?.latest, timeline.periodOf(151)],
      [150, 2000, undefined],
    );
  });
});
