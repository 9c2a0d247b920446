/** The sibling monitor: what it counts, how long it keeps its maxima, and how often it raises alarms. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { SiblingsStatus } from '../../../../src/node/api/status.ts';
import {
  prefixOf,
  SIBLING_BOUNDS,
  SIBLING_WINDOW_MS,
  SiblingMonitor,
} from '../../../../src/node/execution/versions/sibling-monitor.ts';
import type { LogFields } from '../../../../src/ports/log.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';

const none = { siblingWrites: 0, siblingsMet: 0, siblingsRefused: 0 };

function statusAt(monitor: SiblingMonitor, now: number, counters = none): SiblingsStatus {
  return monitor.status(now, counters, 32);
}

describe('SiblingMonitor', () => {
  it('counts each read in the histogram bucket of its number of values', () => {
    const monitor = new SiblingMonitor();
    for (const values of [0, 1, 2, 3, 4, 32, 33, 64, 65, 1000]) monitor.read(0, rowKeyOf('k'), values);
    const { readsByValues, readsValuesSum } = statusAt(monitor, 0);
    assert.deepEqual(readsByValues, [2, 1, 2, 0, 0, 1, 2, 2]);
    assert.equal(readsByValues.length, SIBLING_BOUNDS.length + 1);
    assert.equal(readsValuesSum, 1204);
  });

  it('reports the maxima of the current and the previous window only', () => {
    const monitor = new SiblingMonitor();
    monitor.read(0, rowKeyOf('cart:7'), 9);
    monitor.written(10, rowKeyOf('list/3'), { values: 4, actors: 5, rowBytes: 600 });
    const first = statusAt(monitor, 20);
    assert.equal(first.valuesMost, 9);
    assert.equal(first.valuesMostPrefix, 'cart:');
    assert.equal(first.actorsMost, 5);
    assert.equal(first.actorsMostPrefix, 'list/');
    assert.equal(first.rowBytesMost, 600);
    // The next window still includes the previous one.
    monitor.read(SIBLING_WINDOW_MS, rowKeyOf('list/3'), 2);
    assert.equal(statusAt(monitor, SIBLING_WINDOW_MS).valuesMost, 9);
    assert.equal(statusAt(monitor, SIBLING_WINDOW_MS).valuesMostPrefix, 'cart:');
    const later = statusAt(monitor, 2 * SIBLING_WINDOW_MS);
    assert.equal(later.valuesMost, 2);
    assert.equal(later.valuesMostPrefix, 'list/');
    assert.equal(later.actorsMost, 0);
    // After several idle windows, no maximum is left.
    assert.equal(statusAt(monitor, 5 * SIBLING_WINDOW_MS).valuesMost, 0);
  });

  it('raises one alarm per minute and prefix for refusals, with their count since the last', () => {
    const monitor = new SiblingMonitor();
    const alarms: LogFields[] = [];
    const log = {
      write: (level: string, event: string, fields?: LogFields): void => {
        assert.equal(`${level} ${event}`, 'alarm siblings-full');
        alarms.push(fields!);
      },
    };
    for (let i = 0; i < 1000; i++) monitor.refused(i, rowKeyOf(`cart:${i}`), 'full', log);
    assert.equal(alarms.length, 1);
    assert.equal(alarms[0]!.prefix, 'cart:');
    monitor.refused(1000, rowKeyOf('list:1'), 'full', log);
    assert.equal(alarms.length, 2, 'another prefix gets its own alarm');
    monitor.refused(60_000, rowKeyOf('cart:x'), 'full', log);
    assert.equal(alarms.length, 3);
    assert.equal(alarms[2]!.refusedSince, 999);
    const { refusedAgoMs, refusedPrefix, refusedWhy } = statusAt(monitor, 61_000, {
      ...none,
      siblingsRefused: 3,
    });
    assert.deepEqual([refusedAgoMs, refusedPrefix, refusedWhy], [1000, 'cart:', 'full']);
    assert.equal(statusAt(monitor, 61_000).refusedAgoMs, null, 'no refusal has been counted');
  });

  it('raises a bounded number of alarms for thousands of prefixes', () => {
    const monitor = new SiblingMonitor();
    let alarms = 0;
    const log = { write: () => void alarms++ };
    for (let i = 0; i < 5000; i++) monitor.refused(i, rowKeyOf(`p${i}:x`), 'full', log);
    assert.equal(alarms, 16);
    for (let i = 0; i < 100; i++) monitor.refused(120_000 + i, rowKeyOf(`q${i}:x`), 'full', log);
    assert.equal(alarms, 32);
  });

  it('shortens a key to a printable prefix', () => {
    assert.equal(prefixOf(rowKeyOf('cart:7:x')), 'cart:');
    assert.equal(prefixOf(rowKeyOf('a/b:c')), 'a/');
    assert.equal(prefixOf(rowKeyOf('short')), 'short');
    assert.equal(prefixOf(rowKeyOf('x'.repeat(1000))), `${'x'.repeat(16)}…`);
    assert.equal(prefixOf(rowKeyOf(`${'x'.repeat(40)}:1`)), `${'x'.repeat(16)}…`);
    assert.equal(prefixOf(rowKeyOf('a\r\n\x00\xff:k')), String.raw`a\x0d\x0a\x00\xff:`);
    assert.equal(prefixOf(rowKeyOf('')), '');
  });
});
