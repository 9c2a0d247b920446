/** Transactions on keys of one slot, in a pumped cluster: they are atomic and ordered. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { KeyNotLoaded, type KeysView, type TransactionFunction } from '../../../../src/node/api/api.ts';
import { KIND_HASH } from '../../../../src/rows/names.ts';
import {
  PumpedCluster,
  type PumpedOptions,
  textBody,
  updatesForTests,
} from '../../../support/pumped-cluster.ts';
import { deliverAll, holdAll, replyOf } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';
import type { UpdateFunction } from '../../../support/update-functions.ts';

const ids = ['n1', 'n2', 'n3'] as const;

function numberAt(view: KeysView, key: string): number {
  return Number(byteString(view.get(key)?.value ?? bytesOf('0')));
}

/** Moves one unit from the first key to the second, so their sum stays constant. */
const move: TransactionFunction = {
  keysOf: (args) => args.slice(0, 2).map((arg) => byteString(arg)),
  run(view, args): string {
    const [from, to] = args.map((arg) => byteString(arg));
    view.put(from!, textBody(String(numberAt(view, from!) - 1)), false);
    view.put(to!, textBody(String(numberAt(view, to!) + 1)), false);
    if (args.length > 2) view.get('elsewhere');
    return `${numberAt(view, from!)} ${numberAt(view, to!)}`;
  },
};

/** Adds up undeclared keys. */
const total: TransactionFunction = {
  keysOf: () => [],
  run(view, [tag, count]): string {
    runs.total++;
    const keys = Array.from({ length: Number(byteString(count!)) }, (_, at) => `${byteString(tag!)}${at}`);
    return String(keys.reduce((sum, key) => sum + numberAt(view, key), 0));
  },
};
const runs = { total: 0 };

/** Reads the undeclared key that the value of its first key names. */
const follow: TransactionFunction = {
  keysOf: () => [],
  run(view, args): string {
    const next = view.get(byteString(args[0]!));
    const value = next === undefined ? undefined : view.get(byteString(next.value));
    return value === undefined ? 'nothing' : byteString(value.value);
  },
};

/** Continues after it finds a key that is not loaded, as scripts do to discover which other keys they need. */
const readPastMissing: TransactionFunction = {
  keysOf: () => [],
  run(view, args): string {
    let unknown: unknown;
    let found = 0;
    for (const key of [...args, ...args]) {
      try {
        if (view.collection(byteString(key)).kind !== 0) found++;
      } catch (error) {
        if (!(error instanceof KeyNotLoaded)) throw error;
        unknown = error;
      }
    }
    if (unknown !== undefined) throw unknown;
    return String(found);
  },
};

/** Writes a hash. */
const storeHash: TransactionFunction = {
  keysOf: (args) => args.map((arg) => byteString(arg)),
  run(view, [key]): string {
    const hash = view.collection(byteString(key!));
    hash.kindNew = KIND_HASH;
    hash.set('field', bytesOf('value'));
    return String(hash.size);
  },
};

const updates = new Map<string, UpdateFunction | TransactionFunction>([
  ...updatesForTests,
  ['move', move],
  ['follow', follow],
  ['total', total],
  ['insist', readPastMissing],
  ['store-hash', storeHash],
]);

function withCluster(
  run: (cluster: PumpedCluster, a: string, b: string) => void,
  options: PumpedOptions = {},
): void {
  const cluster = new PumpedCluster({ updates, durability: 'interval', ...options });
  const tag = cluster.keyOf('n1');
  run(cluster, `{${tag}}a`, `{${tag}}b`);
  cluster.finish();
}

describe('a transaction', () => {
  it('that continues past a key that is not loaded does not treat it as empty', () => {
    // With R=3, no read completes synchronously at any node.
    const cluster = new PumpedCluster({ updates, policy: { r: 3, w: 1, strict: false } });
    const tag = `{${cluster.keyOf('n1')}}`;
    const keys = [`${tag}a`, `${tag}b`];
    for (const key of keys) cluster.mustWrite('n1', key, '5');
    const call = cluster.update('n1', tag, 'insist', keys);
    cluster.pump();
    assert.equal(call.reply, '4');
    cluster.finish();
  });

  it('reads and writes several keys in one round trip, from any node', () =>
    withCluster((cluster, a, b) => {
      cluster.mustWrite('n1', a, '5');
      replyOf(cluster, cluster.update('n1', a, 'get'));
      holdAll(cluster);
      const call = cluster.update('n1', a, 'move', [a, b]);
      for (const id of ['n2', 'n3']) deliverAll(cluster, 'n1', id);
      for (const id of ['n2', 'n3']) deliverAll(cluster, id, 'n1');
      assert.equal(call.reply, '4 1');
      cluster.releaseAll();
      for (const id of ids) assert.equal(cluster.update(id, a, 'move', [a, b]).isDone, false);
      cluster.pump();
      assert.deepEqual([cluster.mustRead('n3', a), cluster.mustRead('n2', b)], ['1', '4']);
    }));

  it('shares a batch with updates of the same keys, in order of arrival', () =>
    withCluster((cluster, a, b) => {
      const calls = [
        cluster.update('n1', a, 'incr'),
        cluster.update('n1', a, 'move', [a, b]),
        cluster.update('n1', b, 'incr'),
        cluster.update('n1', a, 'get'),
      ];
      cluster.pump();
      assert.deepEqual(
        calls.map(({ reply }) => reply),
        [1, '0 1', 2, '0'],
      );
    }));

  it('reaches each replica in one frame, however large it is', () => {
    const limits = { pairBytesMax: 2 ** 21 };
    const fill: TransactionFunction = {
      keysOf: () => keys,
      run(view): null {
        for (const key of keys) view.put(key, textBody('x'.repeat(1_000_000)), true);
        return null;
      },
    };
    const cluster = new PumpedCluster({ updates: new Map([['fill', fill]]), limits });
    const tag = cluster.keyOf('n1');
    const keys: string[] = Array.from({ length: 8 }, (_, i) => `{${tag}}${i}`);
    elect(cluster, 'n1', tag);
    const frames: number[] = [];
    cluster.watch = (from, _to, frame) => {
      if (from === 'n1' && frame.length > 100_000) frames.push(frame.length);
    };
    const call = cluster.update('n1', keys[0]!, 'fill');
    cluster.advance(20);
    assert.equal(call.error, undefined);
    assert.equal(frames.length, 2, `one frame to each follower: ${frames}`);
    for (const id of ids) for (const key of keys) assert.notEqual(cluster.stored(id, key), undefined);
    cluster.finish();
  });

  it('writes nothing if it fails, and does not affect the others of its batch', () =>
    withCluster(
      (cluster, a, b) => {
        const failed = cluster.update('n1', a, 'move', [a, b, 'and more']);
        const sum = cluster.update('n1', a, 'incr');
        cluster.pump();
        assert.deepEqual([failed.error?.code, failed.error?.outcome], ['invalid', 'fail']);
        assert.match(failed.error!.message, /limited to one slot.*common \{tag\}/);
        assert.deepEqual([sum.reply, cluster.mustRead('n2', b)], [1, undefined]);
      },
      { crossSlot: 'split' },
    ));

  it('may read undeclared keys', () =>
    withCluster((cluster, a, b) => {
      cluster.mustWrite('n1', a, b);
      cluster.mustWrite('n1', b, 'found');
      const call = cluster.update('n2', a, 'follow', [a]);
      cluster.pump();
      assert.equal(call.reply, 'found');
    }));

  it('runs only once if its reads are local, however many undeclared keys it reads', () => {
    const cluster = new PumpedCluster({ updates, policy: 'PA/EL' });
    const tag = `{${cluster.keyOf('n1')}}`;
    cluster.mustWrite('n1', `${tag}7`, '7');
    runs.total = 0;
    const call = cluster.update('n1', tag, 'total', [tag, '5000']);
    cluster.pump();
    assert.equal(call.reply, '7');
    assert.equal(runs.total, 1);
    cluster.finish();
  });

  it('fails without a quorum, and the next one succeeds', () =>
    withCluster((cluster, a, b) => {
      cluster.isolate('n1');
      const lost = cluster.update('n1', a, 'move', [a, b]);
      cluster.advance(1500, 100);
      assert.notEqual(lost.error, undefined);
      cluster.healAll();
      cluster.advance(3000, 100);
      const call = cluster.update('n1', a, 'move', [a, b]);
      cluster.pump();
      assert.equal(call.error, undefined);
      const sum = Number(cluster.mustRead('n2', a)) + Number(cluster.mustRead('n3', b));
      assert.equal(sum, 0);
    }));
});
