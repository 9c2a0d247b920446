/**
 * String counters under random increments, assignments and merges, with skewed clocks. Each increment changes a decimal
 * digit of its own, so the final value shows how often each was counted.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../sim/mutants/load.ts';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { decimalSum, isDecimal } from '../../src/base/decimal.ts';
import { Prng } from '../../src/base/prng.ts';
import { Hlc } from '../../src/causality/hlc.ts';
import * as sound from '../../src/node/execution/transactions/string-counter.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import {
  BODY_TOMBSTONE,
  encodeRow,
  isTombstone,
  KIND_STRING,
  type Row,
  rowLogical,
  rowTime,
} from '../../src/rows/row.ts';
import { versionsOfRow } from '../../src/rows/siblings.ts';
import { ALL_VISIBLE } from '../../src/rows/visibility.ts';

const { DURE_TEST_RUNS: runs = '500' } = process.env;
const rowKey = rowKeyOf('n');

interface Operation {
  /** ±1 for an increment, 0 for a SET or DEL. */
  readonly sign: number;
  readonly digit: number;
  readonly seen: ReadonlySet<Operation>;
}

interface State {
  row: Row | undefined;
  seen: ReadonlySet<Operation>;
}

const bodyOf = (number: bigint) => ({ kind: KIND_STRING, value: bytesOf(`${number}`), expireAt: 0 });

function check(seed: number, { visibleString, stringCounterOf, counterChangeOf } = sound): void {
  const prng = new Prng(seed);
  const sites = Array.from({ length: prng.between(2, 3) }, (_, at) => ({
    ...({ row: undefined, seen: new Set() } as State),
    ...{ actor: at + 1, hlc: new Hlc(), skew: prng.below(12) },
  }));
  const visible = ({ row }: State) => visibleString(versionsOfRow(row), ALL_VISIBLE);
  const numberAt = (site: State) => BigInt(byteString(visible(site).value ?? bytesOf('0')));
  const merge = (site: (typeof sites)[0], { row, seen }: State) => {
    if (row === undefined) return;
    site.row = site.row === undefined ? row : mergeRows(rowKey, site.row, row);
    site.seen = site.seen.union(seen);
    site.hlc.observe(rowTime(row), rowLogical(row));
  };
  const operations: Operation[] = [];
  const messages: State[] = [];
  const resetShare = prng.pick([0, 0.05, 0.2]);
  for (let digit = 1; digit <= 40; digit++) {
    const site = prng.pick(sites);
    if (prng.chance(0.55)) {
      if (prng.chance(0.5)) messages.push({ ...site });
      else if (messages.length > 0) merge(site, prng.pick(messages.slice(-6)));
      continue;
    }
    const sign = prng.chance(resetShare) ? 0 : prng.pick([1, 1, -1]);
    const operation = { sign, digit, seen: site.seen };
    operations.push(operation);
    site.seen = new Set([...site.seen, operation]);
    const now = site.hlc.next(digit + site.skew);
    const event = { ...site.hlc.next(0), actor: site.actor, counter: digit };
    if (sign === 0) site.row = encodeRow(rowKey, prng.pick([bodyOf(0n), BODY_TOMBSTONE]), event);
    else {
      const body = bodyOf(numberAt(site) + BigInt(sign) * 10n ** BigInt(digit));
      const counter = stringCounterOf(visible(site), body, `site${site.actor}`, now, 0)!;
      const versions = versionsOfRow(site.row);
      site.row = counterChangeOf(body, counter).rowsOfChange(rowKey, versions, versions, event).get(rowKey);
    }
  }
  for (const site of [...sites, ...sites]) for (const other of sites) merge(site, other);
  const [first] = sites;
  for (const site of sites) assert.equal(numberAt(site), numberAt(first!));
  assert.equal(isTombstone(first!.row!), visible(first!).value === undefined);
  // With 5 added to each digit, none borrows from the next.
  const digits = [...`${numberAt(first!) + BigInt('5'.repeat(42))}`].reverse();
  const resets = operations.filter(({ sign }) => sign === 0);
  for (const one of operations.filter(({ sign }) => sign !== 0)) {
    const count = (Number(digits[one.digit]) - 5) / one.sign + 0;
    assert.ok(count === 0 || count === 1, `seed ${seed}: an increment counts twice`);
    if (resets.every((reset) => one.seen.has(reset)))
      assert.equal(count, 1, `seed ${seed}: an increment is lost`);
    if (resets.some(({ seen }) => seen.has(one))) assert.equal(count, 0, `seed ${seed}: a reset is undone`);
  }
}

describe('a counter that several sites change', () => {
  it('counts each increment after the last reset once, and none that a reset saw', () => {
    for (let seed = 1; seed <= Number(runs); seed++) check(seed);
  });

  for (const [mutant, message] of [
    ['counter-latest-wins', /is lost/],
    ['counter-shares-added', /counts twice/],
    ['counter-greater-total', /is lost/],
    ['counter-tied-to-base', /is lost/],
    ['counter-outlives-set', /is undone/],
    ['counter-compared-by-last-increment', /is undone/],
  ] as const) {
    it(`fails the check with the mutant ${mutant}`, async () => {
      const mutated = await loadMutant<typeof sound>(
        mutant,
        'src/node/execution/transactions/string-counter.ts',
      );
      assert.throws(() => {
        for (let seed = 1; seed <= 500; seed++) check(seed, mutated);
      }, message);
    });
  }
});

describe('decimal sums', () => {
  it('are exact', () => {
    assert.equal(decimalSum(['0.1', '0.2']), '0.3');
    assert.equal(decimalSum(['1e21', '+.5', '2.', '5e-324'], ['5E-324']), '1000000000000000000002.5');
    assert.equal(decimalSum(['-0.25'], ['-0.250']), '0');
    assert.equal(decimalSum(['-0']), '0');
    assert.equal(decimalSum(['0.05'], ['0.1']), '-0.05');
    assert.equal(decimalSum(Array(11).fill('999999999999999')), '10999999999999989');
  });

  it('accept only finite decimal numbers', () => {
    for (const text of ['', '.', '-', 'e5', '1e', '0x10', 'inf', 'Infinity', 'NaN', ' 1', '1\n', '1e99999'])
      assert.equal(isDecimal(text), false, text);
  });
});
