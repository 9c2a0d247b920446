/** The topology handler when nodes crash, are isolated, lose their disks, or are permanently lost. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { TopologyRequest } from '../../../../src/node/api/api.ts';
import { votesKey } from '../../../../src/node/cluster/agreement/votes.ts';
import { topologyKey } from '../../../../src/node/cluster/topology/topology-storage.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { TOPOLOGY_PROMISE } from '../../../../src/wire/topology-messages.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { type PumpedOptions, pumpedMember } from '../../../support/pumped-cluster.ts';
import { acceptLoss } from '../../../support/pumped-loss.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const heavier = { kind: 'weight', id: 'n2', weight: 3 } as const;

describe('a crash', () => {
  /**
   * Starts a change, kills a node after `steps` steps, and restarts it. Returns true if the change had already
   * finished.
   */
  function crash(victim: string, steps: number): boolean {
    const cluster = new TopologyCluster({ partitionCount: 16 });
    const call = cluster.ask('n1', heavier);
    for (let step = 0; step < steps; step++) if (!cluster.step()) cluster.advance(5);
    const isOver = cluster.epochs().every((epoch) => epoch === 4);
    cluster.kill(victim);
    if (victim === 'n1') cluster.abandon(call);
    cluster.advance(1500, 20);
    cluster.restart(victim);
    // Whether or not the change had begun, all nodes must agree in the end, and accept another change.
    cluster.untilSteady();
    const next = { kind: 'weight', id: 'n3', weight: 7 } as const;
    const { error } = cluster.answered(cluster.ask('n3', next));
    if (error !== undefined) {
      // Some nodes had voted for the crashed proposer's change, so that one is made first.
      assert.equal(error.code, 'unavailable');
      assert.equal(cluster.untilSteady().member('n2')?.weight, 3);
      cluster.mustBegin('n3', next);
    }
    assert.equal(cluster.untilSteady().member('n3')?.weight, 7);
    cluster.finish();
    return isOver;
  }

  for (const [victim, role] of [
    ['n1', 'of the proposer'],
    ['n2', 'of a voter'],
  ] as const) {
    it(`${role} at any step leaves all nodes in agreement, and able to make another change`, () => {
      let steps = 1;
      while (!crash(victim, steps)) {
        steps += 2;
        assert.ok(steps < 200, 'the change finishes within the step limit');
      }
      assert.ok(steps > 10);
    });
  }

  it('of all nodes but the one that knows the next epoch does not lose that epoch', () => {
    const cluster = new TopologyCluster();
    const call = cluster.ask('n1', heavier);
    for (let steps = 0; cluster.node('n1').topology.epoch === 1; steps++) {
      assert.ok(steps < 200, 'n1 adopts the epoch');
      // The announcement of n1 reaches no other node.
      if (cluster.machine('n1').events.includes('topology-learned')) {
        cluster.drop('n1', 'n2');
        cluster.drop('n1', 'n3');
      }
      if (!cluster.step()) cluster.advance(5);
    }
    assert.deepEqual(cluster.epochs(), [2, 1, 1]);
    cluster.kill('n2');
    cluster.kill('n3');
    cluster.restart('n2');
    cluster.restart('n3');
    assert.equal(cluster.untilSteady().epoch, 4);
    assert.equal(call.error, undefined);
    cluster.finish();
  });
});

describe('an isolated minority', () => {
  it("cannot change the topology, names the missing voters, and later adopts the majority's change", () => {
    const cluster = new TopologyCluster();
    cluster.isolate('n1');
    const call = cluster.ask('n1', heavier);
    assert.equal(cluster.mustBegin('n2', { kind: 'weight', id: 'n3', weight: 9 }).epoch, 2);
    cluster.answered(call);
    assert.deepEqual([call.error?.code, call.error?.outcome], ['quorum-unreachable', 'fail']);
    assert.match(call.error!.message, /votes of 2 of 3 members, and no answer came from n2, n3/);
    assert.deepEqual(cluster.epochs(), [1, 2, 2]);
    cluster.healAll();
    assert.equal(cluster.untilSteady().member('n3')?.weight, 9);
    cluster.finish();
  });

  /** Two of five nodes try to remove two of the three that they cannot reach. Returns the error code. */
  function removeMajority(options: PumpedOptions = {}): string | undefined {
    const cluster = new TopologyCluster({ nodes: 5, replicas: 5, ...options });
    for (const id of ['n3', 'n4', 'n5']) {
      for (const other of ['n1', 'n2']) {
        cluster.cut(id, other);
        cluster.cut(other, id);
      }
    }
    cluster.advance(2000, 20);
    const call = cluster.answered(cluster.ask('n1', { kind: 'remove', ids: ['n4', 'n5'] }));
    return call.error?.code;
  }

  it('needs a majority of the current members, not of the remaining ones', async () => {
    assert.equal(removeMajority(), 'quorum-unreachable');
    assert.equal(
      removeMajority(await nodesWithMutant('epoch-majority-of-next')),
      undefined,
      'the mutant is detected',
    );
  });

  /** Returns the epoch that two nodes reach while the third is isolated. */
  function epochWithoutThird(options: PumpedOptions = {}): number {
    const cluster = new TopologyCluster(options);
    cluster.allowGaps();
    cluster.isolate('n3');
    cluster.mustBegin('n1', heavier);
    cluster.advance(5000, 20);
    return cluster.node('n1').topology.epoch;
  }

  it('must adopt an epoch before the next one is proposed', async () => {
    assert.equal(epochWithoutThird(), 2);
    assert.equal(
      epochWithoutThird(await nodesWithMutant('epoch-skips-adoption')),
      4,
      'the mutant is detected',
    );
  });

  it('that learns it is two or more epochs behind refuses requests until it has caught up', () => {
    const cluster = new TopologyCluster();
    cluster.allowGaps();
    cluster.kill('n2');
    cluster.isolate('n3');
    // A forced change is the only way to get more than one epoch ahead of a member, here n3.
    const forced = cluster.mustBegin('n1', { kind: 'force', gone: ['n2'] });
    assert.equal(forced.epoch, 1001);
    cluster.remove('n2');
    cluster.mustWrite('n3', 'key', 'value', { policy: { r: 1, w: 1, strict: false } });
    cluster.healAll();
    cluster.until(
      () => cluster.write('n3', 'key', 'value').error?.code === 'unavailable',
      'n3 learns that it is behind',
      2000,
    );
    const refused = cluster.write('n3', 'key', 'value');
    assert.deepEqual([refused.error?.code, refused.error?.outcome], ['unavailable', 'fail']);
    assert.match(refused.error!.message, /is at topology epoch 1 and is fetching epoch 100\d/);
    cluster.untilSteady();
    cluster.mustWrite('n3', 'key', 'value');
    cluster.finish();
  });
});

describe('a majority that is permanently lost', () => {
  it('can be removed only by force, after which the survivor continues', () => {
    const cluster = new TopologyCluster();
    cluster.allowGaps();
    const alive = cluster.answered(cluster.ask('n1', { kind: 'force', gone: ['n2', 'n3'] }));
    assert.deepEqual([alive.error?.code, alive.error?.outcome], ['invalid', 'fail']);
    cluster.mustWrite('n1', 'key', 'value');
    cluster.remove('n2');
    cluster.remove('n3');
    const unforced = cluster.answered(cluster.ask('n1', { kind: 'remove', ids: ['n2', 'n3'] }));
    assert.deepEqual([unforced.error?.code, unforced.error?.outcome], ['invalid', 'fail']);
    assert.equal(cluster.mustBegin('n1', { kind: 'force', gone: ['n2', 'n3'] }).epoch, 1001);
    assert.ok(cluster.machine('n1').events.includes('topology-forced'));
    const steady = cluster.untilSteady();
    assert.deepEqual([steady.epoch, steady.members.map(({ id }) => id)], [1003, ['n1']]);
    assert.equal(cluster.mustRead('n1', 'key'), 'value');
    cluster.mustWrite('n1', 'key', 'other');
    cluster.finish();
  });

  it('makes a removal fail within seconds, and at once if it is marked down, with the command that works', () => {
    const cluster = new TopologyCluster();
    cluster.remove('n2');
    cluster.remove('n3');
    const refusalOf = (request: TopologyRequest, ms: number): void => {
      const { error } = cluster.answered(cluster.ask('n1', request), ms);
      assert.deepEqual([error?.code, error?.outcome], ['quorum-unreachable', 'fail']);
      assert.match(error!.message, /only if they are permanently lost, run "dure node remove n2 n3 --force"/);
    };
    refusalOf({ kind: 'remove', ids: ['n2'] }, 3100);
    cluster.advance(5000, 20);
    refusalOf({ kind: 'remove', ids: ['n2'] }, 100);
    refusalOf({ kind: 'replace', id: 'n2', member: pumpedMember('n4') }, 100);
    refusalOf(heavier, 12_000);
    assert.equal(cluster.node('n1').topology.epoch, 1);
    cluster.finish();
  });

  it('is not assumed while a voter is briefly unreachable', () => {
    const cluster = new TopologyCluster();
    cluster.allowGaps();
    cluster.remove('n3');
    cluster.advance(8000, 20);
    cluster.isolate('n2');
    const call = cluster.ask('n1', { kind: 'remove', ids: ['n3'] });
    cluster.advance(1500, 20);
    cluster.healAll();
    assert.equal(cluster.answered(call).error, undefined);
    cluster.untilSteady();
    cluster.finish();
  });
});

describe('two of five members that are cut off', () => {
  it('are removed only by force, although the other three are a majority of the voters', () => {
    const cluster = new TopologyCluster({ nodes: 5 });
    cluster.allowGaps();
    const key = Array.from({ length: 100 }, (_, at) => `key-${at}`).find((each) =>
      ['n4', 'n5'].every((id) => cluster.table.isReplica(slotOf(each), id)),
    )!;
    cluster.mustWrite('n1', key, 'value');
    cluster.advance(1000, 20);
    for (const id of ['n4', 'n5']) cluster.isolate(id);
    cluster.advance(5000, 20);
    const { error } = cluster.answered(cluster.ask('n1', { kind: 'remove', ids: ['n4', 'n5'] }));
    assert.match(error!.message, /could lose acknowledged writes.*"dure node remove n4 n5 --force"/);
    assert.equal(cluster.node('n1').topology.epoch, 1);
    for (const id of ['n4', 'n5']) cluster.remove(id);
    cluster.mustBegin('n1', { kind: 'force', gone: ['n4', 'n5'] });
    assert.deepEqual(
      cluster.untilSteady().members.map(({ id }) => id),
      ['n1', 'n2', 'n3'],
    );
    assert.equal(cluster.mustRead('n2', key), 'value');
    cluster.mustWrite('n3', key, 'other');
    cluster.finish();
  });
});

describe('two lost disks of three', () => {
  function restartEmpty(cluster: TopologyCluster, ids: readonly string[]): void {
    cluster.allowGaps();
    cluster.mustWrite('n1', 'key', 'value');
    cluster.advance(1000, 20);
    for (const id of ids) cluster.kill(id);
    for (const id of ids) {
      cluster.machine(id).storage.entries.clear();
      cluster.restart(id);
    }
    cluster.advance(8000, 20);
  }

  it('are rebuilt from the third, and vote again, since all three have answered', () => {
    const cluster = new TopologyCluster({ partitionCount: 16 });
    restartEmpty(cluster, ['n2', 'n3']);
    acceptLoss(cluster, 'n1');
    cluster.advance(2000, 20);
    for (const id of ['n2', 'n3']) assert.ok(cluster.machine(id).events.includes('rebuild-completed'), id);
    assert.equal(cluster.mustRead('n2', 'key'), 'value');
    cluster.mustBegin('n1', heavier);
    assert.equal(cluster.untilSteady().member('n2')?.weight, 3);
    assert.equal(cluster.mustRead('n2', 'key'), 'value');
    cluster.finish();
  });

  it('need force to remove one while the other has a new disk', () => {
    const cluster = new TopologyCluster({ partitionCount: 16 });
    cluster.remove('n3');
    restartEmpty(cluster, ['n2']);
    for (const id of ['n2', 'n1']) {
      const { error } = cluster.answered(cluster.ask(id, { kind: 'remove', ids: ['n3'] }), 100);
      assert.match(error!.message, /n2 .*"dure node remove n3 --force"/);
    }
    cluster.mustBegin('n1', { kind: 'force', gone: ['n3'] });
    cluster.advance(1000, 20);
    acceptLoss(cluster, 'n1');
    cluster.untilSteady();
    assert.equal(cluster.mustRead('n2', 'key'), 'value');
    cluster.finish();
  });
});

describe('votes', () => {
  /** Checks the type of the first message of a frame. */
  const isPromise = (frame: Uint8Array): boolean =>
    frame.includes(TOPOLOGY_PROMISE, 23) && frame[23] === TOPOLOGY_PROMISE;

  /** Returns true if n2 sends a promise before its disk has stored it. */
  function promisesEarly(options: PumpedOptions = {}): boolean {
    const cluster = new TopologyCluster(options);
    cluster.isolate('n3');
    cluster.machine('n2').storage.automatic = false;
    cluster.hold('n2', 'n1');
    cluster.ask('n1', heavier);
    cluster.pump();
    const early = cluster.waiting('n2', 'n1').some(isPromise);
    while (cluster.machine('n2').storage.pending.length > 0) {
      cluster.machine('n2').storage.complete();
      cluster.pump();
    }
    assert.ok(cluster.waiting('n2', 'n1').some(isPromise), 'the promise is sent once it is stored');
    return early;
  }

  it('are promised only when the promise is durable', async () => {
    assert.equal(promisesEarly(), false);
    assert.equal(
      promisesEarly(await nodesWithMutant('paxos-promise-unpersisted')),
      true,
      'the mutant is detected',
    );
  });

  it('of a node that lost its disk make no majority, until it has met all others', () => {
    const cluster = new TopologyCluster();
    cluster.allowGaps();
    cluster.kill('n2');
    cluster.machine('n2').storage.entries.clear();
    cluster.isolate('n3');
    cluster.restart('n2');
    cluster.advance(5000, 20);
    const without = cluster.answered(cluster.ask('n1', heavier));
    assert.deepEqual([without.error?.code, without.error?.outcome], ['quorum-unreachable', 'fail']);
    // That survives a restart.
    cluster.kill('n2');
    cluster.restart('n2');
    cluster.advance(2000, 20);
    assert.equal(cluster.answered(cluster.ask('n1', heavier)).error?.code, 'quorum-unreachable');
    assert.deepEqual(cluster.epochs(), [1, 1, 1]);
    cluster.healAll();
    cluster.advance(3000, 20);
    cluster.isolate('n3');
    cluster.advance(2000, 20);
    assert.equal(cluster.mustBegin('n1', heavier).phase, 'copy');
    cluster.healAll();
    cluster.untilSteady();
    cluster.finish();
  });

  it('of nodes that lost only unsynced writes count as after a restart, since promises are synced', () => {
    const cluster = new TopologyCluster({ nodes: 5 });
    cluster.isolate('n3');
    cluster.storageTraits = { isLossCertain: false };
    for (const id of ['n1', 'n2']) {
      cluster.kill(id);
      cluster.restart(id, 'the machine went down');
    }
    cluster.advance(5000, 20);
    assert.deepEqual(cluster.machine('n1').events.filter((event) => event === 'disk-lost-rows').length, 1);
    assert.equal(cluster.mustBegin('n1', heavier).phase, 'copy');
    cluster.healAll();
    assert.equal(cluster.untilSteady().epoch, 4);
    cluster.finish();
  });

  it('and epochs are always synced, whatever the configured durability', () => {
    const cluster = new TopologyCluster({ durability: 'interval' });
    const synced: string[] = [];
    const { storage } = cluster.machine('n2');
    const write = storage.write.bind(storage);
    storage.write = (batch, durability, done) => {
      for (const { key } of batch) {
        if (key === topologyKey || key === votesKey)
          synced.push(`${key === votesKey ? 'votes' : 'topology'} ${durability}`);
      }
      write(batch, durability, done);
    };
    cluster.mustBegin('n1', heavier);
    cluster.untilSteady();
    assert.deepEqual(new Set(synced), new Set(['votes always', 'topology always']));
    cluster.finish();
  });

  it('of a node whose record of them is damaged make no majority', () => {
    const cluster = new TopologyCluster();
    cluster.mustBegin('n1', heavier);
    cluster.untilSteady();
    cluster.kill('n2');
    const { entries } = cluster.machine('n2').storage;
    assert.ok(entries.has(topologyKey));
    entries.get(votesKey)![10]! ^= 1;
    cluster.isolate('n3');
    cluster.restart('n2');
    assert.ok(cluster.machine('n2').events.includes('votes-damaged'));
    cluster.advance(2000, 20);
    const call = cluster.answered(cluster.ask('n1', { kind: 'weight', id: 'n1', weight: 2 }));
    assert.equal(call.error?.code, 'quorum-unreachable');
    cluster.healAll();
    cluster.untilSteady();
    cluster.finish();
  });
});
