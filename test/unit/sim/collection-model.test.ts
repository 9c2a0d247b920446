/** The model of collections: histories that it must accept, and some that it must not. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { COLLECTION, type CollectionAction } from '../../../sim/oracles/linearizability/collections.ts';
import {
  type Operation,
  SEARCH_LIMITS_DEFAULT,
  search,
} from '../../../sim/oracles/linearizability/search.ts';
import { type CollectionOperation, type Family, TRIM_LENGTH } from '../../../sim/plans/collection-plan.ts';
import { Prng } from '../../../src/base/prng.ts';

interface Step {
  readonly operation: CollectionOperation;
  readonly name?: string;
  readonly target?: number;
  /** The reply: the elements before the request, the elements popped, and the count. */
  readonly before?: readonly number[];
  readonly given?: readonly number[];
  readonly count?: number;
  /** Steps with the same time are concurrent. */
  readonly at?: number;
  readonly isLost?: boolean;
}

/** Turns each step into a request. The first has element id 1. */
function transactionFunctionsOf(family: Family, steps: readonly Step[]): Operation<CollectionAction>[] {
  const elements = (ids: readonly number[] = []) =>
    ids.map((id) => ({ id, name: family === 'hash' ? (steps[id - 1]!.name ?? '') : '' }));
  return steps.map((step, i): Operation<CollectionAction> => {
    const { operation, name = '', target = 0, before, given, count, at = i, isLost = false } = step;
    const result = {
      before: before === undefined ? undefined : elements(before),
      popped: elements(given),
      count,
    };
    const action = { family, operation, name, id: i + 1, target, result: isLost ? undefined : result };
    return { invoke: 10 * at, return: isLost ? Number.POSITIVE_INFINITY : 10 * at + 5, action };
  });
}

function verdictOf(family: Family, steps: readonly Step[]): string {
  const tight = { ...SEARCH_LIMITS_DEFAULT, configurationsMax: 1000 };
  return search(COLLECTION, transactionFunctionsOf(family, steps), tight).verdict;
}

/**
 * Returns requests on a stream, four at a time. Half of the time, one of them sees two entries swapped, or one missing.
 */
function streamSteps(prng: Prng): Step[] {
  let entries: readonly number[] = [];
  const steps = Array.from({ length: 12 }, (_, i): Step => {
    const operation = prng.pick<CollectionOperation>([
      'add',
      'add',
      'add',
      'add',
      'add',
      'read',
      'read',
      'remove',
      'clear',
    ]);
    const before = entries;
    const isLost = prng.chance(0.2);
    const step = {
      operation,
      at: i >> 2,
      isLost,
      ...(operation === 'read' || prng.chance(0.3) ? { before } : {}),
    };
    if (isLost && prng.chance(0.5)) return step;
    if (operation === 'add') entries = [...before, i + 1];
    if (operation === 'remove') entries = before.slice(-TRIM_LENGTH);
    if (operation === 'clear') entries = [];
    return { ...step, count: operation === 'remove' ? before.length - entries.length : before.length };
  });
  const observers = steps.filter(({ before }) => before !== undefined && before.length > 1);
  if (observers.length === 0 || prng.chance(0.5)) return steps;
  const wrong = prng.pick(observers);
  const [first, second, ...rest] = wrong.before!;
  const before = prng.chance(0.5) ? [second!, first!, ...rest] : [second!, ...rest];
  return steps.with(steps.indexOf(wrong), { ...wrong, before });
}

/** Requests on a list, four at a time. Half of the time, one of them reports another element as popped. */
function listSteps(prng: Prng): Step[] {
  let list: readonly number[] = [];
  const steps = Array.from({ length: 12 }, (_, i): Step => {
    const operation = prng.pick<CollectionOperation>([
      'add',
      'add',
      'take',
      'take',
      'remove',
      'clear',
      'read',
    ]);
    const [before, target, isLost] = [list, operation === 'remove' ? i : 0, prng.chance(0.2)];
    const seen = operation === 'read' || prng.chance(0.3) ? { before } : {};
    const step = { operation, target, at: i >> 2, isLost, ...seen };
    if (isLost && prng.chance(0.5)) return step;
    if (operation === 'add') list = [...before, i + 1];
    if (operation === 'take') list = before.slice(1);
    if (operation === 'remove') list = before.filter((id) => id !== target);
    if (operation === 'clear') list = [];
    const count = operation === 'remove' ? before.length - list.length : list.length;
    return { ...step, count, given: operation === 'take' ? before.slice(0, 1) : [] };
  });
  const pops = steps.filter(({ operation }) => operation === 'take');
  if (pops.length === 0 || prng.chance(0.5)) return steps;
  const wrong = prng.pick(pops);
  return steps.with(steps.indexOf(wrong), { ...wrong, given: prng.pick([[], [1], [2], [5], [9]]) });
}

const add = (count: number): Step => ({ operation: 'add', count });

describe('the model of collections', () => {
  it('accepts valid histories of a list, and rejects invalid ones', () => {
    const pushed = [add(1), { operation: 'add-first', count: 2 }, add(3)] as const;
    const right: Step[] = [...pushed, { operation: 'read', before: [2, 1, 3], count: 3 }];
    assert.equal(verdictOf('list', right), 'linearizable');
    assert.equal(
      verdictOf('list', [...pushed, { operation: 'read', before: [1, 2, 3], count: 3 }]),
      'violated',
    );
    const popped: Step = { operation: 'take', given: [2] };
    assert.equal(
      verdictOf('list', [...pushed, popped, { operation: 'take-last', given: [3] }]),
      'linearizable',
    );
    assert.equal(verdictOf('list', [...pushed, popped, popped]), 'violated');
    // A pop with an unknown outcome may have taken an element.
    const lost: Step = { operation: 'take', isLost: true };
    assert.equal(verdictOf('list', [...pushed, lost, { operation: 'take', given: [1] }]), 'linearizable');
  });

  it('accepts valid histories of hashes and sets, and rejects invalid ones', () => {
    const hash: Step[] = [
      { operation: 'add', name: 'a', count: 1 },
      { operation: 'add', name: 'b', count: 1 },
      { operation: 'add', name: 'a', before: [1, 2], count: 0 },
    ];
    assert.equal(
      verdictOf('hash', [...hash, { operation: 'read', before: [2, 3], count: 2 }]),
      'linearizable',
    );
    assert.equal(verdictOf('hash', [...hash, { operation: 'read', before: [1, 2], count: 2 }]), 'violated');
    const gone: Step = { operation: 'remove', target: 1, count: 1 };
    assert.equal(verdictOf('set', [add(1), gone, { ...gone, count: 0 }]), 'linearizable');
    assert.equal(verdictOf('set', [add(1), gone, gone]), 'violated');
  });

  it('requires that each entry of a stream is delivered to a consumer group exactly once', () => {
    const entries: Step[] = [{ operation: 'add' }, { operation: 'add' }, { operation: 'add' }];
    const first: Step = { operation: 'take', given: [1, 2] };
    assert.equal(verdictOf('stream', [...entries, first, { operation: 'take', given: [3] }]), 'linearizable');
    assert.equal(verdictOf('stream', [...entries, first, { operation: 'take', given: [2, 3] }]), 'violated');
    assert.equal(verdictOf('stream', [...entries, first, { operation: 'take', given: [] }]), 'violated');
  });

  it('does not try all orders of concurrent or unanswered additions to a stream', () => {
    const lost = Array.from({ length: 8 }, (): Step => ({ operation: 'add', at: 1, isLost: true }));
    const atOnce = Array.from({ length: 20 }, (): Step => ({ operation: 'add', at: 2 }));
    const steps: Step[] = [{ operation: 'add' }, ...lost, ...atOnce];
    const ids = [1, ...atOnce.map((_, i) => steps.length - i)];
    const read = (before: readonly number[]): Step => ({ operation: 'read', before, count: before.length });
    assert.equal(verdictOf('stream', [...steps, read(ids)]), 'linearizable');
    assert.equal(verdictOf('stream', [...steps, read(ids.toSpliced(10, 0, 5))]), 'linearizable');
    assert.equal(verdictOf('stream', [...steps, read(ids.toSpliced(10, 1))]), 'violated');
  });

  it('decides a list whose requests piled up during a failover', () => {
    // Each pair of a push and a pop may come anywhere after the read, and each empty pop between any two pairs.
    const pairs = Array.from({ length: 12 }, (_, i): Step[] => [
      { ...add(1), at: 1 },
      { operation: 'take', given: [3 + 3 * i], at: 1 },
      { operation: 'take', at: 1 },
    ]);
    const first: Step[] = [add(1), { operation: 'take', given: [1], at: 1 }];
    const read: Step = { operation: 'read', before: [1, 40], count: 2, at: 1 };
    const pushed: Step[] = [
      { ...add(2), at: 1 },
      { operation: 'take', given: [40], at: 1 },
    ];
    assert.equal(verdictOf('list', [...first, ...pairs.flat(), read, ...pushed]), 'linearizable');
  });

  for (const [family, stepsOf] of [
    ['stream', streamSteps],
    ['list', listSteps],
  ] as const) {
    it(`gives the same verdicts on ${family}s without pruning`, () => {
      const { mayFitLater: _, ...rest } = COLLECTION;
      const unpruned = { ...rest, isRead: () => false };
      const prng = new Prng(1);
      const counts = { linearizable: 0, violated: 0, unknown: 0 };
      for (let round = 0; round < 400; round++) {
        const operations = transactionFunctionsOf(family, stepsOf(prng));
        const { verdict } = search(COLLECTION, operations);
        assert.equal(verdict, search(unpruned, operations).verdict, JSON.stringify(operations));
        counts[verdict]++;
      }
      assert.ok(counts.linearizable > 40 && counts.violated > 40, JSON.stringify(counts));
    });
  }
});
