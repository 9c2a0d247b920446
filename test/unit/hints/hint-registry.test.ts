/** The hint book: what it takes, what it refuses, what it serves, and the floor it announces. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { hintKey } from '../../../src/node/handoff/hint-keys.ts';
import { hintWatermarkKey } from '../../../src/node/handoff/hint-watermark.ts';
import { OldestTime } from '../../../src/node/handoff/oldest-time.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeTimestamp, KIND_STRING, type Row } from '../../../src/rows/row.ts';
import { rowOfVersions } from '../../../src/rows/siblings.ts';
import { HintFixture, WALL_MS } from './hint-fixture.ts';

const T = WALL_MS;

describe('taking', () => {
  test('one hint a row and target, the greatest row; an older one is as good as kept', () => {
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

  test('at the bound it refuses, drops nothing, and still merges what fits', () => {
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
    assert.equal(fixture.registry.referencesSkipped, 0, 'a slip of paper fits');
    fixture.registry.refer('x', rowKeyOf('p'.repeat(300)), T);
    assert.equal(fixture.registry.referencesSkipped, 1);
  });

  test('a reference keeps the time of the first row missed; a full hint takes its place', () => {
    const fixture = new HintFixture();
    fixture.registry.refer('x', rowKeyOf('plum'), T + 20_000);
    fixture.registry.refer('x', rowKeyOf('plum'), T + 90_000);
    const target = fixture.registry.target('x')!;
    assert.equal(target.rows, 1);
    assert.equal(target.full.size, 0);
    const oldest = target.oldestTime()!;
    assert.ok(oldest <= T + 20_000 && oldest > T + 15_000);
    assert.equal(fixture.read('plum'), 0, 'a reference holds nothing to serve');
    fixture.accept('x', 'plum', fixture.row('plum', T + 90_000));
    assert.deepEqual([target.rows, target.full.size, target.references.size], [1, 1, 0]);
    assert.equal(fixture.read('plum'), T + 90_000);
  });

  test('a damaged hint is not served, and gives way to an intact one', () => {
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
    assert.equal(fixture.answers.at(-1), 'corrupt', 'a late row does not take the place of a newer one');
    fixture.accept('x', 'plum', fixture.row('plum', T + 6));
    assert.equal(fixture.answers.at(-1), 'ok');
    assert.equal(fixture.read('plum'), T + 6);
    assert.equal(fixture.registry.totals().unreadable, 0);
  });

  test('one whose bytes are lost is given up, and the others count as before', () => {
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

  test('siblings that storage shows before they are durable are handed over afterwards', () => {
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

  test('siblings take the place of no damaged hint: it may have had some that they do not know', () => {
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
    assert.equal(fixture.answers.at(-1), 'ok', 'a plain write is later than all of them');
  });

  test('hints that storage had refused and holds after all are counted when it was opened anew', () => {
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

  test('what a flush declared dead is not kept, and not served', () => {
    const fixture = new HintFixture();
    fixture.accept('x', 'plum', fixture.row('plum', T + 5));
    fixture.replica.flushUpTo(encodeTimestamp({ time: T + 50, logical: 0, actor: 0, counter: 0 }), undefined);
    fixture.replica.commit();
    assert.equal(fixture.read('plum'), T + 50, 'the floor answers');
    fixture.accept('x', 'pear', fixture.row('pear', T + 6));
    assert.equal(fixture.answers.at(-1), 'ok', 'dead on arrival');
    assert.equal(fixture.registry.totals().rows, 1);
    assert.equal(fixture.registry.rowToSend('x', rowKeyOf('plum')), undefined);
    assert.equal(fixture.registry.totals().rows, 0, 'deleted when met');
  });
});

describe('the floor', () => {
  test('is behind the clock by the margin, and below every full hint; it never goes back', () => {
    const fixture = new HintFixture();
    assert.equal(fixture.raise(T + 50_000), T + 40_000);
    assert.equal(fixture.raise(T + 20_000), T + 40_000, 'the clock went back, the word stands');
    fixture.accept('x', 'plum', fixture.row('plum', T + 45_000));
    fixture.registry.refer('x', rowKeyOf('pear'), T + 41_000);
    const held = fixture.raise(T + 500_000);
    assert.ok(
      held < T + 45_000 && held >= T + 45_000 - 4097,
      `a hint holds it, a reference does not: ${held - T}`,
    );
    fixture.registry.delete('x', rowKeyOf('plum'));
    fixture.replica.commit();
    assert.equal(fixture.raise(T + 500_000), T + 490_000);
  });

  test('a hint at or below what was announced is refused for good', () => {
    const fixture = new HintFixture();
    const floor = fixture.raise(T + 50_000);
    fixture.accept('x', 'plum', fixture.row('plum', floor));
    fixture.accept('x', 'plum', fixture.row('plum', floor + 1));
    assert.deepEqual(fixture.answers, ['straggler', 'ok']);
  });
});

describe('the floor of a former life', () => {
  test('binds the next: hints up to it are refused before anything is announced', () => {
    const fixture = new HintFixture();
    const floor = fixture.raise(T + 50_000);
    assert.equal(floor, T + 40_000);
    const next = fixture.restart();
    assert.equal(next.registry.hintsClosedUpTo, floor);
    next.accept('x', 'plum', next.row('plum', floor));
    next.accept('x', 'plum', next.row('plum', floor + 1));
    assert.deepEqual(next.answers, ['straggler', 'ok']);
  });

  test('is announced when its note is durable, and refused from the moment it is laid down', () => {
    const fixture = new HintFixture();
    fixture.registry.raiseWatermark(T + 50_000);
    assert.equal(fixture.registry.hintsClosedUpTo, 0);
    fixture.accept('x', 'plum', fixture.row('plum', T + 40_000));
    assert.deepEqual(fixture.answers, ['straggler']);
    assert.equal(fixture.registry.hintsClosedUpTo, T + 40_000);
    fixture.storage.writeError = new CodedError('storage-full', 'fail', 'full');
    assert.equal(fixture.raise(T + 90_000), T + 40_000, 'the note was refused');
    fixture.storage.writeError = undefined;
    assert.equal(fixture.raise(T + 190_000), T + 180_000);
  });

  test('is not announced over an older hint that a refused batch brought back', () => {
    const fixture = new HintFixture();
    fixture.accept('x', 'plum', fixture.row('plum', T + 10_000));
    fixture.storage.automatic = false;
    // A newer row takes the hint's place, and the floor follows; then the first of the two batches is refused.
    fixture.accept('x', 'plum', fixture.row('plum', T + 80_000));
    fixture.registry.raiseWatermark(T + 60_000);
    fixture.storage.complete(new CodedError('storage-full', 'fail', 'full'));
    fixture.replica.commit();
    fixture.storage.complete();
    assert.deepEqual(fixture.answers, ['ok', 'storage-full']);
    assert.equal(fixture.read('plum'), T + 10_000);
    assert.ok(fixture.registry.hintsClosedUpTo < T + 10_000, 'the old hint is there');
    const next = fixture.restart();
    assert.ok(next.registry.hintsClosedUpTo < T + 10_000, 'also for the next life');
    assert.ok(next.registry.delete('x', rowKeyOf('plum')));
    next.replica.commit();
    assert.equal(next.registry.hintsClosedUpTo, T + 50_000);
  });

  test('a note that is damaged says nothing, and that is said', () => {
    const fixture = new HintFixture();
    fixture.raise(T + 50_000);
    fixture.storage.entries.get(hintWatermarkKey)![2]! ^= 1;
    const next = fixture.restart();
    assert.deepEqual(next.events, ['hint-cutoff-damaged']);
    assert.equal(next.registry.hintsClosedUpTo, 0);
  });
});

test('the oldest of many times is told, at most four seconds early', () => {
  const kept = new OldestTime();
  assert.equal(kept.oldest(), undefined);
  const times = [T + 30_000, T, T + 5000, T, T + 60_000];
  for (const time of times) kept.add(time);
  for (const [gone, oldest] of [
    [T, T],
    [T + 60_000, T],
    [T, T + 5000],
    [T + 5000, T + 30_000],
    [T + 30_000, undefined],
  ] as const) {
    kept.remove(gone);
    const told = kept.oldest();
    if (oldest === undefined) assert.equal(told, undefined);
    else assert.ok(told !== undefined && told <= oldest && told > oldest - 4096, `${gone - T}`);
  }
  assert.equal(kept.size, 0);
});
