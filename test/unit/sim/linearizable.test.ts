/**
 * The linearizability checker (P6) is compared with brute force: on every history of up to three requests, on those of
 * four in which all requests return, and on random longer ones.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type RegisterOp,
  registerViolation,
  type SetnxOp,
  setnxViolation,
} from '../../../sim/oracles/linearizable.ts';
import { Prng } from '../../../src/base/prng.ts';

/** Tries every order that respects real time. Writes that never returned may be left out. */
function isLinearizableByBruteForce(ops: readonly (RegisterOp & Partial<SetnxOp>)[]): boolean {
  const left = new Set(ops);
  const search = (value: number): boolean => {
    let open = false;
    for (const op of left) if (op.return !== Number.POSITIVE_INFINITY) open = true;
    if (!open) return true;
    let earliestReturn = Number.POSITIVE_INFINITY;
    for (const op of left) earliestReturn = Math.min(earliestReturn, op.return);
    for (const op of [...left]) {
      if (op.invoke > earliestReturn || (!op.write && op.value !== value)) continue;
      if ('isSet' in op && op.isSet !== undefined && op.isSet !== (value === 0)) continue;
      left.delete(op);
      const found = search(op.write && !('isSet' in op && value !== 0) ? op.value : value);
      left.add(op);
      if (found) return true;
    }
    return false;
  };
  return search(0);
}

/** All ways to place `count` intervals with distinct endpoints, up to renaming of time. */
function* intervals(count: number): Generator<[number, number][]> {
  const placed: [number, number][] = [];
  const free = Array.from({ length: 2 * count }, (_, i) => i);
  function* place(index: number, slots: readonly number[]): Generator<[number, number][]> {
    if (index === count) {
      yield placed.map(([a, b]) => [a, b]);
      return;
    }
    for (let a = 0; a < slots.length; a++) {
      for (let b = a + 1; b < slots.length; b++) {
        placed[index] = [slots[a]!, slots[b]!];
        yield* place(
          index + 1,
          slots.filter((_, i) => i !== a && i !== b),
        );
      }
    }
  }
  yield* place(0, free);
}

/**
 * Yields all ways to make each of `count` requests a write of a unique value, or a read of a written value or of
 * nothing.
 */
function* roles(count: number): Generator<{ write: boolean; value: number }[]> {
  for (let mask = 0; mask < 1 << count; mask++) {
    const written = Array.from({ length: count }, (_, i) => i).filter((i) => mask & (1 << i));
    const readable = [0, ...written.map((i) => i + 1)];
    const reads = count - written.length;
    for (let choice = 0; choice < readable.length ** reads; choice++) {
      let rest = choice;
      yield Array.from({ length: count }, (_, i) => {
        if (mask & (1 << i)) return { write: true, value: i + 1 };
        const value = readable[rest % readable.length]!;
        rest = Math.floor(rest / readable.length);
        return { write: false, value };
      });
    }
  }
}

function compare(ops: readonly RegisterOp[]): boolean {
  const violation = registerViolation(ops);
  const expected = isLinearizableByBruteForce(ops);
  if ((violation === undefined) !== expected) {
    assert.fail(
      `checker: ${violation ?? 'linearizable'}, brute force: ${expected}, on ${JSON.stringify(ops)}`,
    );
  }
  return expected;
}

describe('the linearizability checker of a register', () => {
  it('agrees with brute force on every history of up to three requests, including unanswered writes', () => {
    const counts = { yes: 0, no: 0 };
    for (let count = 1; count <= 3; count++) {
      for (const places of intervals(count)) {
        for (const role of roles(count)) {
          const writes = role.flatMap(({ write }, i) => (write ? [i] : []));
          for (let open = 0; open < 1 << writes.length; open++) {
            const ops = role.map((one, i) => {
              const never = one.write && (open & (1 << writes.indexOf(i))) !== 0;
              return {
                ...one,
                invoke: places[i]![0],
                return: never ? Number.POSITIVE_INFINITY : places[i]![1],
              };
            });
            if (compare(ops)) counts.yes++;
            else counts.no++;
          }
        }
      }
    }
    assert.ok(counts.yes > 1000 && counts.no > 500, JSON.stringify(counts));
  });

  it('agrees with brute force on every history of four requests', () => {
    const counts = { yes: 0, no: 0 };
    // Intervals are ordered by their start, since renaming the requests changes nothing.
    const ordered = [...intervals(4)].filter((places) =>
      places.every(([a], i) => i === 0 || places[i - 1]![0] < a),
    );
    for (const places of ordered) {
      for (const role of roles(4)) {
        const ops = role.map((one, i) => ({ ...one, invoke: places[i]![0], return: places[i]![1] }));
        if (compare(ops)) counts.yes++;
        else counts.no++;
      }
    }
    assert.equal(ordered.length, 105);
    assert.ok(counts.yes > 1000 && counts.no > 1000, JSON.stringify(counts));
  });

  it('agrees with brute force on random histories of five to seven requests', () => {
    const prng = new Prng(7);
    const counts = { yes: 0, no: 0 };
    for (let round = 0; round < 4000; round++) {
      const count = prng.between(5, 7);
      const ops: RegisterOp[] = [];
      for (let i = 0; i < count; i++) {
        const invoke = prng.below(30) + i / 100;
        const write = i === 0 || prng.chance(0.5);
        const written = ops.filter((op) => op.write).map((op) => op.value);
        const value = write ? i + 1 : prng.pick([0, ...written]);
        const never = write && prng.chance(0.15);
        const end = never ? Number.POSITIVE_INFINITY : invoke + 1 + prng.below(12) + i / 1000;
        ops.push({ write, value, invoke, return: end });
      }
      if (compare(ops)) counts.yes++;
      else counts.no++;
    }
    assert.ok(counts.yes > 300 && counts.no > 300, JSON.stringify(counts));
  });

  it('names the values that violate linearizability', () => {
    const ops = [
      { write: true, value: 1, invoke: 0, return: 1 },
      { write: true, value: 2, invoke: 2, return: 3 },
      { write: false, value: 2, invoke: 4, return: 5 },
      { write: false, value: 1, invoke: 6, return: 7 },
    ];
    assert.match(registerViolation(ops) ?? '', /values 1 and 2/);
    assert.match(
      registerViolation([{ write: false, value: 9, invoke: 0, return: 1 }]) ?? '',
      /9 .*never written/,
    );
  });
});

describe('the linearizability checker of a register with SETNX', () => {
  it('agrees with brute force on random histories', () => {
    const prng = new Prng(11);
    const counts = { yes: 0, no: 0 };
    for (let round = 0; round < 20_000; round++) {
      const ops: RegisterOp[] = [];
      const tries: SetnxOp[] = [];
      // Times are positions in the order of all invocations and returns, as in a run.
      const places = Array.from({ length: 12 }, (_, i) => i);
      const place = (): number => places.splice(prng.below(places.length), 1)[0]!;
      for (let value = 1; value <= 6; value++) {
        const [invoke, end] = [place(), place()].sort((a, b) => a - b) as [number, number];
        const kind = prng.pick(['try', 'write', 'read', 'read', 'read']);
        const isLost = prng.chance(0.2);
        const write = { write: true, value, invoke, return: isLost ? Number.POSITIVE_INFINITY : end };
        if (kind === 'try') tries.push({ ...write, isSet: isLost ? undefined : prng.chance(0.3) });
        else if (kind === 'write') ops.push(write);
        else
          ops.push({ write: false, value: prng.chance(0.3) ? 0 : prng.between(1, 6), invoke, return: end });
      }
      const written = [0, ...[...tries, ...ops].flatMap((op) => (op.write ? [op.value] : []))];
      const known = ops.filter(({ value }) => written.includes(value));
      const violation = setnxViolation(known, tries);
      const expected = isLinearizableByBruteForce([...known, ...tries]);
      assert.equal(
        violation === undefined,
        expected,
        `${violation}, on ${JSON.stringify([...known, ...tries])}`,
      );
      if (expected) counts.yes++;
      else counts.no++;
    }
    assert.ok(counts.yes > 3000 && counts.no > 3000, JSON.stringify(counts));
  });
});
