/** A request that waits for a slow disk delays no other request, and never reads a cold row synchronously. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { Prefetcher } from '../../../../src/ports/storage.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { elect } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

/** A disk on which one key is cold until the test loads it. */
class SlowDisk implements Prefetcher {
  readonly hasSlowReads = true;
  readonly waiting: (() => void)[] = [];
  mayBlock = false;
  #cold: string | undefined;

  constructor(cluster: PumpedCluster, id: string, key: string) {
    const { storage } = cluster.machine(id);
    const get = storage.get.bind(storage);
    this.#cold = rowKeyOf(key);
    storage.get = (rowKey) => {
      if (!this.mayBlock) assert.notEqual(rowKey, this.#cold, `${id} does not block on its disk`);
      return get(rowKey);
    };
    Object.assign(storage, { prefetcher: this });
  }

  isCold(key: string): boolean {
    return key === this.#cold;
  }

  prefetch(_key: string, _extent: unknown, done: () => void): void {
    this.waiting.push(done);
  }

  load(): void {
    this.#cold = undefined;
    for (const done of this.waiting.splice(0)) done();
  }
}

function clusterWithColdKey(ids: readonly string[], options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ limits: { hedgeShareMax: 0 }, ...options });
  const key = options.nodes === 1 ? 'cold' : cluster.keyOf('n1', 'n2');
  elect(cluster, 'n1', key);
  cluster.mustWrite('n1', key, '1');
  cluster.mustWrite('n1', 'warm', '2');
  cluster.advance(20);
  return { cluster, key, disks: ids.map((id) => new SlowDisk(cluster, id, key)) };
}

describe('a cold row on a slow disk', () => {
  for (const policy of [SLOPPY_QUORUMS, STRICT_QUORUMS]) {
    test(`makes a ${policy.strict ? 'strict' : 'sloppy'} quorum read wait at its coordinator, and then at the peer`, () => {
      const { cluster, key, disks } = clusterWithColdKey(['n1', 'n2'], { policy });
      // With another read in flight, it is batched first.
      const read = cluster.read('n1', key);
      for (const disk of disks) {
        assert.equal(cluster.mustRead('n1', 'warm'), '2');
        assert.deepEqual([read.isDone, disk.waiting.length], [false, 1]);
        cluster.read('n1', 'warm');
        disk.load();
        cluster.pump();
      }
      assert.equal(textOf(read.value), '1');
      assert.equal(cluster.node('n1').stats().prefetches, 1);
      cluster.finish();
    });
  }

  test("keeps a single node's later reads of the connection from seeing an earlier state", () => {
    const { cluster, disks } = clusterWithColdKey(['n1'], { nodes: 1, replicas: 1, updates: OPERATIONS });
    const [reader, writer] = [new PumpedClient(cluster, 'n1'), new PumpedClient(cluster, 'n1')];
    const answers = [reader.send('GET cold'), reader.send('GET warm')];
    cluster.pump();
    // Only the value stays cold, so the write waits at most for the read.
    Object.assign(disks[0]!, {
      mayBlock: true,
      isCold: (key: string, extent: string) => extent === 'value' && key === rowKeyOf('cold'),
    });
    answers.push(writer.send('MSET cold new warm new'));
    cluster.advance(20);
    assert.ok(answers[0]!.pending);
    disks[0]!.isCold = () => false;
    disks[0]!.load();
    cluster.advance(20);
    assert.deepEqual(answers.map(shown), ['$1|1|', '$1|2|', '+OK|']);
  });

  for (const id of ['n1', 'n2']) {
    test(`makes a logged read wait only at its origin ${id}`, () => {
      const { cluster, key, disks } = clusterWithColdKey([id, 'n3']);
      const read = cluster.read(id, key);
      assert.equal(cluster.mustRead(id, 'warm'), '2');
      assert.deepEqual([read.isDone, disks[0]!.waiting.length], [false, 1]);
      disks[0]!.load();
      cluster.pump();
      assert.equal(textOf(read.value), '1');
      cluster.finish();
    });
  }

  test('makes an update wait only at the leader', () => {
    const { cluster, key, disks } = clusterWithColdKey(['n1', 'n2', 'n3']);
    const update = cluster.update('n2', key, 'append', ['!']);
    cluster.mustWrite('n1', 'warm', '3');
    assert.deepEqual([update.isDone, disks[0]!.waiting.length], [false, 1]);
    disks[0]!.load();
    cluster.pump();
    assert.equal(update.reply, 2);
    cluster.finish();
  });

  test('does not take the fast path of a single node', () => {
    const { cluster, key, disks } = clusterWithColdKey(['n1'], { nodes: 1 });
    const node = cluster.node('n1');
    assert.equal(node.readNow(key, {}, false), undefined);
    assert.equal(textOf(node.readNow('warm', {}, false)), '2');
    const [read, update] = [cluster.read('n1', key), cluster.update('n1', key, 'append', ['!'])];
    cluster.pump();
    disks[0]!.load();
    cluster.pump();
    assert.deepEqual([textOf(read.value), update.reply], ['1', 2]);
    cluster.finish();
  });

  test('is still returned to a caller that cannot wait, such as `peek`', () => {
    const { cluster, key, disks } = clusterWithColdKey(['n1'], { nodes: 1 });
    disks[0]!.mayBlock = true;
    assert.equal(textOf(cluster.node('n1').readNow(key, {}, false, true)), '1');
    cluster.finish();
  });

  test('makes requests fail at their deadline, with nothing written', () => {
    const { cluster, key, disks } = clusterWithColdKey(['n1']);
    const options = { timeoutMs: 500 };
    const calls = [cluster.read('n1', key, options), cluster.update('n1', key, 'append', ['!'], options)];
    cluster.advance(510);
    assert.deepEqual(
      calls.map(({ error }) => [error?.code, error?.outcome]),
      [
        ['deadline-exceeded', 'none'],
        ['deadline-exceeded', 'fail'],
      ],
    );
    disks[0]!.load();
    assert.equal(cluster.mustRead('n1', key), '1');
    cluster.finish();
  });
});
