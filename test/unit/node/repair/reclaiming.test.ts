/**
 * The jobs that reclaim space keep pace with the writes that cause their work, and are idle when there is nothing to
 * reclaim.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { Throttle } from '../../../../src/node/runtime/throttle.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { isRowKey } from '../../../../src/rows/key.ts';
import { BODY_TOMBSTONE, isTombstone, KIND_STRING, type RowBody } from '../../../../src/rows/row.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

class Store {
  readonly cluster: CommandCluster;
  /** The rows that n1 has read in ranges. */
  rowsRead = 0;
  #keys = 0;

  constructor(options: PumpedOptions = {}) {
    this.cluster = new CommandCluster({ nodes: 1, partitionCount: 4, ...options });
    const { storage } = this.cluster.machine('n1');
    const range = storage.range.bind(storage);
    storage.range = (query, done) =>
      range(query, (error, entries) => {
        this.rowsRead += entries.length;
        done(error, entries);
      });
    this.cluster.advance(1000, 20);
  }

  /** Writes new keys, and returns how many were refused. */
  write(count: number, body: RowBody, prefix = 'key'): number {
    let refused = 0;
    for (let i = 0; i < count; i++) {
      this.cluster.node('n1').write(`${prefix}:${this.#keys++}`, body, {}, (error) => {
        if (error !== undefined) refused++;
      });
    }
    this.cluster.pump();
    return refused;
  }

  value(bytes: number, ttlMs = 0): RowBody {
    const expireAt = ttlMs === 0 ? 0 : this.cluster.node('n1').wall() + ttlMs;
    return { kind: KIND_STRING, value: new Uint8Array(bytes), expireAt };
  }

  ask(command: string): string {
    return this.cluster.client('n1').askAndWait(command).replace(/\|$/, '');
  }

  get #stored(): Uint8Array[] {
    return [...this.cluster.machine('n1').storage.entries]
      .filter(([key]) => isRowKey(key))
      .map(([, row]) => row);
  }

  get rows(): number {
    return this.#stored.length;
  }

  get values(): number {
    return this.#stored.filter((row) => !isTombstone(row)).length;
  }
}

/** A hash tag of one of the last slots, which a pass reaches last. */
const lateTag = `{${Array.from({ length: 1000 }, (_, i) => `${i}`).find((tag) => slotOf(tag) > 16_000)}}`;

describe('the sweep', () => {
  it('removes many expired values as soon as it may, in bounded steps', () => {
    const store = new Store();
    store.write(12_000, store.value(10, 1000));
    store.cluster.advance(60_500, 500);
    assert.equal(store.values, 12_000);
    for (let ms = 0; ms < 2000; ms += 20) {
      const before = store.rowsRead;
      store.cluster.advance(20, 20);
      assert.ok(store.rowsRead - before < 6000, `${store.rowsRead - before} rows in one tick`);
    }
    assert.equal(store.values, 0);
  });

  it('finds expired values that all lie in one slot, behind many live ones', () => {
    const store = new Store();
    store.write(8000, store.value(10));
    store.write(500, store.value(1000, 1000), lateTag);
    store.cluster.advance(60_500, 500);
    store.cluster.advance(2000, 20);
    assert.equal(store.values, 8000);
  });

  it('keeps pace with writes that leave it almost no time', () => {
    const store = new Store({ limits: { horizonIntervalMs: 1000, horizonMarginMs: 1000 } });
    // One tick a second, as if each iteration took that long.
    for (let second = 0; second < 20; second++) {
      store.write(1500, BODY_TOMBSTONE);
      store.cluster.advance(1000, 1000);
    }
    assert.ok(store.rows < 6 * 1500, `${store.rows} rows`);
  });

  it('reaches the last slots despite repeated flushes', () => {
    const store = new Store();
    store.write(500, store.value(10), lateTag);
    for (let round = 0; round < 10; round++) {
      store.write(1000, store.value(10));
      assert.equal(store.ask('FLUSHALL'), '+OK');
      store.cluster.advance(50, 50);
    }
    assert.ok(![...store.cluster.machine('n1').storage.entries.keys()].some((key) => key.includes(lateTag)));
  });

  it('only scrubs while no row expires or is deleted, however much is written', () => {
    const store = new Store();
    store.write(2000, store.value(10, 1000));
    store.cluster.advance(300_000, 500);
    assert.equal(store.rows, 0);
    store.cluster.advance(100_000, 500);
    store.rowsRead = 0;
    for (let second = 0; second < 10; second++) {
      store.write(1000, store.value(10, 3_600_000));
      store.cluster.advance(1000, 100);
      store.cluster.advance(5);
      assert.ok(store.cluster.node('n1').isQuiet);
    }
    assert.ok(store.rowsRead <= 11 * 512, `${store.rowsRead} rows were read`);
  });
});

describe('horizons', () => {
  it('advance before their interval while tombstones are many, also without a size limit', () => {
    const store = new Store({ nodes: 3 });
    store.write(300, store.value(10));
    store.write(1000, BODY_TOMBSTONE);
    store.cluster.advance(270_000, 200);
    assert.equal(store.rows, 300);
    assert.equal(store.cluster.node('n1').stats().rowsRemoved, 1000);
  });

  it('get a comparison budget that grows with the writes, but only while tombstones are many', () => {
    const rowsCompared = (hasManyTombstones: boolean): number => {
      const throttle = new Throttle(NODE_LIMITS_DEFAULT);
      let rows = 0;
      for (let now = 0; now < 10_000; now += 50) {
        throttle.countWrites(1000);
        throttle.tick(now, 40, 1000, hasManyTombstones);
        for (; throttle.urgent.isOpen; rows += 500) throttle.urgent.spend(2, 500);
      }
      return rows / 200_000;
    };
    assert.ok(rowsCompared(false) < 1);
    assert.ok(rowsCompared(true) > 15);
  });
});

describe('a store that does not evict', () => {
  const sizeLimit = { bytesMax: 1_000_000, policy: 'noeviction' } as const;

  it('has room for short-lived values among many tombstones', () => {
    const store = new Store({ sizeLimit });
    store.write(25_000, BODY_TOMBSTONE);
    for (let second = 0; second < 10; second++) {
      assert.equal(store.write(40, store.value(4000, 500)), 0, `after ${second} s`);
      store.cluster.advance(1000, 20);
    }
  });

  it('has room soon after a large collection was deleted, also if cleaning it is slow', () => {
    const store = new Store({
      sizeLimit,
      limits: { parts: { headBytes: 150, partBytes: 500, standbyBytes: 1000 } },
    });
    const fields = (from: number): string =>
      Array.from({ length: 100 }, (_, i) => `f${from + i} ${'v'.repeat(300)}`).join(' ');
    for (let from = 0; from < 1500; from += 100)
      assert.equal(store.ask(`HSET large ${fields(from)}`), ':100');
    assert.equal(store.write(1, store.value(900_000)), 1);
    assert.equal(store.ask('DEL large'), ':1');
    const { storage, clock } = store.cluster.machine('n1');
    const get = storage.get.bind(storage);
    storage.get = (key) => {
      clock.monotonicMs += 0.05;
      return get(key);
    };
    for (let ticks = 0; store.write(1, store.value(900_000)) > 0; ticks++) {
      assert.ok(ticks < 20, 'writes are still refused');
      store.cluster.advance(5);
    }
  });
});
