/**
 * Properties of the gossip list: its merge is a join, old state never returns, live members refute accusations, and
 * messages are bounded.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { loadMutant } from '../../sim/mutants/load.ts';
import { ByteReader, ByteWriter } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import {
  bootNumberOfStart,
  copyEntry,
  GossipEntry,
  type GossipStatus,
  mergeEntry,
  STATUS_ALIVE,
  STATUS_DOWN,
} from '../../src/membership/entry.ts';
import { type GossipLimits, GossipList } from '../../src/membership/gossip-list.ts';

/** Small numbers, so that entries collide. The other fields derive from the counter, as they do for a correct member. */
const entries = fc
  .record({
    incarnation: fc.nat(3),
    status: fc.nat(3).map((status) => status as GossipStatus),
    counter: fc.nat(3),
  })
  .map(({ incarnation, status, counter }) => {
    const entry = new GossipEntry();
    Object.assign(entry, {
      incarnation,
      status,
      counter,
      epoch: counter * 2,
      settledEpoch: counter,
      rebuildingSince: counter * 5,
      hintsClosedUpTo: counter * 7,
      hasRoom: counter % 2 === 1,
    });
    return entry;
  });

function merged(a: GossipEntry, b: GossipEntry, merge = mergeEntry): GossipEntry {
  const into = new GossipEntry();
  copyEntry(into, a);
  merge(into, b);
  return into;
}

/** Checks that a merge function is a join. */
function checkLaws(merge: (a: GossipEntry, b: GossipEntry) => GossipEntry): Promise<void> {
  return fc.assert(
    fc.property(entries, entries, entries, (a, b, c) => {
      assert.deepEqual(merge(a, b), merge(b, a));
      assert.deepEqual(merge(merge(a, b), c), merge(a, merge(b, c)));
      assert.deepEqual(merge(a, a), a);
      // The merge is monotonic.
      const after = merge(a, b);
      assert.ok(after.incarnation >= a.incarnation);
      if (after.incarnation === a.incarnation) {
        assert.ok(after.status >= a.status && after.counter >= a.counter);
      }
    }),
    { numRuns: 2000 },
  );
}

/** The mutant in which the last entry to arrive wins, whatever its incarnation. */
const oldWins = 'gossip-old-incarnation-wins';

test('merging entries is commutative, associative, idempotent and monotonic', async () => {
  await checkLaws((a, b) => merged(a, b));
});

test('the laws detect a merge in which an old incarnation wins', async () => {
  const file = 'src/membership/entry.ts';
  const mutated = await loadMutant<typeof import('../../src/membership/entry.ts')>(oldWins, file);
  await assert.rejects(checkLaws((a, b) => merged(a, b, mutated.mergeEntry)));
});

test('the laws detect a merge in which a higher counter clears an accusation', async () => {
  await assert.rejects(
    checkLaws((a, b) => {
      const into = merged(a, b);
      if (a.incarnation === b.incarnation && b.counter > a.counter) into.status = b.status;
      return into;
    }),
  );
});

test('the flags that a merge returns match the fields that it changed', async () => {
  await fc.assert(
    fc.property(entries, entries, (a, b) => {
      const into = new GossipEntry();
      copyEntry(into, a);
      const changed = mergeEntry(into, b);
      const status = into.status !== a.status || into.incarnation !== a.incarnation;
      assert.equal((changed & 2) !== 0, status);
      if ((changed & 1) === 0) assert.equal(into.counter, a.counter);
    }),
  );
});

const facts = { epoch: 0, settledEpoch: 0, rebuildingSince: 0, hintsClosedUpTo: 0, hasRoom: false };
const limits: GossipLimits = { entriesMax: 8, entriesUsual: 3 };
const idsOf = (size: number): string[] => Array.from({ length: size }, (_, i) => `n${i}`);

/** The gossip lists of a cluster, whose messages may be reordered, lost or duplicated. */
class Lists {
  readonly lists: GossipList[];
  constructor(size: number, listClass = GossipList) {
    this.lists = idsOf(size).map((id) => new listClass(id, idsOf(size), bootNumberOfStart(0), limits));
  }

  message(from: number, to: number): Uint8Array {
    const writer = new ByteWriter();
    this.lists[from]!.advanceOwn(facts);
    this.lists[from]!.write(writer, to);
    return writer.take();
  }

  deliver(message: Uint8Array, from: number, to: number): void {
    this.lists[to]!.read(new ByteReader(message), from, { entryChanged: () => {}, refuted: () => {} });
  }
}

interface Step {
  readonly from: number;
  readonly to: number;
  readonly accuse: boolean;
  readonly repeat: number;
}

const steps = fc.array(
  fc.record({ from: fc.nat(4), to: fc.nat(4), accuse: fc.boolean(), repeat: fc.nat(50) }),
  { minLength: 20, maxLength: 80 },
);

/** Runs the steps, redelivering old messages. No entry may regress, and every accusation must be refuted in the end. */
function checkHistory(run: readonly Step[], listClass = GossipList): void {
  const world = new Lists(5, listClass);
  const sent: { message: Uint8Array; from: number; to: number }[] = [];
  const before = world.lists.map((list) => list.entries.map((entry) => merged(entry, new GossipEntry())));
  const check = (): void => {
    for (const [observer, list] of world.lists.entries()) {
      for (const [member, entry] of list.entries.entries()) {
        const old = before[observer]![member]!;
        assert.ok(entry.incarnation >= old.incarnation, 'an entry regressed to an old incarnation');
        if (entry.incarnation === old.incarnation && member !== observer) {
          assert.ok(
            entry.status >= old.status && entry.counter >= old.counter,
            'an entry regressed to an old state',
          );
        }
        copyEntry(old, entry);
      }
      assert.equal(list.own.status, STATUS_ALIVE);
    }
  };
  for (const { from, to, accuse, repeat } of run) {
    if (from === to) continue;
    const list = world.lists[from]!;
    if (accuse && list.entries[to]!.status < STATUS_DOWN) list.accuse(to, STATUS_DOWN);
    const message = world.message(from, to);
    sent.push({ message, from, to });
    world.deliver(message, from, to);
    check();
    const duplicate = sent[repeat % sent.length]!;
    world.deliver(duplicate.message, duplicate.from, duplicate.to);
    check();
  }
  for (let round = 0; round < 6; round++) {
    for (let from = 0; from < 5; from++) {
      for (let to = 0; to < 5; to++) if (from !== to) world.deliver(world.message(from, to), from, to);
    }
  }
  for (const list of world.lists) {
    for (const entry of list.entries)
      assert.equal(entry.status, STATUS_ALIVE, 'a live member has refuted its accusation');
  }
}

test('entries never regress and live members refute accusations, despite duplicated messages', async () => {
  await fc.assert(
    fc.property(steps, (run) => checkHistory(run)),
    { numRuns: 200 },
  );
});

test('the property detects a list in which an old incarnation wins', async () => {
  const file = 'src/membership/gossip-list.ts';
  const mutated = await loadMutant<typeof import('../../src/membership/gossip-list.ts')>(oldWins, file);
  await assert.rejects(
    fc.assert(
      fc.property(steps, (run) => checkHistory(run, mutated.GossipList)),
      { numRuns: 200 },
    ),
  );
});

test('a node that lost its disk raises its incarnation above the one that its peers remember', () => {
  const world = new Lists(3);
  const list = world.lists[1]!;
  const later = new GossipEntry();
  Object.assign(later, { incarnation: bootNumberOfStart(700_000), counter: 99 });
  copyEntry(list.entries[0]!, later);
  // The node gossips an older incarnation, and learns the newer one from its peer.
  world.deliver(world.message(0, 1), 0, 1);
  assert.equal(list.entries[0]!.incarnation, later.incarnation);
  world.deliver(world.message(1, 0), 1, 0);
  assert.equal(world.lists[0]!.own.incarnation, later.incarnation + 1);
  world.deliver(world.message(0, 1), 0, 1);
  assert.equal(list.entries[0]!.incarnation, later.incarnation + 1);
  assert.equal(list.entries[0]!.status, STATUS_ALIVE);
});

test('a message has the same size bound in any cluster, and a damaged one throws only coded errors', async () => {
  for (const size of [1, 2, 3, 10, 100, 1000]) {
    const list = new GossipList('n0', idsOf(size), 1, limits);
    for (let i = 1; i < Math.min(size, 30); i++) list.accuse(i, STATUS_DOWN);
    const writer = new ByteWriter();
    if (size > 1) list.write(writer, 1);
    /** The size of an entry without its member. */
    const entryBytes = 25;
    assert.ok(writer.length <= 5 + entryBytes + 1 + 8 * (entryBytes + 5), `${writer.length} bytes`);
  }
  const world = new Lists(5);
  for (let i = 0; i < 3; i++) world.deliver(world.message(1, 0), 1, 0);
  await fc.assert(
    fc.property(fc.nat(200), fc.nat(255), (at, byte) => {
      const message = world.message(0, 1);
      message[at % message.length] = byte;
      try {
        world.deliver(message.subarray(0, Math.max(1, at)), 0, 1);
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
      }
    }),
  );
});
