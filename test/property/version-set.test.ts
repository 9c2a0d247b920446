/**
 * Version sets against a model with full causal histories. In the model each write carries the names of all writes
 * before it, and a replica shows exactly the writes that no other known write has seen.
 *
 * Replicas write with any earlier context or none, delete, write under last-write-wins, exchange sets with a fallback
 * node, and merge in any order. After every step each must match the model. The same is checked with sets stored as
 * rows and contexts encoded as bytes. Faulty merges show that the test can fail.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { byteString, bytesOf, equalBytes } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import {
  type CausalContext,
  CONTEXT_NONE,
  compareEvents,
  contextOf,
  covers,
  emptySet,
  mergeSets,
  mergeVectors,
  versionsOf,
  type WriteEvent,
  withHorizon,
  withoutDead,
  writeInto,
} from '../../src/causality/version-set.ts';
import { decodeContext, encodeContext } from '../../src/rows/causal-context.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import {
  compareRowTimestamps,
  encodeRow,
  isRowIntact,
  KIND_STRING,
  type Row,
  rowTime,
  rowTimestamp,
} from '../../src/rows/row.ts';
import {
  isDerivedTimestamp,
  isSiblingsRow,
  type RowVersions,
  rowOfVersions,
  rowOldestTime,
  type SiblingValue,
  versionsOfRow,
} from '../../src/rows/siblings.ts';

const rowKey = rowKeyOf('cart');
const replicaCount = 3;

type Merge = (a: RowVersions, b: RowVersions) => RowVersions;

/** A random step. Indices are taken modulo the number of candidates. */
interface Step {
  readonly kind:
    | 'write'
    | 'delete'
    | 'plain'
    | 'plain-delete'
    | 'read'
    | 'sync'
    | 'fallback'
    | 'lend'
    | 'return'
    | 'settle'
    | 'prune';
  readonly at: number;
  readonly other: number;
  /** The index of a context that was read earlier; 0 for none. */
  readonly context: number;
}

const kinds: readonly Step['kind'][] = [
  'write',
  'write',
  'write',
  'delete',
  'plain',
  'plain-delete',
  'read',
  'read',
  'sync',
  'sync',
  'fallback',
  'lend',
  'return',
  'settle',
  'prune',
];

const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.record(
    {
      kind: fc.constantFrom(...kinds),
      at: fc.nat(replicaCount - 1),
      other: fc.nat(replicaCount - 1),
      context: fc.nat(12),
    },
    { noNullPrototype: true },
  ),
  { minLength: 1, maxLength: 40 },
);

/** A write in the model. */
interface ModelWrite {
  readonly event: WriteEvent;
  readonly name: string;
  readonly isPlain: boolean;
  readonly isDelete: boolean;
  /** The names of the writes in its causal past. */
  readonly past: ReadonlySet<string>;
}

/** A replica, or the hint at a fallback node. */
class Holder {
  set: RowVersions = emptySet();
  /** The names of all writes that it has received. */
  known: ReadonlySet<string> = new Set();
}

interface ReadResult {
  readonly context: CausalContext;
  readonly known: ReadonlySet<string>;
}

class World {
  readonly replicas: readonly Holder[] = Array.from({ length: replicaCount }, () => new Holder());
  hint = new Holder();
  readonly readResults: ReadResult[] = [{ context: CONTEXT_NONE, known: new Set() }];
  readonly writes: Map<string, ModelWrite> = new Map();
  readonly #merge: Merge;
  readonly #throughRows: boolean;
  readonly #counters: number[] = Array.from({ length: replicaCount }, () => 0);
  #fallbacks = 0;
  /** All replicas have received every write before this time, and no new write is older. */
  #horizon = 0;
  /** The number of times that pruning shortened a vector. */
  pruned = 0;

  constructor(merge: Merge, throughRows: boolean) {
    this.#merge = merge;
    this.#throughRows = throughRows;
  }

  play(step: Step): void {
    const at = this.replicas[step.at]!;
    const readResult = this.readResults[step.context % this.readResults.length]!;
    if (step.kind === 'write' || step.kind === 'delete') this.#write(step, at, readResult, step.at + 1);
    else if (step.kind === 'plain' || step.kind === 'plain-delete') this.#plain(step, at);
    else if (step.kind === 'fallback') {
      // A fallback node uses a new actor for each write: see `sibling-composer.ts`.
      this.#write(step, this.hint, readResult, 100 + this.#fallbacks++);
    } else if (step.kind === 'lend') this.#sync(at, this.hint);
    else if (step.kind === 'return') {
      this.#sync(this.hint, at);
      this.hint = new Holder();
    } else if (step.kind === 'sync') this.#sync(at, this.replicas[step.other]!);
    else if (step.kind === 'settle') this.#settle();
    else if (step.kind === 'prune') {
      this.#write(step, at, readResult, step.at + 1);
      const before = at.set.vector.length;
      at.set = this.#stored(withHorizon(at.set, this.#horizon));
      if (at.set.vector.length < before) this.pruned++;
    } else this.#read(at);
  }

  /** Synchronizes all replicas and advances the horizon. The hint stays stale, like an old copy of a disk. */
  #settle(): void {
    for (const to of this.replicas) for (const from of [this.hint, ...this.replicas]) this.#sync(from, to);
    for (const { event } of this.writes.values()) this.#horizon = Math.max(this.#horizon, event.time + 1);
  }

  #read(at: Holder): void {
    let context = contextOf(at.set);
    if (this.#throughRows) context = decodeContext(rowKey, encodeContext(rowKey, at.set), 1e12);
    this.readResults.push({ context, known: at.known });
  }

  /** Returns an event later than all that the holder has seen, as a hybrid clock does when its wall clock stands still. */
  #eventAt(holder: Holder, seen: CausalContext, actor: number, skew: number): WriteEvent {
    let time = Math.max(1000, this.#horizon + 1) + skew;
    const { register } = holder.set;
    const received = [...holder.set.vector, ...seen.vector];
    for (const event of [register?.event, seen.register]) if (event !== undefined) received.push(event);
    for (const event of received) time = Math.max(time, event.time + (event.actor % 2));
    const logical = received.reduce(
      (most, event) => Math.max(most, event.time === time ? event.logical + 1 : 0),
      0,
    );
    const counter = actor <= replicaCount ? ++this.#counters[actor - 1]! : 1;
    return { time, logical, actor, counter };
  }

  #write({ kind, other }: Step, holder: Holder, readResult: ReadResult, actor: number): void {
    const event = this.#eventAt(holder, readResult.context, actor, other);
    const name = `w${this.writes.size}`;
    const isDelete = kind === 'delete';
    this.writes.set(name, { event, name, isPlain: false, isDelete, past: readResult.known });
    const value: SiblingValue = { kind: KIND_STRING, value: bytesOf(name), expireAt: 0 };
    holder.known = new Set([...holder.known, ...readResult.known, name]);
    holder.set = this.#stored(writeInto(holder.set, readResult.context, event, isDelete ? undefined : value));
  }

  /** A last-write-wins write, which has no context, and supersedes all writes with an earlier timestamp. */
  #plain({ kind, other }: Step, holder: Holder): void {
    const event = this.#eventAt(new Holder(), CONTEXT_NONE, 50 + this.writes.size, other * 2);
    const name = `w${this.writes.size}`;
    const isDelete = kind === 'plain-delete';
    this.writes.set(name, { event, name, isPlain: true, isDelete, past: new Set() });
    const value: SiblingValue = { kind: KIND_STRING, value: bytesOf(name), expireAt: 0 };
    const register = { event, expireAt: 0, value: isDelete ? undefined : value };
    holder.known = new Set([...holder.known, name]);
    holder.set = this.#stored(mergeSets(holder.set, { vector: [], register, siblings: [] }));
  }

  #sync(from: Holder, to: Holder): void {
    to.known = new Set([...from.known, ...to.known]);
    to.set = this.#stored(this.#merge(to.set, from.set));
  }

  #stored(set: RowVersions): RowVersions {
    if (!this.#throughRows) return set;
    const row = rowOfVersions(rowKey, set);
    return row === undefined ? set : versionsOfRow(row);
  }

  /**
   * Returns the writes that a holder must show: those that no known write has seen, and no later plain write
   * supersedes.
   */
  expected(holder: Holder): string[] {
    const received = [...holder.known].map((name) => this.writes.get(name)!);
    const alive = received.filter(({ event, name, isDelete }) => {
      if (isDelete || received.some(({ past }) => past.has(name))) return false;
      return !received.some((other) => other.isPlain && compareEvents(other.event, event) > 0);
    });
    return alive.map(({ name }) => name).sort();
  }
}

function shown(set: RowVersions): string[] {
  return versionsOf(set)
    .map(({ value }) => byteString(value.value))
    .sort();
}

/** Runs a history. Every holder must match the model after each step, and the replicas must converge in the end. */
function checkHistory(history: readonly Step[], merge: Merge, throughRows: boolean): World {
  const world = new World(merge, throughRows);
  const check = (): void => {
    for (const holder of [...world.replicas, world.hint]) {
      assert.deepEqual(shown(holder.set), world.expected(holder));
    }
  };
  for (const step of history) {
    world.play(step);
    check();
  }
  world.play({ kind: 'return', at: 0, other: 0, context: 0 });
  for (let round = 0; round < 2; round++) {
    for (let at = 0; at < replicaCount; at++) {
      for (let other = 0; other < replicaCount; other++) world.play({ kind: 'sync', at, other, context: 0 });
    }
  }
  check();
  const [first] = world.replicas;
  for (const { set } of world.replicas) assert.deepEqual(set, first!.set);
  return world;
}

/** Three sets that result from one history. */
const reachable: fc.Arbitrary<[RowVersions, RowVersions, RowVersions]> = steps.map((history) => {
  const world = new World(mergeSets, false);
  for (const step of history) world.play(step);
  const [a, b, c] = world.replicas;
  return [a!.set, b!.set, c!.set];
});

describe('version sets', () => {
  test('show exactly the writes that no other write has seen, after every step', async () => {
    await fc.assert(
      fc.property(steps, (history) => void checkHistory(history, mergeSets, false)),
      { numRuns: 1500 },
    );
  });

  test('match the model when stored as rows, with contexts encoded as bytes', async () => {
    const merge: Merge = (a, b) => {
      const [left, right] = [rowOfVersions(rowKey, a), rowOfVersions(rowKey, b)];
      if (left === undefined || right === undefined) return left === undefined ? b : a;
      return versionsOfRow(mergeRows(rowKey, left, right));
    };
    await fc.assert(
      fc.property(steps, (history) => void checkHistory(history, merge, true)),
      { numRuns: 1500 },
    );
  });

  test('lose and resurrect nothing in long histories with pruning, and merge in any order', async () => {
    let pruned = 0;
    const long = fc.array(steps, { minLength: 12, maxLength: 12 }).map((parts) => parts.flat());
    await fc.assert(
      fc.property(long, (all) => {
        // Each plain write empties the vector, so keep only a few.
        const history = all.filter(({ kind, context }) => !kind.startsWith('plain') || context === 5);
        checkHistory(history, mergeSets, true);
        const world = new World(mergeSets, false);
        const states = history.map((step) => {
          world.play(step);
          return world.replicas[step.at]!.set;
        });
        for (const [at, a] of states.entries()) {
          const [b, c] = [states[at >> 1]!, states[(at * 7) % states.length]!];
          assert.deepEqual(mergeSets(mergeSets(a, b), c), mergeSets(a, mergeSets(c, b)));
          assert.deepEqual(mergeSets(a, a), a);
        }
        pruned += world.pruned;
      }),
      { numRuns: 300 },
    );
    assert.ok(pruned > 30, `${pruned} vectors were pruned`);
  });

  test('merge commutatively, associatively and idempotently', async () => {
    await fc.assert(
      fc.property(reachable, ([a, b, c]) => {
        assert.deepEqual(mergeSets(a, b), mergeSets(b, a));
        assert.deepEqual(mergeSets(mergeSets(a, b), c), mergeSets(a, mergeSets(b, c)));
        assert.deepEqual(mergeSets(a, a), a);
        const both = mergeSets(a, b);
        assert.deepEqual(mergeSets(both, a), both);
      }),
      { numRuns: 1500 },
    );
  });

  test('keep the merge laws for a register that is expired, overwritten or live at different replicas', async () => {
    const inState = (set: RowVersions, state: number): RowVersions => {
      const { register } = set;
      if (register?.value === undefined) return set;
      const expireAt = register.event.time + 5;
      const live = { ...set, register: { ...register, expireAt, value: { ...register.value, expireAt } } };
      if (state === 0) return live;
      if (state === 1) return withoutDead(live, (event) => event === register.event);
      const seen = { event: register.event, expireAt: 0, value: undefined };
      return mergeSets(live, { vector: [], register: seen, siblings: [] });
    };
    const states = fc.tuple(fc.nat(2), fc.nat(2), fc.nat(2));
    await fc.assert(
      fc.property(reachable, states, (sets, state) => {
        const [a, b, c] = sets.map((set, i) => inState(set, state[i]!)) as [
          RowVersions,
          RowVersions,
          RowVersions,
        ];
        assert.deepEqual(mergeSets(a, b), mergeSets(b, a));
        assert.deepEqual(mergeSets(mergeSets(a, b), c), mergeSets(a, mergeSets(b, c)));
        const both = mergeSets(a, b);
        assert.deepEqual(mergeSets(both, a), both);
      }),
      { numRuns: 1500 },
    );
  });

  test('cover a new write, which replaces only the siblings in its context', async () => {
    await fc.assert(
      fc.property(reachable, fc.boolean(), ([a, b], isDelete) => {
        const received = [...a.vector, ...b.vector, a.register?.event, b.register?.event];
        const time = received.reduce((most, event) => Math.max(most, event?.time ?? 0), 0) + 1;
        const event: WriteEvent = { time, logical: 0, actor: 777, counter: 1 };
        const value: SiblingValue = { kind: KIND_STRING, value: bytesOf('new'), expireAt: 0 };
        const after = writeInto(a, contextOf(b), event, isDelete ? undefined : value);
        assert.ok(covers(after.vector, event));
        for (const entry of [...a.vector, ...b.vector]) {
          const isEnded = after.register !== undefined && compareEvents(entry, after.register.event) < 0;
          assert.ok(covers(after.vector, entry) || isEnded);
        }
        assert.equal(shown(after).includes('new'), !isDelete);
        // The write has seen the siblings that `b` covers, but not those that only `a` has.
        const kept = shown(
          mergeSets(
            a,
            withoutDead(b, () => true),
          ),
        );
        assert.deepEqual(
          shown(after).filter((name) => name !== 'new'),
          kept,
        );
        // Merging the result with the original set changes nothing.
        assert.deepEqual(mergeSets(after, a), after);
      }),
    );
  });

  test('do not resurrect a removed sibling in a merge', async () => {
    await fc.assert(
      fc.property(reachable, fc.nat(3), ([a, b], odd) => {
        const merged = mergeSets(a, b);
        const live = withoutDead(merged, ({ counter }) => counter % 3 === odd);
        const again = mergeSets(live, a);
        assert.deepEqual(shown(again), shown(live));
      }),
    );
  });

  const brokenMerges: readonly [string, Merge][] = [
    [
      'keeps overwritten siblings',
      (a, b) => {
        const merged = mergeSets(a, b);
        const all = [...a.siblings, ...b.siblings].filter(
          ({ event }, i, list) => list.findIndex((one) => compareEvents(one.event, event) === 0) === i,
        );
        return { ...merged, siblings: all };
      },
    ],
    [
      'drops siblings that only one side has',
      (a, b) => {
        const merged = mergeSets(a, b);
        const held = (set: RowVersions, event: WriteEvent): boolean =>
          set.siblings.some((one) => compareEvents(one.event, event) === 0);
        return {
          ...merged,
          siblings: merged.siblings.filter(({ event }) => held(a, event) && held(b, event)),
        };
      },
    ],
    ['takes the side with the longer vector', (a, b) => (a.vector.length >= b.vector.length ? a : b)],
    ['drops the register', (a, b) => mergeSets(a.siblings.length > 0 ? { ...a, register: undefined } : a, b)],
    ['keeps an overwritten register', (a, b) => ({ ...mergeSets(a, b), register: a.register ?? b.register })],
    [
      'drops the vector entries of actors without siblings',
      (a, b) => {
        const merged = mergeSets(a, b);
        const live = new Set(merged.siblings.map(({ event }) => event.actor));
        return { ...merged, vector: merged.vector.filter(({ actor }) => live.has(actor)) };
      },
    ],
  ];
  for (const [name, merge] of brokenMerges) {
    test(`fail the model check with a merge that ${name}`, async () => {
      await assert.rejects(
        fc.assert(
          fc.property(steps, (history) => void checkHistory(history, merge, false)),
          { numRuns: 2000, seed: 7 },
        ),
        /Property failed/,
      );
    });
  }

  test('lose a write if an actor is reused after it has lost its data', () => {
    const value = (name: string): SiblingValue => ({ kind: KIND_STRING, value: bytesOf(name), expireAt: 0 });
    const first = writeInto<SiblingValue>(
      emptySet(),
      CONTEXT_NONE,
      { time: 1, logical: 0, actor: 9, counter: 1 },
      value('a'),
    );
    const writeAfterDataLoss = (actor: number): RowVersions =>
      writeInto<SiblingValue>(
        emptySet(),
        CONTEXT_NONE,
        { time: 2, logical: 0, actor, counter: 2 },
        value('b'),
      );
    assert.deepEqual(
      shown(mergeSets(first, writeAfterDataLoss(9))),
      ['b'],
      'the first write is lost, although no write had seen it',
    );
    assert.deepEqual(shown(mergeSets(first, writeAfterDataLoss(10))), ['a', 'b']);
  });
});

describe('rows of siblings', () => {
  const rowsOf = ([a, b, c]: readonly RowVersions[]): Row[] =>
    [a, b, c].flatMap((set) => {
      const row = set === undefined ? undefined : rowOfVersions(rowKey, set);
      return row === undefined ? [] : [row];
    });

  /** Rows of all kinds, of one key. */
  const rows: fc.Arbitrary<Row[]> = reachable.map(rowsOf);

  test('are intact, and decode to the set that was encoded', async () => {
    await fc.assert(
      fc.property(reachable, (sets) => {
        for (const set of sets) {
          const row = rowOfVersions(rowKey, set);
          if (row === undefined) {
            assert.deepEqual(set, emptySet());
            continue;
          }
          assert.ok(isRowIntact(rowKey, row));
          const read = versionsOfRow(row);
          if (isSiblingsRow(row)) {
            assert.deepEqual(read, set);
            assert.ok(isDerivedTimestamp(rowTimestamp(row)));
            for (const { time } of set.vector) assert.ok(rowTime(row) >= time);
          } else {
            // A last-write-wins write that is later than all others keeps its plain row.
            assert.ok(!isDerivedTimestamp(rowTimestamp(row)));
            assert.deepEqual(read.register, set.register);
            assert.deepEqual(set.siblings, []);
          }
          assert.deepEqual(rowOfVersions(rowKey, read), row);
          const oldest = Math.min(rowTime(row), ...versionsOf(read).map(({ event }) => event.time));
          assert.equal(rowOldestTime(row), oldest);
        }
      }),
      { numRuns: 500 },
    );
  });

  test('merge with rows of any kind commutatively, associatively and idempotently', async () => {
    await fc.assert(
      fc.property(rows, ([a, b, c]) => {
        if (a === undefined || b === undefined) return;
        const both = mergeRows(rowKey, a, b);
        assert.deepEqual(both, mergeRows(rowKey, b, a));
        assert.equal(mergeRows(rowKey, a, a), a);
        assert.deepEqual(mergeRows(rowKey, both, a), both);
        if (c === undefined) return;
        assert.deepEqual(mergeRows(rowKey, both, c), mergeRows(rowKey, a, mergeRows(rowKey, b, c)));
      }),
      { numRuns: 1500 },
    );
  });

  test('have equal timestamps if and only if they are equal', async () => {
    await fc.assert(
      fc.property(rows, (all) => {
        for (const a of all) {
          for (const b of all) assert.equal(compareRowTimestamps(a, b) === 0, equalBytes(a, b));
        }
      }),
      { numRuns: 1000 },
    );
  });

  test('have the later time of their two inputs after a merge', async () => {
    await fc.assert(
      fc.property(rows, ([a, b]) => {
        if (a === undefined || b === undefined) return;
        const both = mergeRows(rowKey, a, b);
        assert.equal(rowTime(both), Math.max(rowTime(a), rowTime(b)));
      }),
    );
  });

  test('throw only coded errors if their payload is damaged', async () => {
    await fc.assert(
      fc.property(rows, fc.nat(400), fc.nat(255), ([row], at, byte) => {
        if (row === undefined || !isSiblingsRow(row)) return;
        const damaged = row.slice();
        damaged[32 + (at % (row.length - 32))] = byte;
        try {
          versionsOfRow(damaged);
        } catch (error) {
          if (!(error instanceof CodedError)) throw error;
        }
      }),
    );
  });

  test('are encoded as a plain row if they hold only a register', () => {
    const timestamp = { time: 5, logical: 1, actor: 3, counter: 9 };
    const plain = encodeRow(rowKey, { kind: KIND_STRING, value: bytesOf('v'), expireAt: 77 }, timestamp);
    assert.deepEqual(rowOfVersions(rowKey, versionsOfRow(plain)), plain);
  });
});

describe('contexts', () => {
  test('survive encoding, and are rejected if damaged, of another key or from the future', async () => {
    await fc.assert(
      fc.property(reachable, fc.nat(), fc.integer({ min: 1, max: 255 }), ([set], at, flip) => {
        const bytes = encodeContext(rowKey, set);
        assert.deepEqual(decodeContext(rowKey, bytes, 1e12), contextOf(set));
        const isInvalid = (error: CodedError): boolean => error.code === 'invalid';
        const damaged = bytes.slice();
        damaged[at % bytes.length]! ^= flip;
        assert.throws(() => decodeContext(rowKey, damaged, 1e12), isInvalid);
        assert.throws(() => decodeContext(rowKey, bytes.subarray(0, at % bytes.length), 1e12), isInvalid);
        assert.throws(() => decodeContext(rowKeyOf('other'), bytes, 1e12), isInvalid);
        if (set.vector.length > 0) assert.throws(() => decodeContext(rowKey, bytes, 1), isInvalid);
      }),
    );
  });

  test('cover exactly what either vector covers after a merge', async () => {
    await fc.assert(
      fc.property(reachable, ([a, b]) => {
        const merged = mergeVectors(a.vector, b.vector);
        for (const entry of merged) {
          assert.ok(covers(a.vector, entry) || covers(b.vector, entry));
          const next = { ...entry, counter: entry.counter + 1 };
          assert.ok(!covers(merged, next));
        }
        assert.deepEqual(
          merged.map(({ actor }) => actor),
          [...new Set([...a.vector, ...b.vector].map(({ actor }) => actor))].sort((x, y) => x - y),
        );
      }),
    );
  });
});
