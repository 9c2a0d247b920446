/** A flush is one step among the requests of a strict slot: nothing is built on what it killed. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Node } from '../../../src/node/node.ts';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { updatesWithEdit } from '../../support/edit-hash.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

const strict = { r: 2, w: 2, strict: true };

/** n1 leads a counter that stands at 5. */
async function counter(bug?: string, isCut = false) {
  const { nodeClass = Node } = await nodesWith(bug);
  const cluster = new PumpedCluster({ policy: strict, nodeClass });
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
  // Within the millisecond of the flush mark, random actors would decide whether a write of n1 is above it.
  cluster.seat('n1').clock.wallMs++;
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
  bug === undefined ? sound : `does not with the mutant ${bug}`;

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

  it('makes a late flush answer that it may be partial, also if OVERTAKEN is lost', async () => {
    const { cluster, key, flush } = await halfway();
    const count = cluster.update('n1', key, 'incr');
    cluster.advance(600, 10);
    assert.deepEqual([count.error, count.reply], [undefined, 6]);
    // A slow disk separates OVERTAKEN from the STORED that follows it.
    const { storage } = cluster.seat('n3');
    storage.automatic = false;
    cluster.releaseAll();
    cluster.hold('n3', 'n2');
    cluster.pump();
    cluster.dropWithGap('n3', 'n2');
    cluster.releaseAll();
    storage.automatic = true;
    storage.complete();
    cluster.advance(100, 10);
    assert.deepEqual([flush.isDone, flush.error?.outcome], [true, 'unknown']);
    cluster.finish();
  });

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

describe('a write after a flush', () => {
  it('is kept by a next leader whose clock is too slow to believe in that flush at first', async () => {
    const { cluster, key } = await counter();
    cluster.seat('n1').clock.wallMs += 400;
    cluster.seat('n2').clock.wallMs -= 400;
    cluster.advance(2000, 50);
    cluster.flush('n1');
    cluster.pump();
    cluster.update('n1', key, 'look');
    cluster.pump();
    // n1 decides it with n3, and dies before it has said so.
    cluster.hold('n1', 'n2');
    cluster.hold('n1', 'n3');
    const write = cluster.write('n1', key, '41');
    cluster.pump();
    cluster.deliver('n1', 'n3');
    cluster.pump();
    assert.deepEqual([write.isDone, write.error], [true, undefined]);
    cluster.kill('n1');
    cluster.releaseAll();
    cluster.advance(20, 5);
    const early = cluster.update('n2', key, 'look');
    cluster.advance(750, 10);
    assert.equal(early.error?.code, 'clock-offset');
    const count = cluster.update('n2', key, 'incr');
    cluster.advance(100, 5);
    assert.deepEqual([count.error, count.reply], [undefined, 42]);
    cluster.finish();
  });
});

describe('a read of a collection at the only node that knows of a flush yet', () => {
  for (const [where, flusher, nodes] of [
    ['an owner', 'n1', 3],
    ['no owner', 'n4', 4],
  ] as const) {
    it(`shows what the quorum answered, at ${where}`, () => {
      const cluster = new PumpedCluster({ policy: strict, updates: updatesWithEdit, nodes });
      const key = cluster.keyOf('n1', 'n2', 'n3');
      cluster.advance(3000, 100);
      cluster.update('n1', key, 'edit', [key, '+a', '+b']);
      cluster.advance(500, 10);
      const sizes: (number | undefined)[] = [];
      const read = (id: string) =>
        cluster.node(id).readCollection(key, {}, (_, found) => sizes.push(found?.size));
      const others = cluster.ids.filter((id) => id !== flusher);
      // The answers to the read come behind those with the clocks.
      for (const id of others) cluster.hold(id, flusher);
      const flush = cluster.flush(flusher);
      cluster.pump();
      read(flusher);
      cluster.pump();
      for (const id of others) cluster.hold(flusher, id);
      for (const id of others) cluster.release(id, flusher);
      cluster.pump();
      read('n2');
      cluster.advance(60);
      cluster.releaseAll();
      cluster.advance(20);
      read('n3');
      cluster.pump();
      assert.deepEqual([flush.error, sizes], [undefined, [2, 2, 0]]);
      cluster.finish();
    });
  }
});

describe('a flush by a linearizable policy of its own', () => {
  it('needs a majority, though writes of that policy name fewer', async () => {
    const { cluster } = await counter();
    cluster.isolate('n2');
    cluster.advance(5000, 100);
    const flush = cluster.flush('n2', { policy: { r: 3, w: 1, strict: true } });
    cluster.pump();
    assert.equal(flush.error?.outcome, 'fail');
    cluster.finish();
  });
});

describe('a member that is started anew while a flush asks for clocks', () => {
  it('does not count, since it may have lost its votes with its disk', () => {
    const cluster = new PumpedCluster({ policy: { r: 1, w: 3, strict: true } });
    cluster.advance(3000, 100);
    cluster.hold('n3', 'n2');
    const flush = cluster.flush('n2');
    cluster.pump();
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(50, 5);
    cluster.releaseAll();
    cluster.advance(100, 5);
    assert.equal(flush.error?.outcome, 'unknown');
    cluster.finish();
  });
});
