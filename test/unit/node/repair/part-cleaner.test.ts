/** The part cleaner must not empty the parts of a live collection because of one replica's view or one clock. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { isHeadKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { isTombstone } from '../../../../src/rows/row.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';

const fieldCount = 40;
const parts = { headBytes: 150, partBytes: 200, standbyBytes: 1000 };
const quickHorizons = { horizonIntervalMs: 2000, horizonMarginMs: 5000 };

/** Sets the TTL of a collection, in milliseconds. */
const expire: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, ms]) {
    view.collection(byteString(key!)).expireAt = view.wall + Number(byteString(ms!));
    return null;
  },
};

const clear: TransactionFunction = {
  keysOf: expire.keysOf,
  run(view, [key]) {
    view.collection(byteString(key!)).clear();
    return null;
  },
};

/** A hash in many parts, of which n1 is the first replica. */
class Hash {
  readonly cluster: PumpedCluster;
  readonly key: string;

  constructor({ limits, ...options }: PumpedOptions) {
    const updates = new Map([...updatesWithEdit, ['expire', expire], ['clear', clear]]);
    this.cluster = new PumpedCluster({
      ...options,
      updates,
      partitionCount: 4,
      limits: { parts, ...limits },
    });
    this.key = this.cluster.keyOf('n1');
    for (let i = 0; i < fieldCount; i++) this.run('edit', `+field-${i}`);
    this.cluster.advance(100);
  }

  run(transaction: string, ...args: string[]): unknown {
    const call = this.cluster.update('n2', this.key, transaction, [this.key, ...args]);
    for (let i = 0; i < 100 && !call.isDone; i++) this.cluster.advance(10, 10);
    assert.equal(call.error, undefined);
    return call.reply;
  }

  /** Number of fields once all replicas are connected and have exchanged their rows. */
  sizeAfterHealing(): number {
    this.cluster.healAll();
    this.cluster.advance(10_000, 100);
    const size = Number.parseInt(this.run('edit') as string, 10);
    this.cluster.finish();
    return size;
  }

  /** Parts with values, over all replicas. */
  get partsLeft(): number {
    const rows = [...this.cluster.machines.values()].flatMap(({ storage }) => [...storage.entries]);
    return rows.filter(
      ([at, row]) => at.startsWith(rowKeyOf(this.key)) && !isHeadKey(at) && !isTombstone(row),
    ).length;
  }

  dropHeadAt(id: string): void {
    this.cluster.machine(id).storage.entries.delete(rowKeyOf(this.key));
  }

  advanceElevenMinutes(): void {
    for (const { clock } of this.cluster.machines.values()) clock.wallMs += 660_000;
  }
}

for (const mutant of [undefined, 'parts-cleaned-by-timer']) {
  describe(
    mutant === undefined ? 'the part cleaner keeps a collection' : `${mutant} loses a collection`,
    () => {
      const check = (size: number): void =>
        assert.equal(size === fieldCount, mutant === undefined, `${size} fields`);

      it('whose parts reached a replica without their head', async () => {
        const hash = new Hash(await nodesWithMutant(mutant));
        hash.cluster.isolate('n1');
        hash.dropHeadAt('n1');
        hash.advanceElevenMinutes();
        hash.cluster.advance(35_000, 100);
        check(hash.sizeAfterHealing());
      });

      it('whose expiry was extended across a network partition', async () => {
        const hash = new Hash(await nodesWithMutant(mutant));
        hash.run('expire', '60000');
        hash.cluster.isolate('n1');
        hash.cluster.advance(2000, 100);
        hash.run('expire', '3600000');
        hash.advanceElevenMinutes();
        hash.cluster.advance(35_000, 100);
        check(hash.sizeAfterHealing());
      });
    },
  );
}

describe('the part cleaner', () => {
  it('keeps a collection that has expired only by a clock that is a day ahead', () => {
    const hash = new Hash({ limits: quickHorizons });
    hash.run('expire', '3600000');
    hash.cluster.advance(15_000, 100);
    hash.cluster.machine('n1').clock.wallMs += 86_400_000;
    hash.cluster.advance(35_000, 100);
    hash.cluster.machine('n1').clock.wallMs -= 86_400_000;
    assert.equal(hash.sizeAfterHealing(), fieldCount);
  });

  it('keeps parts whose head is missing locally while the other replicas are unreachable, even behind the horizon', () => {
    const hash = new Hash({ limits: quickHorizons });
    hash.cluster.advance(15_000, 100);
    hash.cluster.isolate('n1');
    hash.cluster.advance(2000, 100);
    hash.dropHeadAt('n1');
    const before = hash.partsLeft;
    hash.cluster.advance(35_000, 100);
    assert.equal(hash.partsLeft, before);
  });

  it('empties the parts of a collection that expired', () => {
    const hash = new Hash({ limits: quickHorizons });
    hash.run('expire', '1000');
    assert.ok(hash.partsLeft > 15);
    hash.cluster.advance(65_000, 100);
    assert.equal(hash.partsLeft, 0);
    hash.cluster.finish();
  });

  it('empties parts of which no replica has the head', () => {
    const hash = new Hash({ limits: quickHorizons });
    for (const id of hash.cluster.ids) hash.dropHeadAt(id);
    hash.cluster.advance(65_000, 100);
    assert.equal(hash.partsLeft, 0);
    hash.cluster.finish();
  });
});

it('the part cleaner leaves room for clients while the disk is slow', () => {
  const hash = new Hash({ limits: { requestsMax: 4 } });
  const { cluster } = hash;
  cluster.advance(1000, 50);
  const { storage } = cluster.machine('n1');
  hash.run('clear');
  storage.automatic = false;
  cluster.advance(200, 10);
  assert.equal(cluster.mustRead('n1', 'other'), undefined);
  storage.automatic = true;
  storage.complete();
  cluster.advance(5000, 10);
  assert.equal(hash.partsLeft, 0);
});
