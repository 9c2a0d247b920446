/**
 * The conformance suite of the storage port, for real and simulated engines.
 *
 * An operation may complete before its call returns, in a later event-loop iteration, or only when virtual time advances.
 * The suite waits by calling `settle`.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { type ByteString, byteString, bytesOf } from '../../src/base/bytes.ts';
import type { CodedError } from '../../src/base/errors.ts';
import {
  type Durability,
  isPageFull,
  type Storage,
  type StorageEntry,
  type StorageSnapshot,
  type StorageWrite,
  ValuePlace,
} from '../../src/ports/storage.ts';

export interface OpenedStorage {
  readonly storage: Storage;
  /** Opens the same data again, after the suite has closed the storage. Only durable engines have it. */
  reopen?(): Promise<Storage>;
  /** Releases what `open` created, such as directories. The suite closes the storage itself. */
  close(): Promise<void>;
}

export interface ConformanceOptions {
  /** Lets time pass, so that an operation can complete. The default waits for one event-loop iteration. */
  readonly settle?: () => void | Promise<void>;
  /** Runs of the property test (default 60). */
  readonly runs?: number;
}

interface Engine {
  readonly opened: OpenedStorage;
  storage: Storage;
  write(batch: readonly StorageWrite[], durability?: Durability): Promise<void>;
  range(
    from: ByteString,
    to: ByteString,
    limit?: number,
    bytesMax?: number,
  ): Promise<readonly StorageEntry[]>;
  close(): Promise<void>;
}

type Settle = () => void | Promise<void>;

const nextIteration: Settle = () => new Promise((resolve) => setImmediate(resolve));

/** Calls `start`, and waits for its completion. */
async function completion<T>(settle: Settle, start: (done: (value: T) => void) => void): Promise<T> {
  let result: { value: T } | undefined;
  let calls = 0;
  start((value) => {
    calls++;
    result = { value };
  });
  for (let i = 0; result === undefined; i++) {
    if (i > 100_000) throw new Error('the engine never completed');
    await settle();
  }
  assert.equal(calls, 1, 'the operation completes once');
  return result.value;
}

function engineOf(opened: OpenedStorage, settle: Settle): Engine {
  const engine: Engine = {
    opened,
    storage: opened.storage,
    async write(batch, durability = 'interval') {
      const [first, second] = batch;
      // A single row uses the synchronous `put` if the engine has it.
      if (first?.value !== undefined && second === undefined && engine.storage.put !== undefined) {
        engine.storage.put(first.key, first.value);
        return;
      }
      const error = await completion<CodedError | undefined>(settle, (done) =>
        engine.storage.write(batch, durability, done),
      );
      if (error !== undefined) throw error;
    },
    async range(from, to, limit = 10_000, bytesMax = Number.POSITIVE_INFINITY) {
      const { error, entries } = await completion<{
        error: CodedError | undefined;
        entries: readonly StorageEntry[];
      }>(settle, (done) =>
        engine.storage.range({ from, to, limit, bytesMax }, (error, entries) => done({ error, entries })),
      );
      if (error !== undefined) throw error;
      return entries;
    },
    async close() {
      const error = await completion<CodedError | undefined>(settle, (done) => engine.storage.close(done));
      assert.equal(error, undefined);
    },
  };
  return engine;
}

/** Returns a storage key: two bytes of slot, followed by the rest. */
function keyOf(slot: number, rest: string): ByteString {
  return String.fromCharCode(slot >>> 8, slot & 0xff) + rest;
}

function put(key: ByteString, text: string): StorageWrite {
  return { key, value: bytesOf(text) };
}

function remove(key: ByteString): StorageWrite {
  return { key, value: undefined };
}

function textOf(value: Uint8Array | undefined): string | undefined {
  return value === undefined ? undefined : byteString(value);
}

function pairs(entries: readonly StorageEntry[]): [string, string][] {
  return entries.map(({ key, value }) => [key, byteString(value)]);
}

const everything: [ByteString, ByteString] = ['', '\xff\xff\xff\xff'];

/** Declares the suite. @param open returns an empty engine */
export function storageConformance(
  name: string,
  open: () => Promise<OpenedStorage>,
  options: ConformanceOptions = {},
): void {
  const settle = options.settle ?? nextIteration;

  /** Runs `body` with a new engine, and closes that even if `body` throws. */
  async function withEngine(body: (engine: Engine) => Promise<void>): Promise<void> {
    const opened = await open();
    const engine = engineOf(opened, settle);
    try {
      await body(engine);
    } finally {
      await engine.close().finally(() => opened.close());
    }
  }

  const context = { settle, withEngine, runs: options.runs ?? 60 };
  describe(`storage conformance: ${name}`, () => {
    rowTests(context);
    batchTests(context);
    rangeTests(context);
    modelTests(context);
    durabilityTests(context);
  });
}

interface SuiteContext {
  readonly settle: Settle;
  readonly withEngine: (body: (engine: Engine) => Promise<void>) => Promise<void>;
  readonly runs: number;
}

function rowTests({ withEngine }: SuiteContext): void {
  it('returns the last value of a key, and undefined for an absent key', () =>
    withEngine(async (engine) => {
      assert.equal(engine.storage.get(keyOf(1, 'a')), undefined);
      await engine.write([put(keyOf(1, 'a'), 'one')]);
      assert.equal(textOf(engine.storage.get(keyOf(1, 'a'))), 'one');
      assert.equal(engine.storage.get(keyOf(1, 'b')), undefined);
      await engine.write([put(keyOf(1, 'a'), 'another one')], 'always');
      assert.equal(textOf(engine.storage.get(keyOf(1, 'a'))), 'another one');
      await engine.write([remove(keyOf(1, 'a')), remove(keyOf(2, 'never there'))]);
      assert.equal(engine.storage.get(keyOf(1, 'a')), undefined);
    }));

  it('samples its keys in proportion to their number, if it can', () =>
    withEngine(async (engine) => {
      if (engine.storage.sampleKeys === undefined) return;
      assert.deepEqual(engine.storage.sampleKeys(10), []);
      const rows = (slot: number, count: number): StorageWrite[] =>
        Array.from({ length: count }, (_, at) => put(keyOf(slot, `key:${at}`), 'v'.repeat(100)));
      await engine.write(rows(1, 1000));
      await engine.write(rows(2, 5000));
      const sampled = engine.storage.sampleKeys(12);
      const inLarger = sampled.filter((key) => key >= keyOf(2, '')).length;
      assert.ok(
        sampled.length <= 12 && inLarger >= 8 && inLarger < sampled.length,
        `${inLarger} of ${sampled.length}`,
      );
    }));

  it('stores keys and values of any bytes and lengths', () =>
    withEngine(async (engine) => {
      const all = Array.from({ length: 256 }, (_, i) => String.fromCharCode(i)).join('');
      const large = 'v'.repeat(300_000);
      await engine.write([
        put(keyOf(0, all), all),
        put(keyOf(16_383, ''), ''),
        put('\xff\x00meta', 'm'),
        put(keyOf(7, 'large'), large),
        put(keyOf(8, 'k'.repeat(10_000)), 'long key'),
      ]);
      assert.equal(textOf(engine.storage.get(keyOf(0, all))), all);
      assert.equal(textOf(engine.storage.get(keyOf(16_383, ''))), '');
      assert.equal(textOf(engine.storage.get('\xff\x00meta')), 'm');
      assert.equal(textOf(engine.storage.get(keyOf(7, 'large'))), large);
      assert.equal(textOf(engine.storage.get(keyOf(8, 'k'.repeat(10_000)))), 'long key');
    }));

  it('copies a written value, and never changes a value that it has returned', () =>
    withEngine(async (engine) => {
      const network = bytesOf('....first....');
      const key = keyOf(3, 'k');
      await engine.write([{ key, value: network.subarray(4, 9) }]);
      network.fill(0x21);
      const view = engine.storage.get(key);
      assert.equal(textOf(view), 'first');
      await engine.write([put(key, 'other')]);
      for (let i = 0; i < 50; i++) await engine.write([put(keyOf(4, `${i}`), 'x'.repeat(5000))]);
      assert.equal(textOf(view), 'first');
      assert.equal(textOf(engine.storage.get(key)), 'other');
    }));
}

function batchTests({ settle, withEngine }: SuiteContext): void {
  it('applies batches in order, and the rows of a batch in order', () =>
    withEngine(async (engine) => {
      const key = keyOf(5, 'k');
      const order: number[] = [];
      for (let i = 0; i < 100; i++) {
        const batch = [put(key, 'overwritten'), remove(key), put(key, `${i}`)];
        engine.storage.write(batch, i % 3 === 0 ? 'always' : 'interval', (error) => {
          assert.equal(error, undefined);
          order.push(i);
        });
      }
      await engine.write([]);
      assert.deepEqual(
        order,
        Array.from({ length: 100 }, (_, i) => i),
      );
      assert.equal(textOf(engine.storage.get(key)), '99');
    }));

  it('calls back after an fsync of the acknowledged batches, if it writes files', () =>
    withEngine(async (engine) => {
      const { storage } = engine;
      if (storage.afterSync === undefined) return;
      await engine.write([put(keyOf(5, 'k'), 'synced')], 'always');
      const { syncs } = storage.stats();
      await engine.write([put(keyOf(5, 'k'), 'unsynced')], 'interval');
      for (const _ of ['with unsynced batches', 'without']) {
        assert.equal(await completion(settle, (done) => storage.afterSync!(done)), undefined);
        assert.ok(storage.stats().syncs > syncs);
      }
    }));

  it('keeps values whose deletion was announced', () =>
    withEngine(async (engine) => {
      const key = keyOf(5, 'k');
      await engine.write([put(key, 'kept')]);
      engine.storage.expectDeletions?.(2 ** 40);
      await engine.write([put(keyOf(5, 'other'), 'v')]);
      assert.equal(textOf(engine.storage.get(key)), 'kept');
    }));

  it('stores a value that names a source, whatever has become of that', () =>
    withEngine(async (engine) => {
      const part = 'part'.repeat(2000);
      const place = new ValuePlace();
      const source = { place, offset: 6 };
      const entry = keyOf(9, 'entry');
      const keys = ['before', 'same batch', 'later', 'deleted'].map((name) => keyOf(5, name));
      const rows = keys.map((key) => ({ ...put(key, part), source }));
      await engine.write([rows[0]!, { ...put(entry, `before${part}after`), place }, rows[1]!]);
      await engine.write([put(entry, 'overwritten'), rows[2]!]);
      await engine.write([{ key: entry, value: undefined }, rows[3]!]);
      for (const key of keys) assert.equal(textOf(engine.storage.get(key)), part);
    }));

  it('makes a batch visible by the time it completes', () =>
    withEngine(async (engine) => {
      let left = 200;
      for (let i = 0; i < 200; i++) {
        const key = keyOf(i % 7, `${i % 20}`);
        engine.storage.write([put(key, `${i}`), put(keyOf(9, `${i}`), 'same batch')], 'interval', (error) => {
          assert.equal(error, undefined);
          assert.ok(Number(textOf(engine.storage.get(key))) >= i);
          assert.equal(textOf(engine.storage.get(keyOf(9, `${i}`))), 'same batch');
          left--;
        });
      }
      while (left > 0) await settle();
    }));

  it('accepts a write from a completion callback', () =>
    withEngine(async (engine) => {
      await completion<void>(settle, (done) => {
        engine.storage.write([put(keyOf(1, 'a'), '1')], 'interval', () => {
          engine.storage.write([put(keyOf(1, 'b'), '2')], 'always', () => done());
        });
      });
      assert.equal(textOf(engine.storage.get(keyOf(1, 'b'))), '2');
    }));
}

function rangeTests({ withEngine }: SuiteContext): void {
  it('lists a half-open range in byte order', () =>
    withEngine(async (engine) => {
      const keys = [
        keyOf(0, ''),
        keyOf(0, 'a'),
        keyOf(0, 'a\x00'),
        keyOf(0, 'a\x7f'),
        keyOf(0, 'a\x80'),
        keyOf(0, 'a\xff'),
        keyOf(0, 'b'),
        keyOf(127, 'z'),
        keyOf(128, 'a'),
        keyOf(255, 'x'),
        keyOf(256, 'a'),
        keyOf(16_383, 'y'),
        '\xff\x00meta',
      ];
      await engine.write([...keys].reverse().map((key, i) => put(key, `${i}`)));
      const list = (await engine.range(...everything)).map(({ key }) => key);
      assert.deepEqual(
        list.filter((key) => keys.includes(key)),
        keys,
      );
      const inner = await engine.range(keys[2]!, keys[8]!);
      assert.deepEqual(
        inner.map(({ key }) => key),
        keys.slice(2, 8),
      );
      assert.deepEqual(await engine.range(keys[4]!, keys[4]!), []);
      assert.deepEqual(await engine.range(keys[6]!, keys[2]!), []);
    }));

  it('returns consecutive pages without gaps while other rows change', () =>
    withEngine(async (engine) => {
      const keys = Array.from({ length: 2500 }, (_, i) =>
        keyOf(i % 3, `k${String(i).padStart(5, '0')}`),
      ).sort();
      await engine.write(keys.map((key) => put(key, 'v'.repeat(100))));
      const listed: string[] = [];
      let from = keyOf(0, '');
      for (;;) {
        const page = await engine.range(from, keyOf(3, ''), 333);
        assert.ok(page.length <= 333);
        listed.push(...page.map(({ key }) => key));
        if (page.length < 333) break;
        from = `${page.at(-1)!.key}\x00`;
        // Changes before the cursor must not affect later pages.
        await engine.write([remove(keys[listed.length - 5]!), put(`${keys[0]}${listed.length}`, 'new')]);
      }
      assert.deepEqual(listed, keys);
    }));

  it('ends a page after the entry that reaches bytesMax', () =>
    withEngine(async (engine) => {
      const sizes = [400, 600, 5000, 999, 0, 1, 300];
      await engine.write(sizes.map((size, i) => put(keyOf(1 + (i >> 2), `k${i}`), 'v'.repeat(size))));
      const query = { limit: 100, bytesMax: 1000 };
      const pages: number[][] = [];
      for (let from = keyOf(1, ''); ;) {
        const page = await engine.range(from, keyOf(3, ''), query.limit, query.bytesMax);
        pages.push(page.map(({ value }) => value.length));
        if (!isPageFull(query, page)) break;
        from = `${page.at(-1)!.key}\x00`;
      }
      assert.deepEqual(pages, [[400, 600], [5000], [999, 0, 1], [300]]);
    }));

  it('includes all earlier batches in a range, even pending ones', () =>
    withEngine(async (engine) => {
      for (let i = 0; i < 50; i++)
        engine.storage.write([put(keyOf(1, `${i + 100}`), 'v')], 'interval', () => {});
      engine.storage.write([remove(keyOf(1, '120'))], 'always', () => {});
      const list = await engine.range(keyOf(1, ''), keyOf(2, ''));
      assert.equal(list.length, 49);
      assert.ok(!list.some(({ key }) => key === keyOf(1, '120')));
    }));
}

type Step =
  | { readonly kind: 'write'; readonly batch: readonly StorageWrite[]; readonly durability: Durability }
  | { readonly kind: 'snapshot' }
  | { readonly kind: 'get'; readonly key: ByteString }
  | { readonly kind: 'range'; readonly from: ByteString; readonly to: ByteString; readonly limit: number };

function stepsArbitrary(): fc.Arbitrary<Step[]> {
  const key = fc
    .tuple(fc.constantFrom(0, 1, 127, 128, 300, 16_383), fc.constantFrom('', 'a', 'b', 'b\x00', 'c\xff', 'd'))
    .map(([slot, rest]) => keyOf(slot, rest));
  const value = fc.oneof(
    fc.uint8Array({ maxLength: 40 }),
    fc
      .tuple(fc.integer({ min: 0, max: 255 }), fc.integer({ min: 900, max: 40_000 }))
      .map(([byte, length]) => new Uint8Array(length).fill(byte)),
  );
  const row = fc.record({ key, value: fc.option(value, { nil: undefined, freq: 3 }) });
  const write = fc.record({
    kind: fc.constant('write' as const),
    batch: fc.array(row, { maxLength: 12 }),
    durability: fc.constantFrom<Durability>('always', 'interval', 'interval', 'interval'),
  });
  const get = fc.record({ kind: fc.constant('get' as const), key });
  const range = fc.record({
    kind: fc.constant('range' as const),
    from: key,
    to: key,
    limit: fc.integer({ min: 1, max: 20 }),
  });
  const snapshot = fc.constant({ kind: 'snapshot' as const });
  return fc.array(fc.oneof({ arbitrary: write, weight: 3 }, { arbitrary: get, weight: 3 }, range, snapshot), {
    maxLength: 40,
  });
}

/** Returns the expected result of a range query. */
function modelRange(model: Map<ByteString, string>, from: ByteString, to: ByteString, limit: number) {
  return [...model]
    .filter(([key]) => key >= from && key < to)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .slice(0, limit);
}

function modelTests({ withEngine, runs }: SuiteContext): void {
  it('agrees with a Map on any sequence of operations, and each snapshot with a copy of it', async () => {
    await fc.assert(
      fc.property(stepsArbitrary(), (steps) =>
        withEngine(async (engine) => {
          const model = new Map<ByteString, string>();
          const snapshots: [StorageSnapshot, typeof model][] = [];
          for (const step of steps) {
            if (step.kind === 'snapshot') {
              snapshots.push([engine.storage.snapshot(), new Map(model)]);
              if (snapshots.length > 3) snapshots.shift()![0].close();
            } else if (step.kind === 'get') {
              assert.equal(textOf(engine.storage.get(step.key)), model.get(step.key));
            } else if (step.kind === 'range') {
              const entries = await engine.range(step.from, step.to, step.limit);
              assert.deepEqual(pairs(entries), modelRange(model, step.from, step.to, step.limit));
              for (const [snapshot, copy] of snapshots)
                assert.deepEqual(
                  pairs(snapshot.range(step)),
                  modelRange(copy, step.from, step.to, step.limit),
                );
            } else {
              await engine.write(step.batch, step.durability);
              for (const { key, value } of step.batch) {
                if (value === undefined) model.delete(key);
                else model.set(key, byteString(value));
              }
            }
          }
          assert.deepEqual(pairs(await engine.range('', '\xff')), modelRange(model, '', '\xff', 10_000));
          const all = { from: '', to: '\xff', limit: 10_000 };
          for (const [snapshot, copy] of snapshots) {
            assert.deepEqual(pairs(snapshot.range(all)), modelRange(copy, all.from, all.to, all.limit));
            snapshot.close();
            assert.throws(() => snapshot.range(all), /closed/);
          }
        }),
      ),
      { numRuns: runs },
    );
  });
}

function durabilityTests({ withEngine }: SuiteContext): void {
  it('counts commits and syncs', () =>
    withEngine(async (engine) => {
      const before = engine.storage.stats();
      await engine.write([put(keyOf(1, 'a'), 'x'.repeat(1000))], 'always');
      await engine.write([put(keyOf(1, 'b'), 'x')]);
      const after = engine.storage.stats();
      assert.ok(engine.storage.engine.length > 0);
      assert.ok(after.commits >= before.commits + 2);
      if (engine.storage.durable) assert.ok(after.syncs > before.syncs);
      assert.ok(after.bytesMemory >= 0 && after.bytesDisk >= 0);
    }));

  it('keeps all writes after it is closed and reopened, if it is durable', () =>
    withEngine(async (engine) => {
      if (!engine.storage.durable) return;
      assert.ok(engine.opened.reopen !== undefined, 'a durable engine can be opened again');
      await engine.write([put(keyOf(1, 'synced'), '1')], 'always');
      await engine.write([put(keyOf(1, 'unsynced'), '2'), put(keyOf(1, 'gone'), '3')]);
      await engine.write([remove(keyOf(1, 'gone'))]);
      engine.storage.write([put(keyOf(1, 'unfinished'), '4')], 'interval', () => {});
      await engine.close();
      engine.storage = await engine.opened.reopen();
      assert.deepEqual(pairs(await engine.range(keyOf(1, ''), keyOf(2, ''))), [
        [keyOf(1, 'synced'), '1'],
        [keyOf(1, 'unfinished'), '4'],
        [keyOf(1, 'unsynced'), '2'],
      ]);
      assert.equal(engine.storage.get(keyOf(1, 'gone')), undefined);
    }));
}
