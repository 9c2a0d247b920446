/**
 * The long-term cost of siblings. The version vector has one entry per replica, current or replaced, however many
 * clients write. Clients whose contexts are one step behind create no more siblings than there are such clients. That
 * interleaving caused the sibling explosion of early Riak (Preguiça et al. 2012, section 2).
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { Hlc } from '../../../../src/causality/hlc.ts';
import type { CausalContext } from '../../../../src/causality/version-set.ts';
import { CONTEXT_NONE, versionsOf } from '../../../../src/causality/version-set.ts';
import { NodeCounters } from '../../../../src/node/api/counters.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { drawActor } from '../../../../src/node/cluster/identity/identity.ts';
import {
  type ComposerContext,
  SiblingComposer,
} from '../../../../src/node/execution/versions/sibling-composer.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { LOG_SILENT } from '../../../../src/ports/log.ts';
import { decodeContext, encodeContext } from '../../../../src/rows/causal-context.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { mergeRows } from '../../../../src/rows/merge.ts';
import { KIND_STRING, type Row } from '../../../../src/rows/row.ts';
import { versionsOfRow } from '../../../../src/rows/siblings.ts';
import { ALL_VISIBLE } from '../../../../src/rows/visibility.ts';
import { PumpedCluster, textBody } from '../../../support/pumped-cluster.ts';

const rowKey = rowKeyOf('cart');
const wall = 1_700_000_000_000;

/** A replica of one key: the real composer, with a variable as its disk. */
class OneRow {
  row: Row | undefined = undefined;
  readonly #random: { u32: () => number };
  readonly #composer: SiblingComposer;
  readonly #context: ComposerContext;
  readonly #hlc: Hlc = new Hlc();
  #actor: number;
  #counter = 0;

  constructor(id: string, prng: Prng) {
    this.#random = { u32: () => prng.u32() };
    this.#composer = new SiblingComposer(this.#random);
    this.#actor = drawActor(this.#random);
    const replica = { current: () => this.row, visibilityOf: () => ALL_VISIBLE, rowsReplaced: 0 };
    this.#context = {
      self: id,
      limits: NODE_LIMITS_DEFAULT,
      log: LOG_SILENT,
      replica,
      identity: { hlc: this.#hlc, hasCompleteHistory: true },
      counters: new NodeCounters(),
      now: () => 0,
      wall: () => wall,
    } as unknown as ComposerContext;
  }

  /** Simulates a lost disk: a new actor, and the row of the other replicas. */
  replace(row: Row | undefined): void {
    this.#actor = drawActor(this.#random);
    this.#counter = 0;
    this.row = row;
  }

  merge(row: Row): void {
    this.row = this.row === undefined ? row : mergeRows(rowKey, this.row, row);
  }

  write(id: string, seen: CausalContext, text: string): Row {
    for (const { time, logical } of [...seen.vector, ...versionsOfRow(this.row).vector])
      this.#hlc.observe(time, logical);
    const { time, logical } = this.#hlc.next(wall);
    const timestamp = { time, logical, actor: this.#actor, counter: this.#counter++ };
    const body = { kind: KIND_STRING, value: bytesOf(text), expireAt: 0 };
    this.row = this.#composer.compose(this.#context, rowKey, body, seen, timestamp, [id]);
    return this.row;
  }
}

describe('version vectors', () => {
  test('have at most one entry per current or replaced replica after 100,000 updates by 100 clients', (t) => {
    const prng = new Prng(4);
    const ids = ['a', 'b', 'c'];
    const replicas = ids.map((id) => new OneRow(id, prng));
    const contexts: CausalContext[] = Array.from({ length: 100 }, () => CONTEXT_NONE);
    const updates = 100_000;
    let replaced = 0;
    let siblingsMax = 0;
    let entriesMax = 0;
    for (let i = 0; i < updates; i++) {
      const at = prng.below(3);
      const replica = replicas[at]!;
      const client = prng.below(contexts.length);
      // Most clients read just before they write. The others use an old context.
      if (prng.chance(0.9)) contexts[client] = contextRead(replica.row);
      const row = replica.write(ids[at]!, contexts[client]!, `v${i}`);
      for (const other of replicas) if (other !== replica && prng.chance(0.7)) other.merge(row);
      if (i % 20_000 === 19_999) {
        const lost = replicas[prng.below(3)]!;
        const others = replicas.filter((one) => one !== lost);
        lost.replace(mergeRows(rowKey, others[0]!.row!, others[1]!.row!));
        replaced++;
      }
      if (i % 100 !== 0) continue;
      for (const { row: held } of replicas) {
        const set = versionsOfRow(held);
        siblingsMax = Math.max(siblingsMax, versionsOf(set).length);
        entriesMax = Math.max(entriesMax, set.vector.length);
      }
    }
    t.diagnostic(
      `${updates} updates, 100 clients, 3 replicas, ${replaced} replaced: at most ${entriesMax} entries, ${siblingsMax} siblings`,
    );
    assert.equal(replaced, 5);
    assert.ok(entriesMax <= 3 + replaced, `${entriesMax} entries`);
    assert.ok(entriesMax > 3, 'replaced replicas have entries too');
  });
});

function contextRead(row: Row | undefined): CausalContext {
  return row === undefined
    ? CONTEXT_NONE
    : decodeContext(rowKey, encodeContext(rowKey, versionsOfRow(row)), wall + 1_000_000);
}

describe('with contexts that are one step behind,', () => {
  const policy: Policy = { r: 2, w: 2, strict: false, conflicts: 'siblings' };

  for (const clients of [2, 5]) {
    test(`${clients} clients that all read and then all write create at most that many siblings`, () => {
      const cluster = new PumpedCluster({});
      const prng = new Prng(clients);
      const contexts: (Uint8Array | undefined)[] = Array.from({ length: clients }, () => undefined);
      let siblingsMax = 0;
      for (let round = 0; round < 60; round++) {
        // All clients read, and then all write, so every context but the first is stale.
        for (let client = 0; client < clients; client++) {
          const context = contexts[client];
          const at = `n${1 + prng.below(3)}`;
          const options = context === undefined ? { policy } : { policy, context };
          let answered = false;
          cluster.node(at).write('cart', textBody(`${client}.${round}`), options, (error) => {
            assert.equal(error, undefined);
            answered = true;
          });
          cluster.pump();
          assert.ok(answered);
        }
        for (let client = 0; client < clients; client++) {
          cluster.node(`n${1 + prng.below(3)}`).readVersions('cart', { policy }, (error, read) => {
            assert.equal(error, undefined);
            contexts[client] = read!.context;
            siblingsMax = Math.max(siblingsMax, read!.versions.length);
          });
          cluster.pump();
        }
      }
      assert.equal(siblingsMax, clients);
      cluster.finish();
    });
  }

  test('two alternating clients that read only after their own write create at most two siblings', () => {
    const cluster = new PumpedCluster({});
    const contexts: (Uint8Array | undefined)[] = [undefined, undefined];
    let siblingsMax = 0;
    for (let i = 0; i < 200; i++) {
      const client = i % 2;
      const context = contexts[client];
      cluster
        .node(`n${1 + (i % 3)}`)
        .write('cart', textBody(`${i}`), context === undefined ? { policy } : { policy, context }, (error) =>
          assert.equal(error, undefined),
        );
      cluster.pump();
      cluster.node(`n${1 + client}`).readVersions('cart', { policy }, (error, read) => {
        assert.equal(error, undefined);
        contexts[client] = read!.context;
        siblingsMax = Math.max(siblingsMax, read!.versions.length);
      });
      cluster.pump();
    }
    assert.equal(siblingsMax, 2);
    cluster.finish();
  });
});

test('a node that loses rows twice in one run reuses no dot, although its counters restart', () => {
  const composer = new SiblingComposer(new Prng(1));
  const identity = { actor: 1, hasCompleteHistory: false };
  const replica = { current: () => undefined, visibilityOf: () => ALL_VISIBLE, rowsReplaced: 0 };
  const own = { self: 'n1', limits: NODE_LIMITS_DEFAULT, counters: new NodeCounters(), identity, replica };
  const context = { ...own, now: () => 0, wall: () => wall } as unknown as ComposerContext;
  const writerOf = (counter: number): number => {
    const timestamp = { time: wall, logical: 0, actor: identity.actor, counter };
    const row = composer.compose(context, rowKey, textBody('v'), CONTEXT_NONE, timestamp, ['n1']);
    return versionsOfRow(row).vector[0]!.actor;
  };
  const first = writerOf(0);
  assert.equal(writerOf(1), first);
  identity.actor = 2;
  assert.notEqual(writerOf(0), first);
});
