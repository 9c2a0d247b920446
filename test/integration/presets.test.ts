/**
 * The behaviour of each policy on each side of a network partition and after it, measured on real processes. It must
 * match the rules of the design and the tables in docs/concepts/consistency.md.
 */

import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import { consistencyDocument, documentedTables } from '../../scripts/docs/consistency.ts';
import {
  type Measured,
  measure,
  type Outcome,
  POLICIES,
  SITUATIONS,
  type Situation,
} from '../../scripts/docs/policies/measure.ts';
import { presetTables } from '../../scripts/docs/policies/table.ts';
import { policyFromText } from '../../src/policy/policy-text.ts';
import { closeHttp } from '../nemesis/http.ts';

const n = 3;

/** Returns the outcome that the rules of the design predict. */
function expected(text: string, { nodes, sides, replicas }: Situation): Outcome {
  const { r, w, strict, conflicts } = policyFromText(text, n);
  // Linearizable: a read or write needs a majority, or R or W if that is more.
  const isLinearizable = strict && r + w > n;
  const [readNeeds, writeNeeds] = isLinearizable
    ? [Math.max(r, Math.floor(n / 2) + 1), Math.max(w, Math.floor(n / 2) + 1)]
    : [r, w];
  const outcomes = sides.map((side, i) => {
    // There are no fallback nodes if all nodes are replicas.
    const reached = strict || nodes === n ? replicas[i]! : side.length;
    const write = reached >= writeNeeds ? 'ok' : 'TRYAGAIN';
    return { write, read: reached < readNeeds ? 'TRYAGAIN' : write === 'ok' ? 'own' : 'old' };
  });
  const written = sides.map((_, i) => `side ${i + 1}`).filter((_, i) => outcomes[i]!.write === 'ok');
  const kept = conflicts === 'siblings' ? written : written.slice(-1);
  return { sides: outcomes, healed: kept.length === 0 ? 'old' : kept.join(' + ') };
}

/** Explicit outcomes, so that a mistake in the rule above cannot hide one in the system. */
const spelledOut: readonly [policy: string, situation: string, sides: string, healed: string][] = [
  ['PA/EL', '2|1', 'ok own, ok own', 'side 2'],
  ['PA/EC', '2|1', 'ok own, TRYAGAIN TRYAGAIN', 'side 1'],
  ['PC/EL', '2|1', 'ok own, TRYAGAIN old', 'side 1'],
  ['PC/EC', '2|1', 'ok own, TRYAGAIN TRYAGAIN', 'side 1'],
  ['PA/EL', '1|1|1', 'ok own, ok own, ok own', 'side 3'],
  ['PC/EC', '1|1|1', 'TRYAGAIN TRYAGAIN, TRYAGAIN TRYAGAIN, TRYAGAIN TRYAGAIN', 'old'],
  ['PA/EC', '2|2 of four nodes', 'ok own, ok own', 'side 2'],
  ['PC/EC', '2|2 of four nodes', 'ok own, TRYAGAIN TRYAGAIN', 'side 1'],
  ['PA/EC SIBLINGS', '2|2 of four nodes', 'ok own, ok own', 'side 1 + side 2'],
];

describe('policies during a network partition', async () => {
  after(closeHttp);
  const measured: Measured = await measure();

  for (const situation of SITUATIONS) {
    it(`behave as the design predicts: ${situation.name}`, () => {
      for (const policy of POLICIES) {
        assert.deepEqual(measured.get(policy)!.get(situation.name), expected(policy, situation), policy);
      }
    });
  }

  it('have the explicitly listed outcomes in the most important cases', () => {
    for (const [policy, situation, sides, healed] of spelledOut) {
      const outcome = measured.get(policy)!.get(situation)!;
      const text = outcome.sides.map(({ write, read }) => `${write} ${read}`).join(', ');
      assert.deepEqual([text, outcome.healed], [sides, healed], `${policy}, ${situation}`);
    }
  });

  it('match the tables of docs/concepts/consistency.md (npm run docs -- policies regenerates them)', () => {
    assert.equal(documentedTables(consistencyDocument()), presetTables(measured));
  });
});
