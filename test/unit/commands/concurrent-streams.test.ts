/** Streams that two nodes changed concurrently during a network partition. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { runToEnd } from '../../../src/base/steps.ts';
import { References } from '../../../src/commands/streams/references.ts';
import { Collection } from '../../../src/rows/collection.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { mergeRows } from '../../../src/rows/merge.ts';
import { KIND_STREAM } from '../../../src/rows/names.ts';
import type { Row } from '../../../src/rows/row.ts';
import { versionsOfRow } from '../../../src/rows/siblings.ts';
import { ID_MAX, ID_MIN, idOf, Stream } from '../../../src/rows/stream.ts';
import { ALL_VISIBLE } from '../../../src/rows/visibility.ts';
import { seed } from '../../support/seed.ts';

const rowKey = rowKeyOf('s');
const group = 'g';

/** A node and its replica of the stream. */
class Side {
  row: Row | undefined;
  readonly #actor: number;
  #counter = 0;
  /** After each handoff the node writes under a new actor, as a fallback node does. */
  #handoffs = 0;
  /** Makes the stream behave like one that has part rows. */
  isLarge = false;

  constructor(actor: number) {
    this.#actor = actor;
  }

  #change<T>(run: (stream: Stream, values: Collection) => T): T {
    const versions = versionsOfRow(this.row);
    const values = new Collection(versions, ALL_VISIBLE);
    values.kindNew = KIND_STREAM;
    values.mark = () => ({ time: 100 + this.#counter, logical: 0, actor: this.#actor });
    Object.defineProperty(values, 'hasParts', { value: this.isLarge });
    const result = run(new Stream(values), values);
    const counter = ++this.#counter;
    const event = { time: 100 + counter, logical: 0, actor: this.#actor + 100 * this.#handoffs, counter };
    if (values.changes > 0) this.row = values.rowsOfChange(rowKey, versions, versions, event).get(rowKey)!;
    return result;
  }

  add(time: number): void {
    this.#change((stream) => stream.add(idOf(BigInt(time), 0n), [bytesOf('f'), bytesOf('v')], true));
  }

  /** Hands its row off to another node, and drops it. */
  handOff(to: Side): void {
    to.row = to.row === undefined ? this.row : mergeRows(rowKey, to.row, this.row!);
    this.row = undefined;
    this.#handoffs++;
  }

  createGroup(): void {
    this.#change((stream) => stream.setGroup(group, { lastId: ID_MIN, entriesRead: 0 }));
  }

  /** Reads for the group, and returns the time part of each delivered id. */
  read(countMax: number): number[] {
    return this.#change((stream) => {
      const known = stream.group(group)!;
      const { entries, progress } = runToEnd(stream.unread(known.progress, countMax));
      if (progress !== known.progress) stream.setGroup(group, { ...known, progress });
      return entries.map(({ id }) => id.charCodeAt(7));
    });
  }

  /** Returns the time part of each id that ACKED would delete, if the group had read up to `lastTime`. */
  released(lastTime: number): number[] {
    return this.#change((stream) => {
      stream.setGroup(group, { ...stream.group(group)!, lastId: idOf(BigInt(lastTime), 0n) });
      const references = new References(stream, 'ACKED');
      const entries = stream.range(ID_MIN, ID_MAX).filter((entry) => references.release(entry.id, entry));
      return entries.map(({ id }) => id.charCodeAt(7));
    });
  }

  /** Acts like XSETID with the current last id. */
  setId(): void {
    this.#change((stream) => {
      const { metadata } = stream;
      stream.metadata = metadata;
    });
  }

  remove(time: number): void {
    this.#change((stream) => {
      const id = idOf(BigInt(time), 0n);
      for (const entry of stream.range(id, id)) stream.remove(entry);
    });
  }

  /**
   * Removes an entry as if its part row had not arrived.
   * @returns a function that makes it arrive
   */
  withhold(time: number): () => void {
    const id = idOf(BigInt(time), 0n);
    const [name, value] = this.#change((stream, values) => {
      const { name } = stream.range(id, id)[0]!;
      return [name, values.get(name)!.value] as const;
    });
    this.remove(time);
    return () => this.#change((_, values) => values.set(name, value));
  }

  get gaps(): number {
    return this.#change((stream) => stream.group(group)!.progress.gaps.length);
  }

  get added(): number {
    return this.#change((stream) => stream.metadata.entriesAdded);
  }

  get length(): number {
    return this.#change((stream) => stream.range(ID_MIN, ID_MAX).length);
  }

  mergeWith(other: Side): void {
    this.row = mergeRows(rowKey, this.row!, other.row!);
    other.row = this.row;
  }
}

it('ACKED keeps an entry below the last delivered id until the group has delivered it', () => {
  const left = new Side(1);
  const right = new Side(2);
  left.add(10);
  left.createGroup();
  right.row = left.row;
  right.add(20);
  left.add(30);
  assert.deepEqual(left.read(9), [10, 30]);
  left.mergeWith(right);
  assert.deepEqual(left.released(30), [10, 30]);
  assert.deepEqual(left.read(9), [20]);
  assert.deepEqual(left.released(30), [10, 20, 30]);
});

describe('a stream whose last id was set', () => {
  it('delivers each earlier entry to its group once', () => {
    const side = new Side(1);
    side.add(10);
    side.createGroup();
    side.setId();
    assert.deepEqual(side.read(9), [10]);
    side.add(20);
    assert.deepEqual(side.read(9), [20]);
  });
});

describe('a stream that two nodes changed concurrently', () => {
  it("delivers the other node's entries to its group, even those with lower ids", () => {
    const [one, other] = [new Side(1), new Side(2)];
    one.add(10);
    one.createGroup();
    other.row = one.row;
    other.add(20);
    other.add(40);
    one.add(30);
    one.add(50);
    assert.deepEqual(one.read(9), [10, 30, 50]);
    one.mergeWith(other);
    assert.equal(one.length, 5);
    assert.equal(one.added, 5);
    assert.deepEqual(one.read(1), [20]);
    assert.deepEqual(one.read(9), [40]);
    assert.deepEqual(one.read(9), []);
  });

  it('delivers both entries if the nodes used the same id', () => {
    const [one, other] = [new Side(1), new Side(2)];
    one.createGroup();
    other.row = one.row;
    one.add(10);
    other.add(10);
    assert.deepEqual(one.read(9), [10]);
    one.mergeWith(other);
    assert.deepEqual(one.read(9), [10]);
    assert.deepEqual(one.read(9), []);
  });

  it('does not wait for a deleted entry', () => {
    const side = new Side(1);
    side.createGroup();
    side.add(10);
    side.add(20);
    side.remove(20);
    assert.deepEqual(side.read(9), [10]);
    const { row } = side;
    assert.deepEqual(side.read(9), []);
    assert.equal(side.row, row);
  });
});

describe('a large stream whose parts arrive in any order', () => {
  const large = (entries: number): Side => {
    const side = new Side(1);
    side.isLarge = true;
    side.createGroup();
    for (let time = 1; time <= entries; time++) side.add(time);
    return side;
  };

  it('delivers each entry to its group once, and ends without gaps', () => {
    const prng = new Prng(seed);
    const times = Array.from({ length: 20 }, (_, at) => at + 1);
    for (let run = 0; run < 100; run++) {
      const side = large(times.length);
      const late = times.filter(() => prng.chance(0.4)).map((time) => side.withhold(time));
      const delivered: number[] = [];
      while (late.length > 0) {
        delivered.push(...side.read(prng.pick([1, 3, 50])));
        if (prng.chance(0.5)) late.splice(prng.below(late.length), 1)[0]!();
      }
      delivered.push(...side.read(50));
      assert.deepEqual(
        delivered.sort((a, b) => a - b),
        times,
      );
      assert.equal(side.gaps, 0);
    }
  });

  it('delivers an entry that arrives after its neighbours were trimmed', () => {
    const side = large(4);
    const arrive = side.withhold(2);
    for (const time of [1, 3]) side.remove(time);
    assert.deepEqual(side.read(9), [4]);
    arrive();
    assert.deepEqual([side.read(9), side.read(9)], [[2], []]);
  });

  it('tracks a bounded number of gaps for deleted entries, and writes nothing for them', () => {
    const side = large(100);
    for (let time = 1; time <= 100; time += 2) side.remove(time);
    assert.equal(side.read(100).length, 50);
    const { row } = side;
    assert.deepEqual([side.read(9), side.gaps], [[], 16]);
    assert.equal(side.row, row);
  });
});

describe('a fallback node that has handed off its entries', () => {
  it('delivers its later entries to a group, and the replica delivers the earlier ones', () => {
    const [fallback, replica] = [new Side(1), new Side(2)];
    fallback.add(10);
    fallback.handOff(replica);
    fallback.add(20);
    fallback.createGroup();
    assert.deepEqual(fallback.read(10), [20]);
    fallback.handOff(replica);
    assert.deepEqual(replica.read(10), [10]);
    assert.deepEqual(replica.read(10), []);
  });
});

describe('a backlog that several writers added, as after a failover', () => {
  it('is delivered in order, without reading the delivered entries again', (test) => {
    const values = new Collection(versionsOfRow(undefined), ALL_VISIBLE);
    values.kindNew = KIND_STREAM;
    values.maySplit = true;
    const stream = new Stream(values);
    let added = 0;
    const add = (actor: number, count: number): void => {
      values.mark = () => ({ time: 100, logical: 0, actor });
      while (count-- > 0) stream.add(idOf(BigInt(++added), 0n), [bytesOf('f'), bytesOf('v')], true);
    };
    for (const actor of [2, 1, 2, 3]) add(actor, 1000);
    stream.setGroup(group, { lastId: ID_MIN, entriesRead: 0 });

    const reads = test.mock.method(values, 'namesBetween');
    let { progress } = stream.group(group)!;
    for (let delivered = 0; delivered < added;) {
      const unread = runToEnd(stream.unread(progress, 10));
      ({ progress } = unread);
      assert.equal(unread.entries.length, Math.min(10, added - delivered));
      for (const { id } of unread.entries) assert.equal(id, idOf(BigInt(++delivered), 0n));
      if (delivered === 1500) add(4, 5);
    }
    const names = reads.mock.calls.reduce((sum, { result }) => sum + result!.length, 0);
    assert.ok(names < 2 * added, `${names} names were read`);
  });
});
