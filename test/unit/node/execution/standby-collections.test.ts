/** A very large collection stays available while its leader dies and returns, although it takes long to load. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { KIND_HASH } from '../../../../src/rows/names.ts';
import { PumpedCluster, updatesForTests } from '../../../support/pumped-cluster.ts';
import { elect, electedKey } from '../../../support/pumped-logs.ts';
import type { UpdateFunction } from '../../../support/update-functions.ts';

const limits = { parts: { headBytes: 150, partBytes: 200, standbyBytes: 10_000 } };

/** Sets fields of a hash, and returns its size. */
const fill: TransactionFunction = {
  keysOf: ([key]) => [String.fromCharCode(...key!)],
  run(view, [key, ...fields]): number {
    const hash = view.collection(String.fromCharCode(...key!));
    hash.kindNew = KIND_HASH;
    for (const field of fields) hash.set(String.fromCharCode(...field), bytesOf('some value'));
    return hash.size;
  },
};

/** Makes the hash expire in half a second. */
const expire: TransactionFunction = {
  keysOf: ([key]) => [String.fromCharCode(...key!)],
  run(view, [key]): number {
    view.collection(String.fromCharCode(...key!)).expireAt = view.wall + 500;
    return 1;
  },
};

const updates = new Map<string, UpdateFunction | TransactionFunction>([
  ...updatesForTests,
  ['fill', fill],
  ['expire', expire],
]);

function start() {
  const cluster = new PumpedCluster({ updates, limits, policy: { r: 2, w: 2, strict: false } });
  const key = electedKey(cluster, 'n1', 'n2', 'n3');
  const change = (at: string, ...fields: string[]): unknown => {
    const call = cluster.update(at, key, 'fill', [key, ...fields]);
    cluster.pump();
    for (let i = 0; i < 10 && !call.isDone; i++) cluster.advance(20);
    assert.equal(call.error, undefined, call.error?.message);
    assert.ok(call.isDone);
    return call.reply;
  };
  const fields = Array.from({ length: 500 }, (_, i) => `field ${i}`);
  for (let at = 0; at < 500; at += 50) change('n1', ...fields.slice(at, at + 50));
  return { cluster, key, change };
}

/** Stalls a node's range reads, so that it can use only cached collections. Returns a function that resumes them. */
function holdReads(cluster: PumpedCluster, id: string): () => void {
  const { storage } = cluster.machine(id);
  const held: (() => void)[] = [];
  const range = storage.range.bind(storage);
  storage.range = (query, done) => void held.push(() => range(query, done));
  return () => {
    storage.range = range;
    for (const resume of held) resume();
  };
}

it('the next leader has the collection cached, with all changes, when the leader dies', () => {
  const { cluster, change } = start();
  cluster.advance(1500);
  assert.equal(change('n1', 'one more'), 501);
  cluster.advance(100);
  const release = holdReads(cluster, 'n2');
  cluster.kill('n1');
  cluster.advance(3000);
  assert.equal(change('n3', 'and one'), 502);
  assert.equal(change('n2'), 502);
  release();
  cluster.restart('n1');
  cluster.advance(3000);
  cluster.finish();
});

it('a former leader that returns does not take over until it has loaded the collection', () => {
  const { cluster, change } = start();
  cluster.kill('n1');
  cluster.advance(3000);
  assert.equal(change('n2', 'while it is away'), 501);
  const { storage } = cluster.machine('n1');
  cluster.restart('n1');
  assert.notEqual(cluster.machine('n1').storage, storage);
  const release = holdReads(cluster, 'n1');
  cluster.advance(3000);
  for (const id of ['n1', 'n2', 'n3']) assert.equal(change(id, `by ${id}`), 501 + Number(id[1]));
  release();
  cluster.advance(500);
  const releaseOther = holdReads(cluster, 'n2');
  for (const id of ['n1', 'n2', 'n3']) assert.equal(change(id), 504);
  releaseOther();
  cluster.finish();
});

it('a collection that expires while it is loaded reads as empty, and blocks no request', () => {
  const { cluster, key, change } = start();
  assert.equal(cluster.update('n1', key, 'expire', [key]).isDone, false);
  cluster.advance(20);
  cluster.kill('n1');
  cluster.restart('n1');
  cluster.advance(50);
  elect(cluster, 'n1', key);
  const release = holdReads(cluster, 'n1');
  const call = cluster.update('n1', key, 'fill', [key]);
  cluster.advance(600);
  assert.equal(call.isDone, false);
  release();
  cluster.advance(20);
  assert.deepEqual([call.error, call.reply], [undefined, 0]);
  assert.equal(change('n2', 'a new one'), 1);
  cluster.finish();
});

it("a deposed leader's cache stays correct when the next leader writes the field that it failed to commit", () => {
  const { cluster, key, change } = start();
  cluster.advance(1500);
  elect(cluster, 'n2', key);
  assert.equal(change('n2'), 500);
  for (const id of ['n1', 'n3']) cluster.hold('n2', id);
  const failed = cluster.update('n2', key, 'fill', [key, 'disputed'], { timeoutMs: 100 });
  cluster.advance(200);
  assert.equal(failed.error?.outcome, 'unknown');
  cluster.isolate('n2');
  elect(cluster, 'n1', key);
  cluster.releaseAll();
  cluster.healAll();
  cluster.advance(3000);
  assert.equal(change('n1'), 500);
  cluster.advance(7000);
  assert.equal(change('n1', 'disputed'), 501);
  cluster.advance(100);
  cluster.kill('n1');
  elect(cluster, 'n2', key);
  assert.equal(change('n2'), 501);
});
