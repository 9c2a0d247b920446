/** Bundles: records of several slots that share an accept phase. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { policyFor } from '../../../src/coordinator/policy.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../support/pumped-cluster.ts';
import { deliverAll, freeze, holdAll, replyOf } from '../../support/pumped-faults.ts';

/** Five counters at 1, in different slots that n1 leads. */
function counters(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({
    durability: 'interval',
    ...options,
    limits: { hintBytesMax: 1, repairIntervalMs: 600_000 },
  });
  const { table } = cluster.node('n1');
  const keys = Array.from({ length: 100 }, (_, at) => `counter${at}`)
    .filter((key) => table.preferenceListOfPartition(table.partitionOfSlot(slotOf(key)))[0] === 'n1')
    .slice(0, 5);
  assert.equal(new Set(keys.map((key) => slotOf(key))).size, 5);
  for (const key of keys) assert.equal(replyOf(cluster, cluster.update('n1', key, 'incr')), 1);
  cluster.advance(100);
  const incrementAll = () => keys.map((key) => cluster.update('n1', key, 'incr'));
  const storedAt = (id: string) => keys.map((key) => textOf(cluster.stored(id, key)));
  return { cluster, keys, incrementAll, storedAt };
}

/** Sets a counter to 10 on all replicas but one. */
function setWithout(cluster: PumpedCluster, key: string, id: string): void {
  const old = cluster.stored(id, key)!;
  cluster.mustWrite('n2', key, '10');
  cluster.advance(100);
  cluster.seat(id).storage.entries.set(rowKeyOf(key), old);
}

describe('updates of several slots in one event-loop iteration', () => {
  it('take fewer messages than one update, which goes to both followers', () => {
    const { cluster, keys, incrementAll, storedAt } = counters();
    const messagesOf = (start: () => unknown): number => {
      const before = cluster.node('n1').figures().messagesSent;
      start();
      cluster.pump();
      return cluster.node('n1').figures().messagesSent - before;
    };
    const one = messagesOf(() => cluster.update('n1', keys[0]!, 'incr'));
    // The bundle's truncation follows with a later frame.
    assert.deepEqual([one, messagesOf(incrementAll)], [6, 3]);
    cluster.advance(100);
    for (const id of cluster.ids) assert.deepEqual(storedAt(id), ['3', '2', '2', '2', '2']);
    cluster.finish();
  });

  for (const stale of ['n1', 'n3']) {
    it(`each run once if ${stale} has missed a write of one key`, () => {
      const { cluster, keys, incrementAll, storedAt } = counters();
      setWithout(cluster, keys[2]!, stale);
      const calls = incrementAll();
      // No time passes, so no record was left in doubt until a retry.
      cluster.pump();
      assert.deepEqual(
        calls.map(({ reply }) => reply),
        [2, 2, 11, 2, 2],
      );
      cluster.advance(100);
      for (const id of cluster.ids) assert.deepEqual(storedAt(id), ['2', '2', '11', '2', '2']);
      cluster.finish();
    });
  }

  it('each run once if their leader dies after the followers have accepted them', () => {
    const { cluster, keys, storedAt } = counters();
    for (const id of ['n2', 'n3']) cluster.hold('n1', id);
    const calls = keys.map((key) => cluster.update('n2', key, 'incr'));
    cluster.pump();
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    for (const id of ['n2', 'n3']) while (cluster.waiting('n1', id).length > 0) cluster.deliver('n1', id);
    cluster.pump();
    cluster.kill('n1');
    cluster.releaseAll();
    assert.deepEqual(
      calls.map((call) => replyOf(cluster, call)),
      [2, 2, 2, 2, 2],
    );
    cluster.advance(100);
    assert.deepEqual(storedAt('n3'), ['2', '2', '2', '2', '2']);
    cluster.finish();
  });
});

/** Like `counters`, and n1 knows that n2 answers first. */
function withVoter(options: PumpedOptions = {}) {
  const all = counters(options);
  all.cluster.hold('n1', 'n3');
  all.incrementAll();
  all.cluster.pump();
  all.cluster.releaseAll();
  all.cluster.advance(100);
  return all;
}

const repliesOf = (calls: readonly { reply: unknown }[]) => calls.map(({ reply }) => reply);
const threes = ['3', '3', '3', '3', '3'];

/** Runs a scenario on the original code, and on each mutant, which must fail it. */
function itRevealing(
  title: string,
  mutants: readonly string[],
  scenario: (options: PumpedOptions) => void,
): void {
  it(title, async () => {
    scenario({});
    for (const mutant of mutants) {
      const options = await nodesWith(mutant);
      assert.throws(() => scenario(options), assert.AssertionError, mutant);
    }
  });
}

describe('a bundle', () => {
  itRevealing(
    'is accepted by the fastest follower, and the other gets its rows with the commit',
    ['learner-drops-rows'],
    (options) => {
      const { cluster, incrementAll, storedAt } = withVoter(options);
      holdAll(cluster);
      const calls = incrementAll();
      cluster.pump();
      assert.deepEqual([cluster.waiting('n1', 'n2').length, cluster.waiting('n1', 'n3').length], [1, 0]);
      deliverAll(cluster, 'n1', 'n2');
      deliverAll(cluster, 'n2', 'n1');
      assert.deepEqual(repliesOf(calls), [3, 3, 3, 3, 3]);
      deliverAll(cluster, 'n1', 'n3');
      assert.deepEqual(storedAt('n3'), threes);
      cluster.releaseAll();
      cluster.advance(100);
      cluster.finish();
    },
  );

  itRevealing(
    'waits at most 25 ms for a voter that is frozen, and the next one does not wait',
    ['learner-never-asked'],
    (options) => {
      const { cluster, incrementAll } = withVoter(options);
      const thaw = freeze(cluster, 'n2');
      const first = incrementAll();
      cluster.advance(25);
      const second = incrementAll();
      cluster.pump();
      assert.deepEqual(repliesOf([...first, ...second]), [3, 3, 3, 3, 3, 4, 4, 4, 4, 4]);
      thaw();
      cluster.advance(5000, 50);
      cluster.finish();
    },
  );

  itRevealing(
    'runs again on a write that only the followers have',
    ['bundle-checked-by-first'],
    (options) => {
      const { cluster, keys, incrementAll } = withVoter(options);
      setWithout(cluster, keys[2]!, 'n1');
      const calls = incrementAll();
      cluster.pump();
      assert.deepEqual(repliesOf(calls), [3, 3, 11, 3, 3]);
      cluster.advance(100);
      cluster.finish();
    },
  );

  itRevealing(
    'without preconditions is not committed before its voter has accepted it',
    ['learner-counted-as-voter'],
    (options) => {
      const { cluster, incrementAll } = withVoter({ ...options, policy: 'PC/EC' });
      holdAll(cluster);
      const calls = incrementAll();
      cluster.pump();
      assert.ok(calls.every(({ isDone }) => !isDone));
      deliverAll(cluster, 'n1', 'n2');
      deliverAll(cluster, 'n2', 'n1');
      assert.deepEqual(repliesOf(calls), [3, 3, 3, 3, 3]);
    },
  );

  for (const victim of ['n1', 'n2']) {
    const mutants = victim === 'n1' ? ['bundle-accepted-in-part'] : [];
    itRevealing(`survives if ${victim} dies before the learner has its rows`, mutants, (options) => {
      const { cluster, keys, incrementAll } = withVoter(options);
      holdAll(cluster);
      const calls = incrementAll();
      deliverAll(cluster, 'n1', 'n2');
      deliverAll(cluster, 'n2', 'n1');
      assert.deepEqual(repliesOf(calls), [3, 3, 3, 3, 3]);
      cluster.drop('n1', 'n2');
      cluster.drop('n1', 'n3');
      cluster.kill(victim);
      cluster.releaseAll();
      const next = keys.map((key) => cluster.update('n3', key, 'incr'));
      assert.deepEqual(
        next.map((call) => replyOf(cluster, call)),
        [4, 4, 4, 4, 4],
      );
      cluster.advance(5000, 50);
      cluster.finish();
    });
  }

  it('stops waiting for a frozen voter although later bundles are always in flight', () => {
    const { cluster, keys } = withVoter();
    const thaw = freeze(cluster, 'n2');
    const incrementTwice = (key: string) => [1, 2].map(() => cluster.update('n1', key, 'incr'));
    const waits = Array.from({ length: 12 }, (_, at) => {
      const calls = incrementTwice(keys[at % keys.length]!);
      cluster.pump();
      const hasWaited = !calls[0]!.isDone;
      cluster.advance(5);
      return hasWaited;
    });
    assert.deepEqual([waits[0], waits.slice(5).includes(true)], [true, false]);
    thaw();
    cluster.advance(5000, 50);
    cluster.finish();
  });

  it('that is still waiting when its leader stops fails with nothing written', () => {
    const { cluster, keys } = withVoter();
    holdAll(cluster);
    const calls = keys.slice(0, 2).map((key) => {
      const call = cluster.update('n1', key, 'incr');
      cluster.pump();
      return call;
    });
    cluster.node('n1').stop();
    cluster.pump();
    assert.deepEqual(
      calls.map(({ error }) => error?.outcome),
      ['unknown', 'fail'],
    );
  });

  it('collects the records that are proposed while another is in flight, for 5 ms at most', () => {
    const { cluster, keys } = withVoter();
    holdAll(cluster);
    const framesAfter = (key: string): number => {
      cluster.update('n1', key, 'incr');
      cluster.pump();
      return cluster.waiting('n1', 'n2').length;
    };
    assert.deepEqual(keys.slice(0, 3).map(framesAfter), [1, 1, 1]);
    cluster.advance(5);
    assert.equal(cluster.waiting('n1', 'n2').length, 2);
    cluster.releaseAll();
    cluster.advance(100);
    cluster.finish();
  });
});

describe('an origin with unanswered updates at a leader', () => {
  /** n3 forwards five updates, one per event-loop iteration, and none has arrived. */
  function forwarding() {
    const { cluster, keys } = withVoter();
    assert.equal(replyOf(cluster, cluster.update('n3', keys[0]!, 'incr')), 3);
    cluster.advance(100);
    cluster.hold('n3', 'n1');
    const calls = keys.map((key) => {
      const call = cluster.update('n3', key, 'incr');
      cluster.pump();
      return call;
    });
    assert.equal(cluster.waiting('n3', 'n1').length, 2);
    return { cluster, calls };
  }

  it('sends further ones when the next frame arrives from it', () => {
    const { cluster, calls } = forwarding();
    cluster.releaseAll();
    cluster.pump();
    assert.deepEqual(repliesOf(calls), [4, 3, 3, 3, 3]);
  });

  it('sends them at the next tick if the leader is silent', () => {
    const { cluster } = forwarding();
    cluster.hold('n1', 'n3');
    cluster.advance(5);
    assert.equal(cluster.waiting('n3', 'n1').length, 3);
  });
});

describe('a lone update', () => {
  for (const [pauseMs, followers] of [
    [0, 1],
    [20, 1],
    [25, 2],
  ] as const) {
    it(`goes to ${followers} of the followers ${pauseMs} ms after another, and WAIT then counts all without a tick`, () => {
      const { cluster, keys } = withVoter();
      replyOf(cluster, cluster.update('n1', keys[0]!, 'incr'));
      cluster.advance(pauseMs);
      holdAll(cluster);
      const call = cluster.update('n1', keys[1]!, 'incr');
      cluster.pump();
      assert.equal(cluster.waiting('n1', 'n2').length + cluster.waiting('n1', 'n3').length, followers);
      cluster.releaseAll();
      cluster.pump();
      assert.equal(call.progress?.acknowledgements, 1 + followers);
      call.progress?.expedite?.();
      cluster.pump();
      assert.deepEqual([call.reply, call.progress?.acknowledgements], [3, 3]);
      cluster.advance(100);
      cluster.finish();
    });
  }

  it('goes to one follower if its leader is busy with other requests', () => {
    const { cluster, keys } = withVoter();
    cluster.advance(100);
    holdAll(cluster);
    for (let at = 0; at < 5; at++) cluster.write('n1', `other${at}`, 'x');
    cluster.pump();
    const sent = cluster.node('n1').figures().messagesSent;
    const call = cluster.update('n1', keys[0]!, 'incr');
    cluster.pump();
    assert.equal(cluster.node('n1').figures().messagesSent - sent, 1);
    cluster.releaseAll();
    assert.equal(replyOf(cluster, call), 3);
    cluster.advance(100);
    cluster.finish();
  });

  it('shares a frame to the learner with the next ones, within two ticks', () => {
    const { cluster, keys, storedAt } = withVoter();
    replyOf(cluster, cluster.update('n1', keys[0]!, 'incr'));
    cluster.advance(5);
    cluster.hold('n1', 'n3');
    for (const key of keys.slice(1)) replyOf(cluster, cluster.update('n1', key, 'incr'));
    cluster.advance(10);
    assert.equal(cluster.waiting('n1', 'n3').length, 1);
    deliverAll(cluster, 'n1', 'n3');
    assert.deepEqual(storedAt('n3'), threes);
  });
});

describe('updates from a follower that is not the fastest', () => {
  /** Forwards updates from n3 to n1 right after another one, and returns the followers that are asked to accept them. */
  function votersOf({ cluster, keys }: ReturnType<typeof withVoter>, count: number) {
    // The first reply tells n3 the leader's fence counter.
    replyOf(cluster, cluster.update('n3', keys[0]!, 'incr'));
    holdAll(cluster);
    const calls = keys.slice(0, count).map((key) => cluster.update('n3', key, 'incr'));
    deliverAll(cluster, 'n3', 'n1');
    const voters = ['n2', 'n3'].filter((id) => cluster.waiting('n1', id).length > 0);
    return { voters, calls };
  }

  it('have it as their voter if they are alone, and one frame brings it COMMIT and the reply', () => {
    const all = withVoter();
    const { cluster, keys } = all;
    const { voters, calls } = votersOf(all, 1);
    assert.deepEqual(voters, ['n3']);
    deliverAll(cluster, 'n1', 'n3');
    deliverAll(cluster, 'n3', 'n1');
    assert.deepEqual([cluster.waiting('n1', 'n2').length, cluster.waiting('n1', 'n3').length], [0, 1]);
    deliverAll(cluster, 'n1', 'n3');
    assert.equal(calls[0]!.reply, 4);
    cluster.releaseAll();
    cluster.advance(100);
    for (const id of cluster.ids) assert.equal(textOf(cluster.stored(id, keys[0]!)), '4');
    cluster.finish();
  });

  it('go to the fastest follower if they share a bundle', () => {
    assert.deepEqual(votersOf(withVoter(), 2).voters, ['n2']);
  });

  it('go to the fastest follower if the origin is distant', () => {
    const all = withVoter();
    const { cluster } = all;
    // Round trips are measured per connection.
    cluster.hold('n3', 'n1');
    cluster.cut('n1', 'n3');
    cluster.heal('n1', 'n3');
    for (let ms = 0; ms < 1000; ms += 8) {
      cluster.advance(5);
      cluster.advanceClocks(3);
      deliverAll(cluster, 'n3', 'n1');
    }
    cluster.releaseAll();
    assert.deepEqual(votersOf(all, 1).voters, ['n2']);
  });

  it('go to the fastest follower if a vote needs an fsync', () => {
    const all = withVoter({ durability: 'always' });
    const { cluster, keys } = all;
    // The leader needs no precondition for a linearizable key that it has written.
    cluster.node('n1').setPolicy('counter', policyFor('PC/EC', 3), () => {});
    cluster.advance(500);
    cluster.hold('n1', 'n3');
    replyOf(cluster, cluster.update('n1', keys[0]!, 'incr'));
    cluster.advance(5);
    replyOf(cluster, cluster.update('n1', keys[0]!, 'incr'));
    cluster.releaseAll();
    cluster.pump();
    assert.deepEqual(votersOf(all, 1).voters, ['n2']);
  });
});

describe('updates that arrive while a bundle is in flight', () => {
  function withBundleInFlight() {
    const all = withVoter();
    holdAll(all.cluster);
    all.cluster.update('n1', all.keys[0]!, 'incr');
    all.cluster.pump();
    return all;
  }

  it('share one record, although they arrive in different iterations', () => {
    const { cluster, keys } = withBundleInFlight();
    const calls = [1, 2].map(() => {
      const call = cluster.update('n1', keys[1]!, 'incr');
      cluster.node('n1').endIteration();
      return call;
    });
    for (let bundle = 0; bundle < 2; bundle++) {
      deliverAll(cluster, 'n1', 'n2');
      deliverAll(cluster, 'n2', 'n1');
    }
    assert.deepEqual(repliesOf(calls), [3, 4]);
  });

  it('are sent after a tick if that bundle is slow', () => {
    const { cluster, keys } = withBundleInFlight();
    const call = cluster.update('n1', keys[1]!, 'incr');
    cluster.advance(5);
    deliverAll(cluster, 'n1', 'n2');
    deliverAll(cluster, 'n2', 'n1');
    assert.equal(call.reply, 3);
  });
});
