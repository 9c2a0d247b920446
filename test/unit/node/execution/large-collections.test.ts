/**
 * Collections that span many rows, in a pumped cluster: any node that executes a command sees all acknowledged changes.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import type { ExecutionLane } from '../../../../src/node/execution/dependencies.ts';
import { KeyState } from '../../../../src/node/execution/transactions/transaction-view.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { Collection } from '../../../../src/rows/collection.ts';
import { isHeadKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { KIND_HASH, KIND_LIST } from '../../../../src/rows/names.ts';
import { isTombstone, type Row } from '../../../../src/rows/row.ts';
import { versionsOfRow } from '../../../../src/rows/siblings.ts';
import { Visibility } from '../../../../src/rows/visibility.ts';
import { updatesWithEdit as updates } from '../../../support/edit-hash.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { elect } from '../../../support/pumped-logs.ts';

const limits = { parts: { headBytes: 150, partBytes: 200, standbyBytes: 1000 } };

const ids = ['n1', 'n2', 'n3'] as const;

const policies: Readonly<Record<string, Policy>> = {
  available: { r: 2, w: 2, strict: false },
  linearizable: { r: 2, w: 2, strict: true },
};

function names(count: number, from = 0): string[] {
  return Array.from({ length: count }, (_, i) => `f${String(from + i).padStart(4, '0')}`);
}

for (const [name, policy] of Object.entries(policies)) {
  describe(`a large collection under a policy that is ${name}`, () => {
    function withKey(
      run: (cluster: PumpedCluster, key: string, change: (at: string, ...steps: string[]) => string) => void,
    ) {
      const cluster = new PumpedCluster({ updates, policy, limits });
      const key = cluster.keyOf('n1');
      run(cluster, key, (at, ...steps) => {
        const call = cluster.update(at, key, 'edit', [key, ...steps]);
        cluster.pump();
        for (let i = 0; i < 40 && !call.isDone; i++) cluster.advance(100);
        assert.equal(call.error, undefined);
        return call.reply as string;
      });
      cluster.finish();
    }

    it('is stored in many rows, and can be changed from any node', () =>
      withKey((cluster, key, change) => {
        const all = names(60);
        for (const one of all) change(ids[one.charCodeAt(4) % 3]!, `+${one}`);
        assert.equal(change('n2'), `60 ${all.join(' ')}`);
        assert.ok(cluster.stored('n1', key)!.length < 600, 'the head is small');
        change('n3', ...all.slice(0, 30).map((one) => `-${one}`));
        assert.equal(change('n1'), `30 ${all.slice(30).join(' ')}`);
        assert.equal(change('n1', '*', '+x'), '1 x');
        assert.equal(change('n1', ...all.map((one) => `+${one}`)), `61 ${all.join(' ')} x`);
      }));

    /** Counts the live part rows on each node. */
    const partsOf = (cluster: PumpedCluster, key: string): number[] =>
      ids.map((id) => {
        const rows = [...cluster.machine(id).storage.entries];
        return rows.filter(([at, row]) => at.startsWith(rowKeyOf(key)) && !isHeadKey(at) && !isTombstone(row))
          .length;
      });

    it('leaves no parts when it is deleted', () =>
      withKey((cluster, key, change) => {
        change('n1', ...names(60).map((one) => `+${one}`));
        cluster.advance(20);
        assert.ok(partsOf(cluster, key).every((count) => count > 5));
        assert.equal(change('n2', '*', '+x'), '1 x');
        cluster.advance(1000);
        assert.deepEqual(partsOf(cluster, key), [0, 0, 0]);
        assert.equal(change('n3'), '1 x');
      }));

    it('leaves no parts when it is overwritten', () =>
      withKey((cluster, key, change) => {
        change('n1', ...names(60).map((one) => `+${one}`));
        cluster.mustWrite('n1', key, 'plain');
        assert.ok(partsOf(cluster, key).every((count) => count > 5));
        cluster.advance(1_500_000, 1000);
        assert.deepEqual(partsOf(cluster, key), [0, 0, 0]);
        assert.equal(cluster.mustRead('n3', key), 'plain');
      }));

    it('can be read after it was cleared and filled again', () =>
      withKey((_cluster, _key, change) => {
        const all = names(20);
        change('n1', ...all.map((one) => `+${one}`));
        change('n1', '*', ...all.map((one) => `+${one}`));
        assert.equal(change('n1'), `20 ${all.join(' ')}`);
      }));

    it('expires a field whose TTL was set while the collection was small', () =>
      withKey((cluster, _key, change) => {
        const all = names(20);
        change('n1', '~brief');
        assert.match(change('n1', ...all.map((one) => `+${one}`)), /^21 brief /);
        cluster.advance(200);
        assert.equal(change('n1'), `20 ${all.join(' ')}`);
      }));

    it('expires entirely, including a field that was added with a timestamp after the expiry time', () =>
      withKey((cluster, key, change) => {
        cluster.machine('n2').clock.wallMs += 300;
        change('n1', ...names(20).map((one) => `+${one}`), '!');
        cluster.mustWrite('n2', `{${key}}other`, 'from the future');
        assert.match(change('n1', '+x'), /^21 /);
        cluster.advance(200);
        assert.equal(change('n1'), '0');
      }));

    it('expires entirely, even if a fast clock gave its fields timestamps after the expiry time', () =>
      withKey((cluster, _key, change) => {
        cluster.machine('n2').clock.wallMs += 300;
        cluster.mustWrite('n2', cluster.keyOf('n2'), 'from the future');
        change('n1', ...names(20).map((one) => `+${one}`));
        change('n1', '+x', '!');
        cluster.advance(400);
        assert.equal(change('n1'), '0');
        assert.equal(change('n1', '+y'), '1 y');
      }));

    it('keeps a field that had expired only by a clock that was ahead for a moment', () =>
      withKey((cluster, key, change) => {
        const all = names(20);
        change('n1', ...all.map((one) => `+${one}`));
        change('n1', '~brief');
        const { clock } = cluster.machine('n1');
        clock.wallMs += 86_400_000;
        cluster.update('n1', key, 'edit', [key]);
        cluster.pump();
        clock.wallMs -= 86_400_000;
        assert.match(change('n1', '+x'), /^22 brief /);
      }));

    it('fails while storage cannot list its parts, and is complete afterwards', (t) =>
      withKey((cluster, key, change) => {
        const all = names(20);
        change('n1', ...all.map((one) => `+${one}`));
        cluster.advance(500);
        cluster.kill('n1');
        cluster.restart('n1');
        cluster.advance(500);
        const { storage } = cluster.machine('n1');
        const failing: typeof storage.range = (_, done) =>
          done(new CodedError('corrupt', 'fail', 'damaged'), []);
        const range = t.mock.method(storage, 'range', failing);
        elect(cluster, 'n1', key);
        const call = cluster.update('n1', key, 'edit', [key]);
        cluster.pump();
        assert.equal(call.error?.code, 'corrupt');
        range.mock.restore();
        assert.equal(change('n1'), `20 ${all.join(' ')}`);
      }));

    it('is readable at once when its parts are damaged on one replica', () =>
      withKey((cluster, key, change) => {
        const all = names(20);
        change('n1', ...all.map((one) => `+${one}`));
        cluster.advance(500);
        const { entries } = cluster.machine('n1').storage;
        let damaged = 0;
        for (const [at, row] of entries) {
          if (!at.startsWith(rowKeyOf(key)) || isHeadKey(at)) continue;
          entries.set(at, row.with(row.length - 1, row.at(-1)! ^ 1));
          damaged++;
        }
        assert.ok(damaged > 3);
        assert.equal(change('n1'), `20 ${all.join(' ')}`);
      }));

    it('is complete after a failover, although a replica missed some changes', () =>
      withKey((cluster, _key, change) => {
        const all = names(50);
        change('n1', ...all.slice(0, 25).map((one) => `+${one}`));
        cluster.isolate('n2');
        cluster.advance(1000);
        for (const one of all.slice(25)) change('n1', `+${one}`);
        change('n1', `-${all[0]}`);
        cluster.healAll();
        cluster.advance(20);
        cluster.isolate('n1');
        cluster.advance(3000);
        assert.equal(change('n3'), `49 ${all.slice(1).join(' ')}`);
        cluster.healAll();
        cluster.advance(3000);
      }));

    for (const seed of Array.from({ length: Number(process.env.DURE_TEST_RUNS ?? 6) }, (_, i) => i + 1)) {
      it(`loses no acknowledged change under random partitions and crashes (seed ${seed})`, () => {
        const random = new Prng(seed);
        const cluster = new PumpedCluster({ updates, policy, limits, partitionCount: 16 });
        const key = cluster.keyOf('n1');
        /** Fields that must exist, and fields whose write has an unknown outcome. */
        const present: Set<string> = new Set();
        const uncertain: Set<string> = new Set();
        let fieldCount = 0;
        const checkReply = (reply: string, at: string): string[] => {
          const [, ...shown] = reply.split(' ');
          const missing = [...present].filter((name) => !shown.includes(name));
          const extra = shown.filter((name) => !present.has(name) && !uncertain.has(name));
          if (policy.strict) assert.deepEqual({ missing, extra }, { missing: [], extra: [] }, at);
          return shown;
        };
        const ask = (...steps: string[]): string | undefined => {
          const at = ids[random.below(3)]!;
          if (!cluster.machine(at).running) return undefined;
          const call = cluster.update(at, key, 'edit', [key, ...steps], { timeoutMs: 1000 });
          cluster.pump();
          for (let i = 0; i < 30 && !call.isDone; i++) cluster.advance(50);
          const outcome = call.error?.outcome;
          for (const step of steps) {
            const name = step.slice(1);
            if (outcome === 'fail') continue;
            if (outcome !== undefined) uncertain.add(name);
            if (step[0] === '+' && outcome === undefined) present.add(name);
            if (step[0] === '-') present.delete(name);
          }
          return call.error === undefined ? (call.reply as string) : undefined;
        };
        for (let step = 0; step < 120; step++) {
          const roll = random.below(100);
          if (roll < 55) {
            const added = names(1 + (random.chance(0.2) ? random.below(20) : 0), fieldCount);
            fieldCount += added.length;
            ask(...added.map((name) => `+${name}`));
          } else if (roll < 80) {
            const reply = ask();
            if (reply === undefined) continue;
            const shown = checkReply(reply, `step ${step}`);
            if (shown.length > 0) {
              // During a partition, the node that removes these fields may not have seen them yet.
              const removed = [shown[random.below(shown.length)]!, shown[0]!];
              ask(...new Set(removed.map((name) => `-${name}`)));
            }
          } else if (roll < 86) cluster.isolate(ids[random.below(3)]!);
          else if (roll < 94) cluster.healAll();
          else if (roll < 97) {
            const id = ids[random.below(3)]!;
            if (cluster.machine(id).running) cluster.kill(id);
          } else for (const id of ids) if (!cluster.machine(id).running) cluster.restart(id);
          cluster.advance(random.below(10) === 0 ? 3000 : 20);
        }
        cluster.healAll();
        for (const id of ids) if (!cluster.machine(id).running) cluster.restart(id);
        cluster.advance(60_000, 50);
        const replies = ids.map((id) => {
          const call = cluster.update(id, key, 'edit', [key]);
          for (let i = 0; i < 30 && !call.isDone; i++) cluster.advance(50);
          assert.equal(call.error, undefined);
          return call.reply as string;
        });
        assert.deepEqual(replies, [replies[0], replies[0], replies[0]]);
        const [, ...shown] = replies[0]!.split(' ');
        assert.deepEqual(
          [...present].filter((name) => !shown.includes(name)),
          [],
          'every added field exists',
        );
        const resurrected = shown.filter((name) => !present.has(name) && !uncertain.has(name));
        assert.deepEqual(resurrected, [], 'no removed field exists');
      });
    }
  });
}

it('a linearizable collection that is damaged on two of three replicas is repaired, despite a pending write', () => {
  const cluster = new PumpedCluster({ updates, policy: { r: 1, w: 3, strict: true } });
  const key = cluster.keyOf('n1');
  const change = (...steps: string[]): void => {
    const call = cluster.update('n1', key, 'edit', [key, ...steps]);
    cluster.advance(100, 10);
    assert.equal(call.error, undefined);
  };
  change('+a');
  cluster.advance(500, 50);
  for (const id of ['n2', 'n3']) {
    const { entries } = cluster.machine(id).storage;
    const row = entries.get(rowKeyOf(key))!;
    entries.set(rowKeyOf(key), row.with(row.length - 1, row.at(-1)! ^ 1));
  }
  change('+b');
  cluster.advance(10_000, 50);
  const rows = ids.map((id) => byteString(cluster.stored(id, key)!));
  assert.deepEqual(rows, [rows[0], rows[0], rows[0]]);
  cluster.finish();
});

it('an object of 10 KB is one row, unlike a list of that size and a hash of many fields', () => {
  const rowsOf = (kind: number, values: number, bytes: number): number => {
    const none = versionsOfRow(undefined);
    const collection = new Collection(none, new Visibility(1000));
    collection.maySplit = true;
    collection.kindNew = kind;
    for (const name of names(values)) collection.set(name, new Uint8Array(bytes));
    const event = { time: 1000, logical: 0, actor: 1, counter: 1 };
    return collection.rowsOfChange(rowKeyOf('key'), none, none, event).size;
  };
  assert.deepEqual([rowsOf(KIND_HASH, 16, 1024), rowsOf(KIND_HASH, 128, 100)], [1, 1]);
  for (const rows of [rowsOf(KIND_LIST, 10, 1024), rowsOf(KIND_HASH, 129, 100), rowsOf(KIND_HASH, 20, 1024)])
    assert.ok(rows > 3, `${rows} rows`);
});

it('a transaction that loads a collection sees its latest head, so that a delete covers all that it saw', () => {
  const rowKey = rowKeyOf('key');
  const collection = new Collection(versionsOfRow(undefined), new Visibility(1000), limits.parts);
  collection.maySplit = true;
  collection.kindNew = KIND_HASH;
  let head: Row | undefined;
  const write = (counter: number, fields: readonly string[]): Row => {
    for (const field of fields) collection.set(field, bytesOf('a value'));
    const seen = versionsOfRow(head);
    const event = { time: 1000, logical: 0, actor: 1, counter };
    head = collection.rowsOfChange(rowKey, seen, seen, event).get(rowKey)!;
    return head;
  };
  // The quorum read finished before the second write arrived.
  const state = new KeyState('key', rowKey, policies.available!);
  state.batch = {};
  state.row = write(1, names(20));
  const replica = { current: () => head, visibilityOf: () => new Visibility(1000) };
  const context = { node: { replica, limits }, collections: { getIfLoaded: () => undefined } };
  write(2, ['another']);
  state.collection(context as unknown as ExecutionLane, 1000, true);
  assert.equal(state.versions.vector[0]!.counter, 2);
});

it("a disk error while a part is read restarts the transaction, instead of becoming the command's reply", () => {
  const none = versionsOfRow(undefined);
  const collection = new Collection(none, new Visibility(1000));
  collection.maySplit = true;
  collection.kindNew = KIND_HASH;
  collection.set('field', new Uint8Array(30_000));
  collection.rowsOfChange(rowKeyOf('key'), none, none, { time: 1000, logical: 0, actor: 1, counter: 1 });
  collection.readParts(() => {
    throw new CodedError('storage-failed', 'unknown', 'input/output error');
  });
  collection.onLost = () => {
    throw new Error('restart');
  };
  assert.throws(() => collection.get('field'), /restart/);
});
