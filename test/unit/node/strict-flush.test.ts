/** A flush is one step among the requests of a strict slot: nothing is built on what it killed. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Node } from '../../../src/node/node.ts';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

/** n1 leads a counter that stands at 5. */
async function counter(bug?: string, isCut = false) {
  const { nodeClass = Node } = await nodesWith(bug);
  const cluster = new PumpedCluster({ policy: { r: 2, w: 2, strict: true }, nodeClass });
  const key = cluster.keyOf('n1', 'n2', 'n3');
  if (isCut) {
    cluster.cut('n1', 'n2');
    cluster.cut('n2', 'n1');
  }
  cluster.advance(3000, 100);
  for (let i = 0; i < 5; i++) {
    cluster.update('n1', key, 'incr');
    cluster.advance(20, 5);
  }
  return { cluster, key };
}

/** n2 flushes with n3, and cannot tell n1. */
async function unheard(bug?: string) {
  const { cluster, key } = await counter(bug, true);
  const flush = cluster.flush('n2');
  cluster.advance(5, 5);
  assert.deepEqual([flush.isDone, flush.error], [true, undefined]);
  return { cluster, key };
}

/** n3 has told the flush of n2 its clock; the stamp is on its way to it, and n1 has heard of neither. */
async function halfway(bug?: string) {
  const { cluster, key } = await counter(bug);
  cluster.hold('n2', 'n1');
  cluster.hold('n2', 'n3');
  const flush = cluster.flush('n2');
  cluster.pump();
  cluster.deliver('n2', 'n3');
  cluster.advance(5, 5);
  return { cluster, key, flush };
}

const titleOf = (bug: string | undefined, sound: string) =>
  bug === undefined ? sound : `does not with the planted bug ${bug}`;

describe('a leader that did not hear of a flush', () => {
  for (const bug of [undefined, 'record-before-flush']) {
    it(titleOf(bug, 'counts from nothing'), async () => {
      const { cluster, key } = await unheard(bug);
      const count = cluster.update('n1', key, 'incr');
      cluster.pump();
      assert.deepEqual([count.error, count.reply], [undefined, bug === undefined ? 1 : 6]);
      cluster.finish();
    });
  }

  for (const bug of [undefined, 'confirm-before-flush']) {
    it(titleOf(bug, 'shows nothing to who only looks'), async () => {
      const { cluster, key } = await unheard(bug);
      const look = cluster.update('n1', key, 'look');
      cluster.pump();
      assert.deepEqual([look.isDone, look.error, look.reply === null], [true, undefined, bug === undefined]);
      cluster.finish();
    });
  }

  for (const bug of [undefined, 'found-outlives-flush']) {
    it(titleOf(bug, 'leaves nothing for the next one to decide'), async () => {
      const { cluster, key } = await unheard(bug);
      cluster.hold('n1', 'n3');
      const count = cluster.update('n1', key, 'incr');
      cluster.pump();
      cluster.abandon(count);
      cluster.kill('n1');
      cluster.releaseAll();
      cluster.restart('n1');
      cluster.advance(3000, 100);
      const next = cluster.update('n1', key, 'incr');
      cluster.advance(100, 10);
      assert.deepEqual([next.error, next.reply], [undefined, bug === undefined ? 1 : 7]);
      cluster.finish();
    });
  }
});

describe('a write that comes between the two rounds of a flush', () => {
  for (const bug of [undefined, 'vote-during-flush']) {
    it(titleOf(bug, 'waits, and is carried out after it'), async () => {
      const { cluster, key, flush } = await halfway(bug);
      const count = cluster.update('n1', key, 'incr');
      cluster.advance(10, 5);
      assert.equal(count.isDone, bug !== undefined);
      cluster.releaseAll();
      cluster.advance(100, 10);
      assert.deepEqual([flush.isDone, flush.error, count.error], [true, undefined, undefined]);
      assert.equal(cluster.mustRead('n3', key), bug === undefined ? '1' : '6');
      cluster.finish();
    });
  }

  for (const bug of [undefined, 'overtaken-flush-counted']) {
    it(
      titleOf(bug, 'goes on without a flush that is late, and makes it answer that it may be partial'),
      async () => {
        const { cluster, key, flush } = await halfway(bug);
        const count = cluster.update('n1', key, 'incr');
        cluster.advance(600, 10);
        assert.deepEqual([count.error, count.reply], [undefined, 6]);
        cluster.releaseAll();
        cluster.advance(100, 10);
        assert.deepEqual(
          [flush.isDone, flush.error?.outcome],
          [true, bug === undefined ? 'unknown' : undefined],
        );
        cluster.finish();
      },
    );
  }

  it('does not wait for a node that died with its flush', async () => {
    const { cluster, key, flush } = await halfway();
    const count = cluster.update('n1', key, 'incr');
    cluster.pump();
    cluster.abandon(flush);
    cluster.kill('n2');
    cluster.advance(100, 10);
    assert.deepEqual([count.error, count.reply], [undefined, 6]);
    cluster.finish();
  });
});
