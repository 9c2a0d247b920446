/** Writes that rewrite many parts of a collection, and are therefore sent, stored and applied in fragments. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LOG_PREFIX } from '../../../../src/node/logged/replica/log-store.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { PART_LIMITS } from '../../../../src/rows/parts.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedClient } from '../../../support/pumped-commands.ts';
import { deliverOne, replyOf } from '../../../support/pumped-faults.ts';
import { isReceiptRecord, replicaOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const fields = Array.from({ length: 600 }, (_, at) => `field-${1000 + at}`);
const kept = fields.filter((_, at) => at % 3 !== 0);
const removals = fields.filter((_, at) => at % 3 === 0).map((field) => `-${field}`);
const [before, after] = [fields, kept].map((names) => `${names.length} ${names.join(' ')}`);

/** Returns a cluster in which n1 leads a hash of about 30 KB. Removing a third of its fields rewrites every part. */
function begin(entryFragmentBytes: number) {
  const parts = { headBytes: 150, partBytes: 400, standbyBytes: 100, entryFragmentBytes };
  const cluster = new PumpedCluster({
    updates: updatesWithEdit,
    partitionCount: 4,
    limits: { parts },
  });
  const key = cluster.keyOf('n1', 'n2');
  const edit = (id: string, ...steps: string[]) => cluster.update(id, key, 'edit', [key, ...steps]);
  replyOf(cluster, edit('n1', ...fields.map((field) => `+${field}`)));
  replyOf(cluster, edit('n3'));
  cluster.advance(1000, 50);
  return { cluster, key, edit };
}

function storedUnder(cluster: PumpedCluster, id: string, prefix: string) {
  return new Map([...cluster.machine(id).storage.entries].filter(([key]) => key.startsWith(prefix)));
}

/** Returns true if a node's log has a fragment that is not applied everywhere. */
function hasFragment(cluster: PumpedCluster, id: string, key: string): boolean {
  return replicaOf(cluster, id, key).log.entries.inMemory.some(({ isContinued }) => isContinued);
}

function assertSettles(cluster: PumpedCluster, key: string): void {
  cluster.advance(15_000, 250);
  for (const id of cluster.ids) {
    const records = [...storedUnder(cluster, id, LOG_PREFIX).keys()].filter((each) => !isReceiptRecord(each));
    assert.equal(records.length, 2, 'only the header, the checkpoint and its receipts remain');
    assert.deepEqual(storedUnder(cluster, id, rowKeyOf(key)), storedUnder(cluster, 'n1', rowKeyOf(key)));
  }
}

/** Returns the bytes of the largest frame and write batch of a removal that rewrites 4 MB, and of the next change. */
function largestOf(entryFragmentBytes: number, options: PumpedOptions) {
  const parts = { ...PART_LIMITS, partBytes: 100_000, scatteredPartBytes: 100_000, entryFragmentBytes };
  const cluster = new PumpedCluster({
    ...options,
    updates: OPERATIONS,
    partitionCount: 4,
    limits: { parts },
  });
  const [key, client] = ['hash', new PumpedClient(cluster, 'n1')];
  client.askAndWait(['HSET', key, ...fields.flatMap((field) => [field, 'v'.repeat(10_000)])]);
  cluster.advance(1000, 50);
  const largest = { frame: 0, batch: 0 };
  for (const id of cluster.ids) {
    const { storage } = cluster.machine(id);
    const write = storage.write.bind(storage);
    storage.write = (batch, ...rest) => {
      largest.batch = Math.max(
        largest.batch,
        batch.reduce((sum, { value }) => sum + (value?.length ?? 0), 0),
      );
      write(batch, ...rest);
    };
  }
  cluster.watch = (_from, _to, frame) => {
    largest.frame = Math.max(largest.frame, frame.length);
  };
  assert.equal(client.askAndWait(['HDEL', key, ...removals.map((step) => step.slice(1))]), ':200|');
  assert.equal(client.askAndWait(`HDEL ${key} field-1001`, `HLEN ${key}`), ':399|');
  assertSettles(cluster, key);
  return largest;
}

describe('a large write', () => {
  for (const policy of ['PA/EC', 'PC/EC'] as const) {
    it(`is split over several frames and write batches under ${policy}`, () => {
      const [whole, fragments] = [largestOf(1e9, { policy }), largestOf(512 * 1024, { policy })];
      assert.ok(whole.frame > 3_000_000 && whole.batch > 3_000_000, JSON.stringify(whole));
      assert.ok(
        fragments.frame < whole.frame / 2 && fragments.batch < whole.batch / 2,
        JSON.stringify(fragments),
      );
    });
  }

  it('reaches a follower that missed a fragment', () => {
    const { cluster, key, edit } = begin(4000);
    const call = edit('n1', ...removals);
    while (!hasFragment(cluster, 'n2', key)) assert.ok(deliverOne(cluster));
    cluster.kill('n2');
    cluster.restart('n2');
    cluster.kill('n3');
    assert.equal(replyOf(cluster, call), after);
    cluster.restart('n3');
    assertSettles(cluster, key);
  });

  for (const victims of [['n1'], ['n2'], ['n1', 'n2', 'n3']]) {
    it(`takes effect once or not at all, at whichever step ${victims.join(', ')} may crash`, () => {
      const outcomes = new Set<unknown>();
      for (let frames = 0, isOver = false; !isOver; frames++) {
        const { cluster, key, edit } = begin(30_000);
        const call = edit('n3', ...removals);
        for (let left = frames; left > 0; left--) isOver = !deliverOne(cluster);
        const mustSucceed = call.isDone || !victims.includes('n3');
        for (const id of victims) cluster.kill(id);
        if (!mustSucceed) cluster.abandon(call);
        for (const id of victims) cluster.restart(id);
        if (mustSucceed) assert.equal(replyOf(cluster, call), after);
        cluster.advance(1500, 50);
        const found = replyOf(cluster, edit('n2'));
        assert.ok(found === after || (!mustSucceed && found === before), `after ${frames} frames`);
        outcomes.add(found);
        assertSettles(cluster, key);
      }
      assert.equal(outcomes.size, victims.includes('n3') ? 2 : 1);
    });
  }
});
