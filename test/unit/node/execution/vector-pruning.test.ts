/** Keys that outlive many disks: pruning keeps their version vectors short, and loses no value. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { KIND_HASH } from '../../../../src/rows/names.ts';
import { isTombstone } from '../../../../src/rows/row.ts';
import { versionsOfRow } from '../../../../src/rows/siblings.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { elect } from '../../../support/pumped-logs.ts';

/** Sets fields of a hash, and returns the names of all its fields. */
const set: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, ...names]) {
    const hash = view.collection(byteString(key!));
    hash.kindNew = KIND_HASH;
    for (const name of names) hash.set(byteString(name), new Uint8Array(20));
    return hash.names().join(' ');
  },
};

class DiskChurnCluster extends PumpedCluster {
  readonly key = this.keyOf('n1');

  constructor(options: PumpedOptions) {
    const limits = { horizonIntervalMs: 300, horizonMarginMs: 100, repairIntervalMs: 500, ...options.limits };
    super({ partitionCount: 16, updates: new Map([['set', set]]), ...options, limits });
    this.advance(1000, 20);
  }

  set(id: string, ...names: string[]): unknown {
    const call = this.call<never>('set');
    this.node(id).update(this.key, 'set', [this.key, ...names].map(bytesOf), {}, call.done);
    this.advance(200, 20);
    assert.equal(call.error, undefined);
    return call.reply;
  }

  /** Gives the key's leader an empty disk, and so a new actor. */
  replaceDisk(): void {
    this.kill('n1');
    this.machine('n1').storage.entries.clear();
    this.restart('n1');
    this.advance(4000, 20);
    elect(this, 'n1', this.key);
  }

  /** The longest vector among the key's rows on all nodes. */
  get longestVector(): number {
    const rows = this.ids.flatMap((id) => [...this.machine(id).storage.entries]);
    const own = rows.filter(([key, row]) => key.startsWith(rowKeyOf(this.key)) && !isTombstone(row));
    return Math.max(...own.map(([, row]) => versionsOfRow(row).vector.length));
  }
}

describe('version vectors of a key whose leader repeatedly loses its disk', () => {
  const parts = { headBytes: 10, partBytes: 2000, standbyBytes: 10_000 };
  for (const [kind, options] of [
    ['a hash', {}],
    ['a hash in parts', { limits: { parts } }],
    ['an available hash', { policy: 'PA/EC' }],
  ] as const) {
    it(`stay short in ${kind}, which keeps its oldest field`, () => {
      const cluster = new DiskChurnCluster(options);
      cluster.set('n1', 'oldest');
      let longest = 0;
      for (let disk = 0; disk < 16; disk++) {
        cluster.replaceDisk();
        assert.equal(cluster.set('n1', 'busy'), 'busy oldest');
        longest = Math.max(longest, cluster.longestVector);
      }
      assert.equal(longest, 8);
    });
  }

  it('stay short under the siblings policy, and an old context replaces no newer value', () => {
    const cluster = new DiskChurnCluster({ policy: { r: 2, w: 2, strict: false, conflicts: 'siblings' } });
    const read = () => {
      let found: { context: Uint8Array; values: string[] } | undefined;
      cluster.node('n2').readVersions(cluster.key, {}, (_, versions) => {
        found = {
          context: versions!.context,
          values: versions!.versions.map(({ value }) => byteString(value)),
        };
      });
      cluster.pump();
      return found!;
    };
    const contexts: Uint8Array[] = [];
    for (let disk = 0; disk < 16; disk++) {
      contexts.push(read().context);
      cluster.mustWrite('n1', cluster.key, `v${disk}`, { context: contexts[disk]! });
      cluster.replaceDisk();
    }
    cluster.mustWrite('n1', cluster.key, 'late', { context: contexts[7]! });
    assert.deepEqual(read().values, ['late', 'v15']);
    assert.ok(cluster.longestVector <= 8, `${cluster.longestVector} entries`);
  });

  it('do not cover a concurrent write on the other side of a network partition when they are pruned', async () => {
    const fieldsAfterPartition = (options: PumpedOptions) => {
      const cluster = new DiskChurnCluster({ policy: 'PA/EL', ...options });
      for (let disk = 0; disk < 8; disk++) {
        cluster.set('n1', 'busy');
        cluster.replaceDisk();
      }
      const pairs = [
        ['n1', 'n3'],
        ['n3', 'n1'],
        ['n2', 'n3'],
        ['n3', 'n2'],
      ] as const;
      for (const [from, to] of pairs) cluster.cut(from, to);
      cluster.set('n3', 'beyond');
      cluster.set('n1', 'busy');
      assert.equal(versionsOfRow(cluster.stored('n1', cluster.key)).vector.length, 2);
      for (const [from, to] of pairs) cluster.heal(from, to);
      cluster.advance(6000, 20);
      return cluster.set('n1');
    };
    assert.equal(fieldsAfterPartition({}), 'beyond busy');
    assert.equal(fieldsAfterPartition(await nodesWithMutant('vector-pruned-early')), 'busy');
  });
});
