/** Requests whose partitions move between groups. See "Handover" in docs/internals/consensus.md. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { REQUEST_DEFAULTS } from '../../../../src/node/api/api.ts';
import { ConnectionOrder } from '../../../../src/node/api/connection-order.ts';
import { Overlay } from '../../../../src/node/logged/leader/overlay.ts';
import { MovingKeys } from '../../../../src/policy/moving-keys.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { forceRemove } from '../../../../src/topology/changes.ts';
import { encodeTopology } from '../../../../src/topology/codec.ts';
import type { TopologyRequest } from '../../../../src/topology/request.ts';
import type { Topology } from '../../../../src/topology/topology.ts';
import { writeTopology } from '../../../../src/wire/topology-messages.ts';
import { MovingPartitionCluster } from '../../../support/moving-partition.ts';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { awaitReplies, awaitReply, PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, cutBetween, deliverOne } from '../../../support/pumped-faults.ts';
import { elect, leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';
import { beginCopy } from '../../../support/topologies.ts';

const options = { updates: OPERATIONS } as const;
const names = Array.from({ length: 1000 }, (_, number) => `key${number}`);

/** Five nodes in `copy`, while node `id` gains weight. Each key is listed with its group, and with the one that it moves to. */
function copying(id = 'n2') {
  const topology = (first: Topology) => beginCopy(first, { kind: 'weight', id, weight: 3 });
  const cluster = new PumpedCluster({ ...options, nodes: 5, partitionCount: 16, topology }).settled(50, 50);
  const { layout, lane } = cluster.node('n1').groups.environment;
  const keys = names.map((key) => {
    const plan = lane('cluster').plans.of(slotOf(key));
    return { key, from: layout.ownerOf(plan)!, to: layout.mirrorOf(plan) };
  });
  return { cluster, keys, wide: layout.ownerOf(lane('cluster').plans.of(WIDE_SLOT))! };
}

describe('a moving partition', () => {
  it('is handed over although the wide leader wants it from its new group before the old one recalls it', () => {
    const { cluster, keys, wide } = copying();
    const near = keys.find(({ from, to }) => from === wide && to === undefined)!.key;
    const far = keys.find(({ from, to }) => from !== wide && to !== undefined && to !== wide)!.key;
    const leader = leaderOf(cluster, near)!;
    const client = new PumpedClient(cluster, leader);
    assert.equal(client.askAndWait(`MSET ${near} 1 ${far} 1`), '+OK|');
    // The transaction runs in the iteration in which its leader logs `switch`.
    let answer: ReturnType<PumpedClient['send']> | undefined;
    const endIteration = cluster.endIteration.bind(cluster);
    cluster.endIteration = (id) => {
      if (id === leader && cluster.node(id).topology.phase === 'switch')
        answer ??= client.send('MULTI', `INCR ${near}`, `INCR ${far}`, 'EXEC');
      return endIteration(id);
    };
    advanceUntil(cluster, () => answer?.pending === false);
    assert.equal(shown(answer!), '*2|:2|:2|');
    cluster.finish();
  });

  it('is handed over at once although a script that has borrowed it is listing keys', () => {
    const { cluster, keys, wide } = copying();
    const near = keys.find(({ from, to }) => from === wide && to === undefined)!.key;
    const far = keys.find(({ from, to }) => from !== wide && to !== undefined && to !== wide)!.key;
    const leader = leaderOf(cluster, near)!;
    const client = new PumpedClient(cluster, leader);
    assert.equal(client.askAndWait(`MSET ${near} 1 ${far} 1`), '+OK|');
    // A script is running at every tick, and so when `switch` is proposed. Its listing then waits for the handover.
    const script = "redis.call('KEYS','*');return(redis.call('INCR',KEYS[2]))";
    for (let count = 2; cluster.node(leader).topology.phase === 'copy'; count++) {
      const answer = client.send(`EVAL ${script} 2 ${near} ${far}`);
      cluster.advance(50, 50);
      assert.deepEqual([awaitReply(cluster, answer, 500), count < 100], [`:${count}|`, true]);
    }
    cluster.finish();
  });

  it('shows no partial transaction at a node that receives its rows from the new group first', () => {
    const { cluster, keys } = copying('n4');
    const readerOf = ({ from, to }: (typeof keys)[number]) =>
      to?.candidates[0] === from.candidates[0]
        ? undefined
        : from.candidates.slice(1).find((id) => to?.candidates.slice(1).includes(id));
    const stayingIn = (group: (typeof keys)[number]['from']) =>
      keys.find(({ from, to }) => from === group && to === undefined);
    const moving = keys.find((each) => readerOf(each) !== undefined && stayingIn(each.from) !== undefined)!;
    const staying = stayingIn(moving.from)!;
    const [leader, reader] = [leaderOf(cluster, moving.key)!, readerOf(moving)!];
    const writer = new PumpedClient(cluster, leader);
    writer.askAndWait(`MSET ${moving.key} 1 ${staying.key} 1`);
    cluster.hold(leader, reader);
    const read = new PumpedClient(cluster, reader).send(`MGET ${moving.key} ${staying.key}`);
    cluster.pump();
    writer.askAndWait(`MSET ${moving.key} 2 ${staying.key} 2`);
    cluster.releaseAll();
    assert.match(awaitReply(cluster, read), /^\*2\|\$1\|(\d)\|\$1\|\1\|$/);
    cluster.finish();
  });

  it('is not updated from the overlay of its former leader, which borrows it while its disk is stalled', () => {
    const { cluster, keys, wide } = copying();
    const near = keys.find(({ from, to }) => from === wide && to === undefined)!.key;
    const leader = leaderOf(cluster, near)!;
    const moving = keys.find(({ from, to }) => from === wide && to && to.candidates[0] !== leader)!;
    const [key, owner] = [moving.key, moving.to!.candidates[0]!];
    const [client, other] = [new PumpedClient(cluster, leader), new PumpedClient(cluster, owner)];
    // The disk stores the epoch `switch`, and nothing after it.
    const { storage, events } = cluster.machine(leader);
    events.push = (event) => {
      storage.automatic &&= event !== 'topology-learned';
      return 0;
    };
    advanceUntil(cluster, () => !storage.automatic);
    assert.equal(client.askAndWait(`INCR ${key}`), ':1|');
    storage.complete();
    assert.equal(other.askAndWait(`GET ${key}`), '$1|1|');
    advanceUntil(cluster, () => cluster.ids.every((id) => cluster.node(id).topology.phase === 'switch'));
    cluster.advance(100);
    cluster.hold(leader, owner);
    const exec = client.send('MULTI', `INCR ${near}`, `INCR ${key}`, 'EXEC');
    cluster.pump();
    const { length } = cluster.waiting(leader, owner);
    // The copy of the increment queues behind that of another key.
    assert.equal(other.ask(`SET {${key}}other 1`), '+OK|');
    assert.equal(other.ask(`INCR ${key}`), ':2|');
    for (let left = length; left > 0; left--) cluster.deliver(leader, owner);
    cluster.advance(150);
    storage.automatic = true;
    storage.complete();
    cluster.releaseAll();
    assert.equal(awaitReply(cluster, exec), '*2|:1|:3|');
  });
});

describe('a borrowed row that an older one keeps in the overlay', () => {
  it('no longer counts as the latest version once it is delivered', () => {
    const overlay = new Overlay();
    const rowKey = rowKeyOf('key');
    const rowOf = (byte: number) => ({ rowKey, row: Uint8Array.of(byte), base: undefined, isSiteRow: false });
    const [own, first, second] = [rowOf(1), rowOf(2), rowOf(3)];
    for (const row of [own, first, second]) overlay.add(row, 1, -1);
    overlay.remove([first]);
    assert.equal(overlay.get(rowKey)!.derivedAt, -1);
    overlay.remove([second]);
    assert.equal(overlay.get(rowKey)!.derivedAt, undefined);
  });
});

describe('a change that is forced back to `copy` while others are in `switch`', () => {
  const [old, next] = [
    ['n1', 'n2', 'n3'],
    ['n4', 'n5', 'n6'],
  ];

  /** n4 has acknowledged a write that the old group lacks, and cannot deliver it. */
  function forced(): MovingPartitionCluster {
    const cluster = new MovingPartitionCluster(3, options, { old, next, members: [...old, ...next, 'n7'] });
    cluster.kill('n7');
    const client = new PumpedClient(cluster, 'n4');
    assert.equal(client.askAndWait('SET key old'), '+OK|');
    cluster.advance(50);
    for (const from of next) for (const to of old) cluster.hold(from, to);
    assert.equal(client.askAndWait('SET key new'), '+OK|');
    const value = encodeTopology(forceRemove(cluster.epochs[1]!, ['n7'], 2, 0).topology);
    for (const id of [...old, ...next]) {
      for (const to of old) if (next.includes(id)) cluster.drop(id, to);
      cluster.node(id).frame(
        'n7',
        cluster.forge('n7', id, (writer) => writeTopology(writer, value)),
      );
    }
    cluster.pump();
    for (const from of ['n5', 'n6']) for (const to of old) cluster.release(from, to);
    return cluster;
  }

  function ask(cluster: MovingPartitionCluster, request: TopologyRequest) {
    const call = cluster.call<never>(request.kind);
    cluster.node('n5').changeTopology(request, call.done);
    return call;
  }

  it('can be cancelled', () => {
    const cluster = forced();
    const cancel = ask(cluster, { kind: 'cancel' });
    cluster.advance(300, 10);
    for (const to of old) cluster.drop('n4', to);
    cluster.releaseAll();
    advanceUntil(cluster, () => cancel.isDone);
    assert.equal(cancel.error, undefined);
    const { phase, read } = cancel.value as Topology;
    assert.deepEqual([phase, read.preferenceListOfPartition(0)], ['steady', old]);
    assert.equal(new PumpedClient(cluster, 'n1').askAndWait('GET key'), '$3|new|');
  });

  it('stays in `copy` after a cancel until the new group has delivered its rows back', () => {
    const cluster = forced();
    for (const id of ['n4', 'n6']) cluster.kill(id);
    const cancel = ask(cluster, { kind: 'cancel' });
    advanceUntil(cluster, () => cancel.isDone);
    assert.match(cancel.error!.message, /is being rolled back/);
    assert.equal(cluster.node('n5').topology.phase, 'copy');
    cluster.releaseAll();
    for (const id of ['n4', 'n6']) cluster.restart(id, undefined, cluster.node('n5').topology);
    advanceUntil(cluster, () => cluster.node('n1').topology.phase === 'steady', 10_000);
    assert.equal(new PumpedClient(cluster, 'n1').askAndWait('GET key'), '$3|new|');
  });
});

describe('a read between two writes of a pipeline', () => {
  it('does not see the second if the epoch changes while its group has no leader', () => {
    const cluster = new MovingPartitionCluster(1, options);
    elect(cluster, 'n1', 'key');
    const client = new PumpedClient(cluster, 'n4');
    client.askAndWait('SET key 0');
    // The commands queue behind EXEC, and then start together.
    const exec = client.send('MULTI', 'INCR key', 'EXEC');
    const answers = client.sendAll(['SET key 1', 'GET key', 'SET key 2']);
    while (exec.pending) assert.ok(deliverOne(cluster));
    cluster.hold('n1', 'n4');
    cluster.pump();
    for (const id of ['n2', 'n3']) cluster.hold('n4', id);
    cluster.kill('n1');
    cluster.advance(10);
    cluster.learn(2, 'n4');
    cluster.releaseAll();
    assert.deepEqual(awaitReplies(cluster, answers), ['+OK|', '$1|1|', '+OK|']);
  });

  it('does not fall back to plain quorums, which may have the second', () => {
    const cluster = new MovingPartitionCluster(1, { ...options, policy: 'PA/EC' });
    elect(cluster, 'n1', 'key');
    cluster.mustWrite('n4', 'key', '0');
    const ordered = { ...REQUEST_DEFAULTS, order: new ConnectionOrder() };
    cluster.hold('n1', 'n4');
    const first = cluster.write('n4', 'key', '1', ordered);
    cluster.pump();
    const read = cluster.read('n4', 'key', ordered);
    const second = cluster.write('n4', 'key', '2', ordered);
    cluster.advance(50);
    while (!first.isDone) cluster.deliver('n1', 'n4');
    cutBetween(cluster, 'n4', 'n1', 'n2');
    cluster.advance(100);
    cluster.releaseAll();
    cluster.healAll();
    advanceUntil(cluster, () => read.isDone && second.isDone);
    assert.deepEqual([textOf(read.value), second.error], ['1', undefined]);
  });
});

describe('requests that wait for those of an earlier epoch', () => {
  it('include those that a change of policy has held since then', () => {
    const cluster = new MovingPartitionCluster(1, options);
    cluster.advance(200);
    elect(cluster, 'n1', 'a');
    const [client, other] = [new PumpedClient(cluster, 'n2'), new PumpedClient(cluster, 'n3')];
    client.askAndWait('SET a 0');
    other.askAndWait(['SET', 'big', new Uint8Array(900_000)]);
    cluster.advance(100);
    // The first SET will wait until the client has read this large reply.
    client.askAndWait('INCR n', 'GET big');
    const { link } = client.client.session;
    link.hasRoom = () => false;
    other.send('DURE.POLICY SET job: PA/EL');
    const { policies } = cluster.node('n2').groups.environment.lane('cluster').node;
    while (policies.moving === MovingKeys.NONE) cluster.hop();
    const answers = client.sendAll(['SET a first', 'GET job:x', 'SET a second']);
    cluster.learn(2);
    cluster.advance(20);
    link.hasRoom = () => true;
    cluster.advance(500, 5);
    assert.deepEqual(answers.map(shown), ['+OK|', '$-1|', '+OK|']);
    assert.equal(other.askAndWait('GET a'), '$6|second|');
  });

  it("are not overtaken by a request that the first one's failure triggers", () => {
    const cluster = new MovingPartitionCluster(1, options);
    elect(cluster, 'n1', 'key');
    cluster.mustWrite('n4', 'key', '0');
    const ordered = { ...REQUEST_DEFAULTS, order: new ConnectionOrder() };
    cluster.hold('n1', 'n4');
    cluster.write('n4', 'key', '1', ordered);
    cluster.pump();
    cluster.learn(2);
    const late = cluster.call<never>('late read', () => cluster.write('n4', 'key', '3', ordered));
    cluster.node('n4').read('key', { ...ordered, timeoutMs: 1 }, late.done);
    cluster.write('n4', 'key', '2', ordered);
    cluster.advanceClocks(2);
    cluster.releaseAll();
    cluster.pump();
    cluster.finish();
    assert.equal(late.error?.code, 'deadline-exceeded');
    assert.equal(cluster.mustRead('n4', 'key'), '3');
  });
});

describe('two writes of a pipeline keep their order if the first key leaves their group', () => {
  for (const isBehindOther of [false, true])
    it(
      isBehindOther ? 'while they wait for a request of an earlier epoch' : 'while they share a request',
      () => {
        const { cluster, keys } = copying();
        const stayerOf = (group: unknown) => keys.find(({ from, to }) => from === group && to === undefined);
        const moving = keys.find(({ from, to }) => to !== undefined && stayerOf(from) !== undefined)!;
        const staying = stayerOf(moving.from)!;
        const origin = cluster.ids.find(
          (id) => ![moving.from, moving.to!].some(({ members }) => members.includes(id)),
        )!;
        const ordered = { ...REQUEST_DEFAULTS, order: new ConnectionOrder() };
        assert.equal(cluster.mustRead(origin, staying.key), undefined);
        const leader = leaderOf(cluster, staying.key)!;
        const step = (): void => {
          if (deliverOne(cluster)) return;
          cluster.advanceClocks(5);
          for (const id of cluster.ids) cluster.node(id).tick();
        };
        const hasSwitched = (id: string): boolean => cluster.node(id).topology.phase !== 'copy';
        for (let steps = 0; !cluster.ids.some(hasSwitched) && steps < 10_000; steps++) step();
        assert.ok(!hasSwitched(origin));
        cluster.hold(origin, leader);
        if (isBehindOther) {
          cluster.node(origin).read(staying.key, ordered, assert.ifError);
          // The read counts as made before `copy`.
          ordered.order.epoch--;
        }
        const [first, second] = [moving, staying].map(({ key }) => cluster.write(origin, key, 'v', ordered));
        cluster.endIteration(origin);
        advanceUntil(cluster, () => hasSwitched(origin) && hasSwitched(leader));
        assert.ok(!first!.isDone);
        cluster.releaseAll();
        const isExecuted = (id: string): boolean =>
          cluster.node(id).groups.unapplied.includes(rowKeyOf(staying.key)) ||
          cluster.stored(id, staying.key) !== undefined;
        for (let steps = 0; !first!.isDone && steps < 10_000; steps++) {
          assert.ok(!cluster.ids.some(isExecuted), 'the second write has not overtaken the first');
          step();
        }
        advanceUntil(cluster, () => second!.isDone);
        assert.deepEqual([first!.error, second!.error], [undefined, undefined]);
      },
    );
});
