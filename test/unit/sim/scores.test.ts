/** The collection oracle on sorted sets, with short written histories: which scores a read may return. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Coverage } from '../../../sim/monitors/coverage.ts';
import type { Element } from '../../../sim/monitors/history.ts';
import { checkCollections } from '../../../sim/oracles/collections.ts';
import type { RunRecord } from '../../../sim/oracles/oracle.ts';
import { type CollectionOperation, collectionKey } from '../../../sim/plans/collection-plan.ts';

interface Step {
  readonly operation: CollectionOperation;
  readonly name?: string;
  /** Members and their scores, as in `a1 b2`. */
  readonly before?: string;
  readonly given?: string;
  readonly outcome?: 'unknown' | 'fail';
}

function elementsOf(text: string): Element[] {
  return [...text.matchAll(/([a-z])(\d+)/g)].map(([, name, id]) => ({ name: name!, id: Number(id) }));
}

/**
 * Checks sequential requests, followed by a final read. A write's score is its position, from 1. With `isSerial`, the
 * policy is strict, so each request sees all earlier ones.
 */
function findings(steps: readonly Step[], finalRead: string, isSerial = false): string {
  const all: Step[] = [...steps, { operation: 'read', before: finalRead }];
  const history = all.map(({ operation, name = '', before, given = '', outcome = 'ok' }, at) => {
    const found = before === undefined ? undefined : elementsOf(before);
    const result = { before: found, popped: elementsOf(given), count: found?.length };
    return {
      ...{ id: at + 1, kind: 'collection', key: collectionKey('sorted'), collection: { operation, name } },
      ...{ node: 0, invokedAt: 0, invokeOrder: 2 * at, returnOrder: 2 * at + 1 },
      ...{ phase: at === steps.length ? 'repair' : 'workload', outcome },
      result: outcome === 'ok' ? result : undefined,
    };
  });
  const plan = { strict: isSerial, n: 3, r: 2, w: 2, nodes: 3, faults: [{ kind: 'cut' }] };
  return checkCollections({ plan, history, coverage: new Coverage() } as unknown as RunRecord)
    .map(({ text }) => text)
    .join('\n');
}

const a: Step = { operation: 'add', name: 'a' };
const b: Step = { operation: 'add', name: 'b' };

describe('the score of a member', () => {
  it('must come from a write of that member that did not fail', () => {
    assert.equal(findings([a, { ...b, outcome: 'unknown' }], 'a1 b2'), '');
    assert.match(findings([a, { ...a, outcome: 'fail' }], 'a2'), /which had failed/);
    assert.match(findings([a], 'a7'), /which was never added/);
    assert.match(findings([a, b], 'b1 a2'), /returned for b the value of #1/);
    assert.match(findings([a, a], 'a1 a2'), /returned a twice/);
  });

  it('must not be one that a later write observed and replaced', () => {
    assert.equal(findings([a, { ...a, before: 'a1' }], 'a2'), '');
    assert.match(findings([a, { ...a, before: 'a1' }], 'a1'), /found #1, which #2 .* had removed/);
  });

  it('may be that of an earlier write, unless requests are serial', () => {
    assert.equal(findings([a, a], 'a1'), '');
    assert.match(findings([a, a], 'a1', true), /found #1, which #2 .* had removed/);
    assert.equal(findings([a, { ...a, outcome: 'unknown' }], 'a1', true), '');
    assert.equal(findings([{ ...a, outcome: 'unknown' }, a], 'a1', true), '');
  });

  it('is removed by a pop that returned a concurrent score of that member', () => {
    assert.equal(findings([a, a, { operation: 'take', before: 'a2', given: 'a2' }], ''), '');
    assert.notEqual(findings([a, b, { operation: 'take', before: 'b2', given: 'b2' }], ''), '');
  });

  it('determines its position in a listing, and whether it is popped', () => {
    assert.match(findings([a, b], 'b2 a1'), /not in score order/);
    assert.equal(findings([a, b, { operation: 'take', before: 'a1 b2', given: 'a1' }], 'b2'), '');
    assert.match(
      findings([a, b, { operation: 'take', before: 'a1 b2', given: 'b2' }], 'a1'),
      /as the lowest of/,
    );
  });
});
