/** Transactions that pause between steps: which requests wait for them, and what may happen meanwhile. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { type TransactionFunction, WouldBlock } from '../../../../src/node/api/api.ts';
import { isHeadKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { isTombstone } from '../../../../src/rows/row.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster, type PumpedOptions, textBody } from '../../../support/pumped-cluster.ts';
import { advanceUntil, deliverAll, deliverOne, outcomeOf, replyOf } from '../../../support/pumped-faults.ts';

/** A cluster with `slow`: an increment that waits for `release` between its read and its write. */
function begin(options: PumpedOptions = {}) {
  const state = { pauses: 0, isOpen: false, waiting: [] as (() => void)[], writes: 0 };
  const slow: TransactionFunction = {
    keysOf: (_, key) => [key],
    *run(view, _, key) {
      const next = Number(byteString(view.get(key)?.value ?? bytesOf('0'))) + 1;
      if (!state.isOpen)
        yield (resume) => {
          state.pauses++;
          state.waiting.push(resume);
        };
      state.writes++;
      view.put(key, textBody(String(next)), false);
      return next;
    },
  };
  const blocking: TransactionFunction = {
    keysOf: (_, key) => [key],
    run(view, args, key) {
      if (view.isLong) return slow.run(view, args, key);
      view.put(key, textBody('1000'), false);
      throw new WouldBlock();
    },
  };
  const large: TransactionFunction = {
    keysOf: (_, key) => [key],
    run: () => [7, largeBytes(3_000_000), [largeBytes(70_000), bytesOf('small')]],
  };
  const updates = new Map([...updatesWithEdit, ['slow', slow], ['blocking', blocking], ['large', large]]);
  const cluster = new PumpedCluster({ durability: 'interval', updates, ...options });
  const key = cluster.keyOf('n1');
  const release = (isOpen = true): void => {
    state.isOpen = isOpen;
    for (const resume of state.waiting.splice(0)) resume();
    cluster.pump();
  };
  const start = (id: string, operation = 'slow', requestOptions = {}) => {
    const call = cluster.update(id, key, operation, [], requestOptions);
    advanceUntil(cluster, () => state.waiting.length > 0);
    return call;
  };
  return { cluster, key, state, release, start };
}

function largeBytes(length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, at) => at % 251);
}

const setups: Record<string, PumpedOptions> = {
  'the default policy': {},
  'PA/EC': { policy: 'PA/EC' },
  LEADERLESS: { policy: SLOPPY_QUORUMS },
  'a single node': { nodes: 1 },
};

for (const [name, options] of Object.entries(setups)) {
  describe(`a paused transaction under ${name}`, () => {
    it('and the updates behind it outlast the request timeout, while other slots are served', () => {
      const { cluster, key, state, release, start } = begin(options);
      const calls = [start(cluster.ids.at(-1)!), ...cluster.ids.map((id) => cluster.update(id, key, 'incr'))];
      for (let second = 1; second <= 10; second++) {
        cluster.advance(1000, 20);
        assert.equal(replyOf(cluster, cluster.update('n1', 'other', 'incr')), second);
      }
      assert.ok(calls.every(({ isDone }) => !isDone));
      release();
      assert.deepEqual(
        calls.map((call) => replyOf(cluster, call)).sort(),
        calls.map((_, at) => at + 1),
      );
      assert.deepEqual([state.pauses, state.writes], [1, 1]);
      cluster.finish();
    });

    it('writes nothing once a timeout that its caller chose has passed', () => {
      const { cluster, key, release, start } = begin(options);
      const call = start('n1', 'slow', { timeoutMs: 500 });
      assert.equal(outcomeOf(cluster, call), 'fail');
      release();
      assert.equal(cluster.mustRead('n1', key), undefined);
      cluster.finish();
    });

    it('lets an update behind it time out without effect', () => {
      const { cluster, key, release, start } = begin(options);
      const call = start('n1');
      assert.equal(outcomeOf(cluster, cluster.update('n1', key, 'incr', [], { timeoutMs: 500 })), 'fail');
      release();
      assert.deepEqual([replyOf(cluster, call), cluster.mustRead('n1', key)], [1, '1']);
      cluster.finish();
    });

    it('does not hold up the updates that were queued before it', () => {
      const { cluster, key, release, start } = begin(options);
      replyOf(cluster, cluster.update('n1', key, 'incr'));
      const before = cluster.update('n1', key, 'incr');
      const call = start('n1');
      assert.equal(replyOf(cluster, before), 2);
      release();
      assert.equal(replyOf(cluster, call), 3);
      cluster.finish();
    });

    it('runs again without its writes if it first had to block', () => {
      const { cluster, release, start } = begin(options);
      const call = start('n1', 'blocking');
      release();
      assert.equal(replyOf(cluster, call), 1);
      cluster.finish();
    });

    it('does not undo a SET that was acknowledged meanwhile', () => {
      const { cluster, key, release, start } = begin(options);
      const call = start('n1');
      cluster.advance(20);
      const set = cluster.write(cluster.ids.at(-1)!, key, '100');
      cluster.advance(4000, 20);
      const wasFirst = set.isDone;
      release();
      assert.equal(outcomeOf(cluster, set), 'ok');
      assert.deepEqual(
        [replyOf(cluster, call), cluster.mustRead('n1', key)],
        wasFirst ? [101, '101'] : [1, '100'],
      );
      cluster.finish();
    });

    it('does not resurrect a value that a flush deleted meanwhile', () => {
      const { cluster, key, release, start } = begin(options);
      cluster.mustWrite('n1', key, '50');
      const call = start('n1');
      assert.equal(outcomeOf(cluster, cluster.flush('n1')), 'ok');
      release();
      assert.equal(replyOf(cluster, call), 1);
      cluster.finish();
    });

    it('is abandoned when its node stops', () => {
      const { cluster, state, start } = begin(options);
      const call = start('n1');
      cluster.node('n1').stop();
      assert.deepEqual([call.isDone, call.error?.outcome, state.writes], [true, 'fail', 0]);
    });
  });
}

describe('a paused transaction', () => {
  it('runs exactly once at the next leader if its leader dies', () => {
    const { cluster, key, state, release, start } = begin();
    const call = start('n3');
    cluster.advance(5000, 20);
    cluster.kill('n1');
    cluster.advance(5000, 20);
    release();
    assert.deepEqual([replyOf(cluster, call), cluster.mustRead('n2', key), state.pauses], [1, '1', 2]);
  });

  it('eventually fails without effect if its leaderless key is overwritten during every run', () => {
    const { cluster, key, release, start } = begin({ policy: SLOPPY_QUORUMS });
    const call = start('n2');
    for (let round = 0; round < 50 && !call.isDone; round++) {
      cluster.advance(500, 20);
      cluster.mustWrite('n3', key, '100');
      release(false);
    }
    assert.equal(call.error?.outcome, 'fail');
    release();
    assert.equal(cluster.mustRead('n1', key), '100');
    cluster.finish();
  });

  it('gets no more time from its leader once the tombstone horizon could overtake it', () => {
    const { cluster, release, start } = begin({ limits: { horizonMarginMs: 20_000 } });
    const call = start('n2');
    assert.ok(advanceUntil(cluster, () => call.isDone, 14_000) > 10_000);
    assert.equal(call.error?.outcome, 'fail');
    release();
    cluster.finish();
  });
});

describe('transactions that pause briefly', () => {
  /** Returns a cluster with `steps`, an increment in as many steps as its argument, each of which takes 1 ms. */
  function stepping(options: PumpedOptions = {}) {
    const steps: TransactionFunction = {
      keysOf: (_, key) => [key],
      *run(view, args, key) {
        const next = Number(byteString(view.get(key)?.value ?? bytesOf('0'))) + 1;
        view.put(key, textBody(String(next)), false);
        for (let left = Number(byteString(args[0]!)); left > 0; left--) {
          cluster.machine('n1').clock.monotonicMs++;
          yield;
        }
        return next;
      },
    };
    const updates = new Map([...updatesWithEdit, ['steps', steps]]);
    const cluster = new PumpedCluster({ updates, limits: { stepsPerSlice: 1 }, ...options });
    const key = cluster.keyOf('n1');
    replyOf(cluster, cluster.update('n1', key, 'incr'));
    const start = (count: number) => cluster.update('n1', key, 'steps', [String(count)]);
    const repliesAtFirstCommit = (calls: ReturnType<typeof start>[]) => {
      for (let round = 0; round < 1000 && !calls[0]!.isDone; round++)
        cluster.endIterations() || deliverOne(cluster);
      return calls.map(({ isDone, reply }) => (isDone ? reply : 'waits'));
    };
    return { cluster, key, start, repliesAtFirstCommit };
  }

  it("do not wait for each other's commits", () => {
    const { cluster, start, repliesAtFirstCommit } = stepping();
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    const calls = [start(3), start(3), start(0), start(3)];
    cluster.pump();
    deliverAll(cluster, 'n2', 'n1');
    assert.deepEqual(repliesAtFirstCommit(calls).sort(), [2, 3, 4, 5]);
    cluster.finish();
  });

  it('share one commit without a leader', () => {
    const { cluster, start, repliesAtFirstCommit } = stepping({ policy: SLOPPY_QUORUMS });
    assert.deepEqual(repliesAtFirstCommit([start(3), start(3), start(0), start(3)]), [2, 3, 4, 5]);
    cluster.finish();
  });

  for (const position of ['before', 'after']) {
    it(`write nothing for a leaderless update ${position} them that times out during a pause`, () => {
      const { cluster, key, start } = stepping({ policy: 'PA/EL' });
      const hurry = () => cluster.update('n1', key, 'incr', [], { timeoutMs: 3 });
      const early = position === 'before' ? hurry() : undefined;
      const paused = start(12);
      const hurried = early ?? hurry();
      for (let iteration = 0; iteration < 4; iteration++) cluster.node('n1').endIteration();
      cluster.node('n1').tick();
      assert.deepEqual([hurried.error?.outcome, paused.isDone], ['fail', false]);
      assert.deepEqual([replyOf(cluster, paused), cluster.mustRead('n1', key)], [2, '2']);
      cluster.finish();
    });
  }

  it('do not wait for a later one that turns out to be long, which then takes effect once', () => {
    const { cluster, start, repliesAtFirstCommit } = stepping();
    const calls = [start(3), start(100), start(3)];
    assert.deepEqual(repliesAtFirstCommit(calls), [2, 'waits', 'waits']);
    assert.deepEqual(
      calls.map((call) => replyOf(cluster, call)),
      [2, 3, 4],
    );
    cluster.finish();
  });
});

describe('a large reply', () => {
  const expected = [7, largeBytes(3_000_000), [largeBytes(70_000), bytesOf('small')]];

  it('reaches its origin in frames of about a megabyte at most', () => {
    const { cluster, key } = begin();
    cluster.hold('n1', 'n2');
    const call = cluster.update('n2', key, 'large');
    let frames = 0;
    for (let round = 0; round < 100 && !call.isDone; round++) {
      cluster.advance(5);
      for (const frame of [...cluster.waiting('n1', 'n2')]) {
        assert.ok(frame.length < 1_100_000, `${frame.length} bytes`);
        if (frame.length > 100_000) frames++;
        cluster.deliver('n1', 'n2');
      }
    }
    assert.ok(frames >= 3);
    assert.deepEqual(call.reply, expected);
    cluster.finish();
  });
});

describe('the parts of a new large collection', () => {
  const limits = {
    parts: { headBytes: 150, partBytes: 200, standbyBytes: 100, unstagedPartsMax: 2 },
    horizonIntervalMs: 2000,
    horizonMarginMs: 5000,
  };
  const fields = Array.from({ length: 400 }, (_, at) => `+field-${at}`);
  const partsAt = (cluster: PumpedCluster, id: string, key: string): number =>
    [...cluster.machine(id).storage.entries].filter(
      ([at, row]) => at.startsWith(rowKeyOf(key)) && !isHeadKey(at) && !isTombstone(row),
    ).length;
  const sizeOf = (cluster: PumpedCluster, key: string): number =>
    Number.parseInt(replyOf(cluster, cluster.update('n2', key, 'edit', [key])) as string, 10);

  /** Kills n1 when n2 has some parts of a write that n1 coordinates. */
  function interrupted(hasOldFields: boolean) {
    const { cluster, key } = begin({ limits, partitionCount: 4 });
    if (hasOldFields) replyOf(cluster, cluster.update('n1', key, 'edit', [key, '+old']));
    const call = cluster.update('n1', key, 'edit', [key, ...fields]);
    while (partsAt(cluster, 'n2', key) === 0) assert.ok(deliverOne(cluster));
    cluster.kill('n1');
    cluster.abandon(call);
    cluster.restart('n1');
    return { cluster, key };
  }

  it('are readable at the next leader as soon as the write is acknowledged', () => {
    const { cluster, key } = begin({ limits, partitionCount: 4 });
    replyOf(cluster, cluster.update('n1', key, 'edit', [key, ...fields]));
    cluster.kill('n1');
    assert.equal(sizeOf(cluster, key), fields.length);
  });

  for (const hasOldFields of [true, false]) {
    it(`stay invisible if the write never commits, and are deleted, ${hasOldFields ? 'with' : 'without'} a head row`, () => {
      const { cluster, key } = interrupted(hasOldFields);
      assert.equal(sizeOf(cluster, key), hasOldFields ? 1 : 0);
      assert.ok(partsAt(cluster, 'n2', key) > 0);
      cluster.advance(90_000, 100);
      assert.deepEqual(
        cluster.ids.map((id) => partsAt(cluster, id, key)),
        [0, 0, 0],
      );
      assert.equal(sizeOf(cluster, key), hasOldFields ? 1 : 0);
      cluster.finish();
    });
  }
});
