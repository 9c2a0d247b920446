/** The hint registry: which hints it accepts, rejects and serves, and the watermark that it announces. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../../../src/base/bytes.ts';
import { CodedError } from '../../../../../src/base/errors.ts';
import { hintKey } from '../../../../../src/node/leaderless/handoff/hint-keys.ts';
import { hintWatermarkKey } from '../../../../../src/node/leaderless/handoff/hint-watermark.ts';
import { OldestTime } from '../../../../../src/node/leaderless/handoff/oldest-time.ts';
import { rowKeyOf } from '../../../../../src/rows/key.ts';
import { encodeTimestamp, KIND_STRING, type Row } from '../../../../../src/rows/row.ts';
import { rowOfVersions } from '../../../../../src/rows/siblings.ts';
import { HintFixture, WALL_MS } from './hint-fixture.ts';

const T = WALL_MS;

describe('the hint registry', () => {
  test('keeps only the newest row for each key and target, and acknowledges an older one', () => {
    const fixture = new HintFixture();
    fixture.accept('x', 'plum', fixture.row('plum', T + 5));
    fixture.accept('x', 'plum', fixture.row('plum', T + 9, 30));
    fixture.accept('x', 'plum', fixture.row('plum', T + 1));
    fixture.accept('y', 'plum', fixture.row('plum', T + 2));
    assert.deepEqual(fixture.answers, ['ok', 'ok', 'ok', 'ok']);
    assert.equal(fixture.registry.target('x')?.rows, 1);
    assert.equal(fixture.registry.totals().rows, 2);
    assert.equal(fixture.read('plum'), T + 9);
  });

  test('rejects new hints at its size limit, evicts none, and still accepts a replacement that fits', () => {
    const fixture = new HintFixture(400);
    for (let i = 0; i < 20; i++) fixture.accept('x', `plum-${i}`, fixture.row(`plum-${i}`, T + i));
    const kept = fixture.answers.filter((answer) => answer === 'ok').length;
    assert.ok(kept >= 5 && kept < 10);
    assert.ok(fixture.answers.slice(kept).every((answer) => answer === 'overloaded'));
    assert.equal(fixture.registry.rejected, 20 - kept);
    for (let i = 0; i < 20; i++) assert.equal(fixture.read(`plum-${i}`), i < kept ? T + i : 0, `plum-${i}`);
    fixture.accept('x', 'plum-0', fixture.row('plum-0', T + 100));
    assert.equal(fixture.answers.at(-1), 'ok');
    // Within one iteration, it would count as the rest of a transaction.
    fixture.registry.endIteration();
    fixture.accept('x', 'plum-0', fixture.row('plum-0', T + 200, 300));
    assert.equal(fixture.answers.at(-1), 'overloaded', 'a larger row does not fit');
    assert.equal(fixture.read('plum-0'), T + 100);
    fixture.registry.refer('x', rowKeyOf('plum-19'), T);
    assert.equal(fixture.registry.target('x')!.rows, kept + 1, 'a small reference hint still fits');
    fixture.registry.refer('x', rowKeyOf('p'.repeat(300)), T);
    assert.equal(fixture.registry.target('x')!.rows, kept + 1);
  });

  test('keeps the time of the first missed row in a reference hint, until a hint with a row replaces it', () => {
    const fixture = new HintFixture();
    fixture.registry.refer('x', rowKeyOf('plum'), T + 20_000);
    fixture.registry.refer('x', rowKeyOf('plum'), T + 90_000);
    const target = fixture.registry.target('x')!;
    assert.equal(target.rows, 1);
    assert.equal(target.full.size, 0);
    const oldest = target.oldestTime()!;
    assert.ok(oldest <= T + 20_000 && oldest > T + 15_000);
    assert.equal(fixture.read('plum'), 0, 'a reference hint has no row to serve');
    fixture.accept('x', 'plum', fixture.row('plum', T + 90_000));
    assert.deepEqual([target.rows, target.full.size, target.references.size], [1, 1, 0]);
    assert.equal(fixture.read('plum'), T + 90_000);
  });

  test('does not serve a damaged hint, and replaces it only with a newer row', () => {
    const fixture = new HintFixture();
    fixture.accept('x', 'plum', fixture.row('plum', T + 5, 40));
    const stored = fixture.storage.entries.get(hintKey('x', rowKeyOf('plum')))!;
    stored[40]! ^= 1;
    assert.equal(fixture.read('plum'), 'corrupt');
    assert.equal(fixture.registry.damaged, 1);
    assert.equal(fixture.read('plum'), 'corrupt');
    assert.deepEqual(
      [fixture.registry.damaged, fixture.registry.totals().unreadable],
      [1, 1],
      'it is counted once',
    );
    fixture.accept('x', 'plum', fixture.row('plum', T + 3));
    assert.equal(fixture.answers.at(-1), 'corrupt', 'an older row does not replace the damaged one');
    fixture.accept('x', 'plum', fixture.row('plum', T + 6));
    assert.equal(fixture.answers.at(-1), 'ok');
    assert.equal(fixture.read('plum'), T + 6);
    assert.equal(fixture.registry.totals().unreadable, 0);
  });

  test('drops a hint whose value storage has lost, and keeps the others', () => {
    const fixture = new HintFixture();
    fixture.accept('x', 'plum', fixture.row('plum', T + 5, 40));
    fixture.accept('x', 'pear', fixture.row('pear', T + 6, 40));
    const lost = new CodedError('corrupt', 'none', 'the value is gone');
    const { get } = fixture.storage;
    fixture.storage.get = (key) => {
      if (key === hintKey('x', rowKeyOf('plum')) && fixture.storage.entries.has(key)) throw lost;
      return get.call(fixture.storage, key);
    };
    assert.equal(fixture.registry.rowToSend('x', rowKeyOf('plum')), undefined);
    fixture.replica.commit();
    assert.equal(fixture.events[0], 'hint-lost');
    assert.equal(fixture.storage.entries.has(hintKey('x', rowKeyOf('plum'))), false);
    assert.equal(fixture.registry.totals().rows, 1);
    assert.ok(fixture.registry.rowToSend('x', rowKeyOf('pear')) !== undefined);
  });

  test('hands off a siblings row only once it is durable, even if storage returns it earlier', () => {
    const fixture = new HintFixture();
    const key = rowKeyOf('plum');
    const event = { time: T, logical: 0, actor: 7, counter: 1 };
    const value = { kind: KIND_STRING, value: bytesOf('one'), expireAt: 0 };
    const row = rowOfVersions(key, { vector: [event], register: undefined, siblings: [{ event, value }] })!;
    fixture.registry.refer('x', key, T);
    fixture.storage.automatic = false;
    fixture.hold('plum', row);
    fixture.storage.entries.set(key, row);
    assert.equal(fixture.registry.rowToSend('x', key), undefined);
    fixture.storage.complete();
    assert.deepEqual(fixture.registry.rowToSend('x', key), new Uint8Array(row));
  });

  test('does not replace a damaged hint with a siblings row, which may lack some of its values', () => {
    const fixture = new HintFixture();
    const key = rowKeyOf('plum');
    const siblings = (actor: number, time: number): Row => {
      const event = { time, logical: 0, actor, counter: 1 };
      const value = { kind: KIND_STRING, value: bytesOf('one'), expireAt: 0 };
      return rowOfVersions(key, { vector: [event], register: undefined, siblings: [{ event, value }] })!;
    };
    fixture.accept('x', 'plum', siblings(1, T + 5));
    const stored = fixture.storage.entries.get(hintKey('x', key))!;
    stored[stored.length - 1]! ^= 1;
    fixture.accept('x', 'plum', siblings(2, T + 6));
    assert.equal(fixture.answers.at(-1), 'corrupt');
    fixture.accept('x', 'plum', fixture.row('plum', T + 7));
    assert.equal(fixture.answers.at(-1), 'ok', 'a last-write-wins row supersedes all of them');
  });

  test('counts, after storage is reopened, hints that were stored although their write failed', () => {
    const fixture = new HintFixture();
    fixture.accept('x', 'plum', fixture.row('plum', T + 5));
    const refused = fixture.row('pear', T + 6);
    fixture.storage.entries.set(hintKey('x', rowKeyOf('pear')), refused);
    fixture.storage.entries.set(hintKey('y', rowKeyOf('fig')), fixture.row('fig', T + 7));
    fixture.registry.recount();
    assert.equal(fixture.registry.isLoading, false);
    assert.equal(fixture.registry.totals().rows, 3);
    assert.equal(fixture.registry.target('y')?.full.oldest(), T + 7 - ((T + 7) % 4096));
    fixture.accept('x', 'pear', fixture.row('pear', T + 9));
    for (const key of ['plum', 'pear']) assert.ok(fixture.registry.delete('x', rowKeyOf(key)));
    assert.ok(fixture.registry.delete('y', rowKeyOf('fig')));
    assert.deepEqual(fixture.registry.totals(), { rows: 0, bytes: 0, unreadable: 0 });
  });

  test('neither stores nor serves a row at or below the flush mark', () => {
    const fixture = new HintFixture();
    fixture.accept('x', 'plum', fixture.row('plum', T + 5));
    fixture.replica.flushes.raise(encodeTimestamp({ time: T + 50, logical: 0, actor: 0, counter: 0 }));
    fixture.replica.commit();
    assert.equal(fixture.read('plum'), T + 50, 'the read returns the flush mark');
    fixture.accept('x', 'pear', fixture.row('pear', T + 6));
    assert.equal(fixture.answers.at(-1), 'ok', 'a flushed row is acknowledged but not stored');
    assert.equal(fixture.registry.totals().rows, 1);
    assert.equal(fixture.registry.rowToSend('x', rowKeyOf('plum')), undefined);
    assert.equal(fixture.registry.totals().rows, 0, 'a flushed hint is deleted when handoff reaches it');
  });
});

describe('the hint watermark', () => {
  test('trails the clock by the margin, stays below every hinted row, and never falls', () => {
    const fixture = new HintFixture();
    assert.equal(fixture.raise(T + 50_000), T + 40_000);
    assert.equal(fixture.raise(T + 20_000), T + 40_000, 'the watermark stays when the clock is set back');
    fixture.accept('x', 'plum', fixture.row('plum', T + 45_000));
    fixture.registry.refer('x', rowKeyOf('pear'), T + 41_000);
    const held = fixture.raise(T + 500_000);
    assert.ok(
      held < T + 45_000 && held >= T + 45_000 - 4097,
      `a hinted row holds it back, but a reference hint does not: ${held - T}`,
    );
    fixture.registry.delete('x', rowKeyOf('plum'));
    fixture.replica.commit();
    assert.equal(fixture.raise(T + 500_000), T + 490_000);
  });

  test('makes the registry reject hints at or below it', () => {
    const fixture = new HintFixture();
    const watermark = fixture.raise(T + 50_000);
    fixture.accept('x', 'plum', fixture.row('plum', watermark));
    fixture.accept('x', 'plum', fixture.row('plum', watermark + 1));
    assert.deepEqual(fixture.answers, ['straggler', 'ok']);
  });
});

describe('the stored hint watermark', () => {
  test('is enforced immediately after a restart', () => {
    const fixture = new HintFixture();
    const watermark = fixture.raise(T + 50_000);
    assert.equal(watermark, T + 40_000);
    const next = fixture.restart();
    assert.equal(next.registry.hintsClosedUpTo, watermark);
    next.accept('x', 'plum', next.row('plum', watermark));
    next.accept('x', 'plum', next.row('plum', watermark + 1));
    assert.deepEqual(next.answers, ['straggler', 'ok']);
  });

  test('is enforced before it is durable, and announced only afterwards', () => {
    const fixture = new HintFixture();
    fixture.registry.raiseWatermark(T + 50_000);
    assert.equal(fixture.registry.hintsClosedUpTo, 0);
    fixture.accept('x', 'plum', fixture.row('plum', T + 40_000));
    assert.deepEqual(fixture.answers, ['straggler']);
    assert.equal(fixture.registry.hintsClosedUpTo, T + 40_000);
    fixture.storage.writeError = new CodedError('storage-full', 'fail', 'full');
    assert.equal(fixture.raise(T + 90_000), T + 40_000, 'storage rejected the new watermark');
    fixture.storage.writeError = undefined;
    assert.equal(fixture.raise(T + 190_000), T + 180_000);
  });

  test('is not announced above an older hint that a failed write batch left in place', () => {
    const fixture = new HintFixture();
    fixture.accept('x', 'plum', fixture.row('plum', T + 10_000));
    fixture.storage.automatic = false;
    // A newer row replaces the hint, and the watermark follows. Then the first of the two write batches fails.
    fixture.accept('x', 'plum', fixture.row('plum', T + 80_000));
    fixture.registry.raiseWatermark(T + 60_000);
    fixture.storage.complete(new CodedError('storage-full', 'fail', 'full'));
    fixture.replica.commit();
    fixture.storage.complete();
    assert.deepEqual(fixture.answers, ['ok', 'storage-full']);
    assert.equal(fixture.read('plum'), T + 10_000);
    assert.ok(fixture.registry.hintsClosedUpTo < T + 10_000, 'the old hint holds the watermark back');
    const next = fixture.restart();
    assert.ok(next.registry.hintsClosedUpTo < T + 10_000, 'the old hint holds it back after a restart too');
    assert.ok(next.registry.delete('x', rowKeyOf('plum')));
    next.replica.commit();
    assert.equal(next.registry.hintsClosedUpTo, T + 50_000);
  });

  test('is ignored, and the damage is logged, if its record is damaged', () => {
    const fixture = new HintFixture();
    fixture.raise(T + 50_000);
    fixture.storage.entries.get(hintWatermarkKey)![2]! ^= 1;
    const next = fixture.restart();
    assert.deepEqual(next.events, ['hint-cutoff-damaged']);
    assert.equal(next.registry.hintsClosedUpTo, 0);
  });
});

test('OldestTime returns the oldest of its times, rounded down by at most four seconds', () => {
  const tracker = new OldestTime();
  assert.equal(tracker.oldest(), undefined);
  const times = [T + 30_000, T, T + 5000, T, T + 60_000];
  for (const time of times) tracker.add(time);
  for (const [removed, oldest] of [
    [T, T],
    [T + 60_000, T],
    [T, T + 5000],
    [T + 5000, T + 30_000],
    [T + 30_000, undefined],
  ] as const) {
    tracker.remove(removed);
    const reported = tracker.oldest();
    if (oldest === undefined) assert.equal(reported, undefined);
    else
      assert.ok(reported !== undefined && reported <= oldest && reported > oldest - 4096, `${removed - T}`);
  }
  assert.equal(tracker.size, 0);
});
