/** Hinted handoff: its window, order and rate, and how it handles each kind of reply. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { type Delivery, Handoff } from '../../../../../src/node/leaderless/handoff/handoff.ts';
import { Budget } from '../../../../../src/node/runtime/throttle.ts';
import { LOG_SILENT } from '../../../../../src/ports/log.ts';
import { rowKeyOf, rowKeyUserKey } from '../../../../../src/rows/key.ts';
import { type Row, rowTime } from '../../../../../src/rows/row.ts';
import { HintFixture, WALL_MS } from './hint-fixture.ts';

const T = WALL_MS;

interface Sent {
  readonly delivery: Delivery;
  readonly row: Row;
}

class HandoffDriver {
  readonly fixture: HintFixture;
  readonly budget: Budget;
  readonly handoff: Handoff;
  readonly sent: Sent[] = [];
  open = true;
  now = 1000;

  constructor(fixture: HintFixture, bytesPerSecond = 100_000_000) {
    this.fixture = fixture;
    const perMs = bytesPerSecond / 1000;
    this.budget = new Budget({ perMs, burstMax: 100 * perMs, shareMin: 1 });
    this.handoff = new Handoff({
      target: 'x',
      registry: fixture.registry,
      storage: fixture.storage,
      budget: this.budget,
      log: LOG_SILENT,
      send: (_handoff, delivery, row) => {
        if (this.open) this.sent.push({ delivery, row });
        return this.open;
      },
      wake: () => {},
    });
  }

  tick(ms = 5, rowsMax = 64, live = true): void {
    this.now += ms;
    this.budget.fill(ms);
    this.handoff.tick(this.now, live);
    // A page of hints arrives from storage between two calls.
    for (let i = 0; i < 3; i++) this.handoff.pump(this.now, rowsMax);
    this.fixture.replica.commit();
  }

  keys(): string[] {
    return this.sent.map(({ delivery }) => rowKeyUserKey(delivery.rowKey));
  }

  /** Answers the oldest delivery. */
  answer(act: (delivery: Delivery) => void): void {
    act(this.sent.shift()!.delivery);
    this.fixture.replica.commit();
  }

  get rows(): number {
    return this.fixture.registry.totals().rows;
  }
}

function filled(count: number): HintFixture {
  const fixture = new HintFixture(10_000_000);
  for (let i = 0; i < count; i++) fixture.accept('x', `plum-${i}`, fixture.row(`plum-${i}`, T + i, 100));
  return fixture;
}

describe('a handoff', () => {
  test('waits until its target is live, sends in key order, and keeps at most one window in flight', () => {
    const driver = new HandoffDriver(filled(200));
    driver.tick(5, 64, false);
    assert.equal(driver.sent.length, 0);
    driver.tick();
    assert.equal(driver.sent.length, 64);
    const order = driver.sent.map(({ delivery }) => delivery.rowKey);
    assert.deepEqual(order, order.toSorted());
    driver.tick();
    assert.equal(driver.sent.length, 64);
    for (let i = 0; i < 10; i++) driver.answer((delivery) => driver.handoff.stored(delivery));
    assert.equal(driver.rows, 190);
    driver.tick(5, 2);
    assert.equal(driver.sent.length, 54, 'the window is smaller while the node is busy');
    while (driver.sent.length > 0) {
      driver.answer((delivery) => driver.handoff.stored(delivery));
      driver.tick();
    }
    assert.equal(driver.rows, 0);
    assert.equal(driver.handoff.rowsDelivered, 200);
  });

  test('limits the bytes in flight when rows are large', () => {
    const fixture = new HintFixture(10_000_000);
    for (let i = 0; i < 60; i++) fixture.accept('x', `plum-${i}`, fixture.row(`plum-${i}`, T + i, 10_000));
    const driver = new HandoffDriver(fixture);
    driver.tick();
    assert.ok(driver.sent.length >= 26 && driver.sent.length <= 27, `${driver.sent.length}`);
  });

  test('sends the current row for a reference hint, and drops the reference if there is no row', () => {
    const fixture = new HintFixture();
    fixture.hold('plum', fixture.row('plum', T + 7));
    fixture.registry.refer('x', rowKeyOf('plum'), T + 3);
    fixture.registry.refer('x', rowKeyOf('pear'), T + 3);
    fixture.replica.commit();
    const driver = new HandoffDriver(fixture);
    driver.tick();
    assert.deepEqual(driver.keys(), ['plum']);
    assert.equal(rowTime(driver.sent[0]!.row), T + 7);
    assert.equal(driver.rows, 1);
    driver.answer((delivery) => driver.handoff.stored(delivery));
    assert.equal(driver.rows, 0);
  });

  test('keeps and resends a hint that changed while its row was in flight', () => {
    const fixture = filled(1);
    fixture.hold('pear', fixture.row('pear', T + 1));
    fixture.registry.refer('x', rowKeyOf('pear'), T + 1);
    fixture.replica.commit();
    const driver = new HandoffDriver(fixture);
    driver.tick();
    assert.equal(driver.sent.length, 2);
    fixture.accept('x', 'plum-0', fixture.row('plum-0', T + 500));
    fixture.hold('pear', fixture.row('pear', T + 600));
    fixture.registry.refer('x', rowKeyOf('pear'), T + 600);
    for (let i = 0; i < 2; i++) driver.answer((delivery) => driver.handoff.stored(delivery));
    assert.equal(driver.rows, 2);
    driver.tick();
    assert.deepEqual(driver.sent.map(({ row }) => rowTime(row)).toSorted(), [T + 500, T + 600]);
    for (let i = 0; i < 2; i++) driver.answer((delivery) => driver.handoff.stored(delivery));
    assert.equal(driver.rows, 0);
  });

  test('deletes and counts a hint that its target rejects as behind the fence', () => {
    const driver = new HandoffDriver(filled(1));
    driver.tick();
    driver.answer((delivery) => driver.handoff.rejected(delivery, 'straggler', driver.now));
    assert.equal(driver.rows, 0);
    assert.equal(driver.handoff.stragglers, 1);
    assert.equal(driver.handoff.rowsDelivered, 0);
  });

  test('backs off exponentially after rejections, and deletes no hint', () => {
    const driver = new HandoffDriver(filled(100));
    const pauses: number[] = [];
    for (let round = 0; round < 8; round++) {
      const since = driver.now;
      while (driver.sent.length === 0) driver.tick(10);
      if (round > 0) pauses.push(driver.now - since);
      while (driver.sent.length > 0) {
        driver.answer((delivery) => driver.handoff.rejected(delivery, 'storage-full', driver.now));
      }
    }
    assert.equal(driver.rows, 100);
    assert.deepEqual(pauses.slice(0, 4), [100, 200, 400, 800]);
    assert.ok(pauses.every((pause) => pause <= 5100));
    // The backoff is reset when the target restarts.
    driver.tick(10, 64, false);
    driver.tick(10);
    assert.equal(driver.sent.length, 64);
    for (const { delivery } of driver.sent.splice(0)) driver.handoff.lost(delivery, driver.now);
    assert.equal(driver.rows, 100, 'a delivery without a reply is not acknowledged');
  });

  test('retries later when the send buffer to its target is full', () => {
    const driver = new HandoffDriver(filled(3));
    driver.open = false;
    driver.tick();
    assert.equal(driver.sent.length, 0);
    driver.open = true;
    driver.tick(50);
    assert.equal(driver.sent.length, 0);
    driver.tick(100);
    driver.tick(1200);
    assert.equal(driver.sent.length, 3);
  });

  test('stays within its rate limit', () => {
    const driver = new HandoffDriver(filled(200), 2000);
    for (let i = 0; i < 200; i++) {
      driver.tick(10);
      while (driver.sent.length > 0) driver.answer((delivery) => driver.handoff.stored(delivery));
    }
    const { bytesDelivered, rowsPerSecond } = driver.handoff;
    assert.ok(bytesDelivered >= 3700 && bytesDelivered <= 4400, `${bytesDelivered} bytes in two seconds`);
    assert.ok(rowsPerSecond >= 10 && rowsPerSecond <= 17, `${rowsPerSecond} rows a second`);
  });
});
