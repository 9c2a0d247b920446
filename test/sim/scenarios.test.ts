/** Runs the scenarios of `test/scenarios`, on the original code and on the mutants that they detect. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { loadMutant } from '../../sim/mutants/load.ts';
import { runScenario, ScenarioError, variantsOf } from '../../sim/scenarios/scenario.ts';

const folder = new URL('../scenarios/', import.meta.url);

describe('scenarios', () => {
  const names = readdirSync(folder).filter((name) => name.endsWith('.txt'));
  assert.ok(names.length >= 8);
  for (const name of names) {
    const text = readFileSync(new URL(name, folder), 'utf8');
    for (const variant of variantsOf(text))
      it(`${name.replace('.txt', '')} (${variant.path}, ${variant.quorum})`, () =>
        runScenario(text, variant));
  }

  it('fail if an expected result does not occur', () => {
    const setup = 'nodes 3\nwrite k v1 at a -> ok\nadvance 100ms\n';
    for (const wrong of [
      'read k at b -> v2',
      'expect a holds k v9',
      'write k v2 at a -> fail',
      'expect a writes 5',
      'crash c\nwrite k v2 at a -> ok\nadvance 100ms\nexpect replicas equal',
      'rot b k 99\nexpect b holds k v1',
      'within 1s c holds k v2',
      'expect hints 1',
      'expect a lacks k',
      'expect a hints 1',
      'expect a misses b',
      'expect epoch 2',
      'expect phase copy',
      'expect members a+b',
      'expect a disowns k',
      'expect c gone',
      'join c at a -> fail',
      'lose c\nexpect steady',
    ]) {
      const isMismatch = (error: unknown) =>
        error instanceof ScenarioError && !/there is no|needs "at|is not a number/.test(error.message);
      assert.throws(() => runScenario(setup + wrong), isMismatch, wrong);
    }
  });

  it('report the line number of a syntax error', () => {
    for (const wrong of [
      'frobnicate a',
      'cut a z',
      'advance 5',
      'write k v -> ok',
      'disk a wet',
      'await x -> ok',
      'drop a > b much',
      'restore a',
      'rot a k',
      'busy a 5',
      'join z at a -> ok',
      'lose z',
      'expect z owns k',
    ]) {
      assert.throws(() => runScenario(`nodes 2\n\n${wrong}`), /line 3/, wrong);
    }
  });

  for (const [name, mutant] of [
    ['read-repair', 'repair-skipped'],
    ['flush-is-final', 'flush-mark-ignored'],
    ['clock-skew', 'write-without-timestamp-query'],
    ['late-row-fenced', 'late-row-accepted'],
    ['hint-watermark-survives-restart', 'hint-watermark-not-stored'],
    ['damaged-hint', 'unreadable-hint-dropped'],
    ['siblings-after-restored-copy', 'sibling-counters-untracked'],
    ['siblings-with-unverified-actor', 'sibling-actor-unverified'],
    ['siblings-on-old-disk', 'old-sibling-resurrected'],
    ['one-epoch-behind', 'read-old-owners'],
    ['orphaned-row-comes-late', 'orphan-dropped-early'],
    ['hints-for-departed-member', 'hint-not-forwarded'],
    ['majority-lost', 'epoch-majority-of-next'],
    ['founding-needs-every-member', 'founded-by-majority'],
    ['policy-change-while-site-is-away', 'switch-passes-over-member'],
    ['last-epoch-stored-late', 'leaving-node-exits-early'],
    ['empty-disk', 'vote-after-data-loss'],
    ['empty-disk', 'read-before-rebuild'],
    ['in-doubt-without-majority', 'fallback-in-doubt'],
    ['receipt-outlasts-leader', 'receipts-not-inherited'],
    ['receipt-outlasts-leader', 'receipt-only-for-write'],
    ['receipt-outlasts-connection', 'retry-executed-again'],
    ['uncommitted-entry-replaced', 'reply-before-commit'],
    ['uncommitted-entry-replaced', 'uncommitted-entry-applied'],
    ['uncommitted-entry-replaced', 'position-not-confirmed'],
    ['read-from-deposed-leader', 'result-not-confirmed'],
    ['deposed-leader-of-five', 'one-follower-confirms'],
    ['read-of-uncommitted-entry', 'uncommitted-row-read'],
    ['follower-behind-commit', 'position-not-awaited'],
    ['barrier-behind-commit', 'barrier-not-awaited'],
    ['incomplete-replica', 'checkpoint-leaves-complete'],
    ['incomplete-replica', 'incompleteness-not-stored'],
    ['incomplete-replica', 'incomplete-replica-reads'],
    ['incomplete-replica', 'complete-without-comparison'],
    ['incomplete-leader', 'incomplete-leader-executes'],
    ['damaged-row-at-leader', 'pipeline-reordered'],
    ['successor-with-slow-clock', 'log-time-ignored'],
    ['update-waits-for-majority', 'fallback-at-once'],
    ['strict-read-without-leader', 'strict-falls-back'],
    ['updates-count', 'overlay-ignored'],
    ['deadline-extended-between-sites', 'deadline-not-extended-between-sites'],
    ['overflow-ends-extension', 'deadline-extended-after-overflow'],
    ['loan-with-slow-delivery', 'lent-key-read-at-replicas'],
    ['loan-with-slow-delivery', 'loan-forgotten-by-new-leader'],
    ['loan-returned', 'loan-used-after-return'],
    ['loan-recalled', 'loan-returned-before-delivery'],
    ['loan-recalled', 'loan-never-recalled'],
    ['loan-kept', 'borrowed-row-cached-stale'],
    ['loan-behind-update', 'loan-granted-before-applied'],
    ['read-across-groups', 'groups-read-once'],
    ['pipelined-reads-across-groups', 'barrier-reads-overtake'],
    ['handover-under-load', 'moving-rows-not-copied'],
    ['handover-under-load', 'served-before-acquired'],
    ['handover-under-load', 'released-before-delivery'],
    ['flush-during-updates', 'flush-bypasses-log'],
    ['undelivered-row-read', 'undelivered-rows-unread'],
    ['unreliable-frames', 'frame-sequence-unchecked'],
    ['read-across-groups', 'slots-read-one-by-one'],
    ['collection-recreated-after-expiry', 'collection-outlives-expiry'],
    ['stream-written-on-both-sides', 'group-skips-concurrent-entries'],
    ['strict-write-without-fallback', 'strict-counts-hint'],
    ['delete-while-site-is-away', 'horizon-per-site'],
    ['damaged-row-between-sites', 'read-quorum-of-one-site'],
    ['transaction-never-committed', 'delivery-before-commit'],
    ['rebuild-from-damaged-row', 'horizon-adopted-despite-damage'],
  ] as const) {
    it(`${name} fails with the mutant ${mutant}`, async () => {
      const mutated = await loadMutant<typeof import('../../sim/scenarios/scenario.ts')>(
        mutant,
        'sim/scenarios/scenario.ts',
      );
      const text = readFileSync(new URL(`${name}.txt`, folder), 'utf8');
      assert.throws(() => {
        for (const variant of variantsOf(text)) mutated.runScenario(text, variant);
      }, mutated.ScenarioError);
    });
  }
});
