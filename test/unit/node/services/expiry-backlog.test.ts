/** No `expired` event is lost when nodes restart, flap, join or leave while many keys are due. */

import assert from 'node:assert/strict';
import { describe, mock, test } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY } from '../../../../src/node/api/events.ts';
import { type Message, TOPIC_CHANNEL } from '../../../../src/node/api/pubsub.ts';
import { Reads } from '../../../../src/node/requests/reads.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { type PumpedOptions, pumpedMember, textBody } from '../../../support/pumped-cluster.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const keyCount = 120;
const stepMs = 100;

/** A cluster in which many keys of n1 are about to expire. A node reports one in each step, so that takes 12 s. */
class Expiring {
  readonly cluster: TopologyCluster;
  readonly events: string[] = [];

  constructor(options: PumpedOptions = {}, subscriber = 'n3') {
    const cluster = new TopologyCluster({ partitionCount: 16, limits: { requestsMax: 16 }, ...options });
    this.cluster = cluster;
    cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('Ex')]]), assert.ifError);
    const take = ({ payload }: Message): void => void this.events.push(byteString(payload));
    cluster.node(subscriber).pubsub.subscribe(TOPIC_CHANNEL, ['__keyevent@0__:expired'], { take }, () => {});
    const body = { ...textBody('x'), expireAt: cluster.machine('n1').clock.wallMs + 1000 };
    for (let at = 0, left = keyCount; left > 0; at++) {
      if (cluster.table.preferenceList(slotOf(`k${at}`))[0] !== 'n1') continue;
      cluster.node('n1').write(`k${at}`, body, {}, (error) => assert.ifError(error));
      cluster.pump();
      left--;
    }
  }

  get missing(): number {
    return keyCount - new Set(this.events).size;
  }

  advance(ms: number): void {
    this.cluster.advance(ms, stepMs);
  }

  restart(id: string, how: 'crash' | 'stop', downMs: number): void {
    assert.ok(this.missing > 0, 'events are outstanding');
    if (how === 'stop') {
      this.cluster.node(id).stop();
      this.cluster.pump();
    }
    this.cluster.kill(id);
    this.advance(downMs);
    this.cluster.restart(id);
  }

  /** Waits for the outstanding events, and for any repeats. */
  finish(): { lost: number; repeated: number } {
    for (let passed = 0; this.missing > 0 && passed < 40_000; passed += 1000) this.advance(1000);
    for (let count = -1; count !== this.events.length; this.advance(6000)) count = this.events.length;
    return { lost: this.missing, repeated: this.events.length - keyCount + this.missing };
  }

  assertNoneLost(repeatsMax = 10): void {
    const { lost, repeated } = this.finish();
    assert.equal(lost, 0, `${lost} of ${keyCount} events are lost`);
    assert.ok(repeated <= repeatsMax, `${repeated} events are repeated`);
  }
}

describe('a backlog of expired events', () => {
  test('is reported once without a fault, however long it takes', () => {
    new Expiring().assertNoneLost(0);
  });

  for (const how of ['crash', 'stop'] as const) {
    for (const [atMs, downMs] of [
      [900, 200],
      [1200, 0],
      [1200, 4000],
      [6000, 0],
      [6000, 15_000],
    ] as const) {
      test(`survives a ${how} of the first replica at ${atMs} ms, for ${downMs} ms`, () => {
        const run = new Expiring();
        run.advance(atMs);
        run.restart('n1', how, downMs);
        run.assertNoneLost();
      });
    }
  }

  test('survives a restart with five nodes and a leaderless policy', () => {
    const run = new Expiring({ nodes: 5, policy: { r: 1, w: 1, strict: false } }, 'n5');
    run.advance(1200);
    run.restart('n1', 'crash', 4000);
    run.assertNoneLost();
  });

  test('survives a member that restarts again and again', () => {
    const run = new Expiring();
    for (let round = 0; round < 6; round++) {
      run.advance(1200);
      run.restart('n1', 'crash', 300 * round);
    }
    run.assertNoneLost(20);
  });

  test('survives a member whose connections come and go', () => {
    const run = new Expiring({ policy: { r: 1, w: 1, strict: false } });
    for (let round = 0; round < 5; round++) {
      run.advance(1500);
      run.cluster.isolate('n1');
      run.advance(1000 * round);
      run.cluster.healAll();
    }
    run.assertNoneLost(keyCount);
  });

  for (const mutant of [undefined, 'expiry-backlog-not-shared']) {
    test(`${mutant === undefined ? 'survives' : `mutant ${mutant}: is lost in`} a restart of each replica in turn`, async () => {
      const run = new Expiring({ replicas: 2, ...(await nodesWithMutant(mutant)) });
      for (const id of ['n1', 'n2']) {
        run.advance(2000);
        run.restart(id, 'stop', 500);
      }
      if (mutant === undefined) run.assertNoneLost();
      else assert.ok(run.finish().lost > 0);
    });
  }

  test('waits for a broken connection to the node of the subscriber', () => {
    const run = new Expiring({ nodes: 4, replicas: 2 }, 'n4');
    run.cluster.disableDetours();
    run.advance(2000);
    run.cluster.cut('n1', 'n4');
    run.advance(600);
    run.cluster.healAll();
    run.assertNoneLost();
  });

  for (const [fault, mutant] of [
    ['a broken connection', undefined],
    ['a lost frame', undefined],
    ['a lost frame', 'expiry-in-doubt-confirmed'],
  ] as const) {
    const outcome = mutant === undefined ? 'survives' : `mutant ${mutant}: loses an event in`;
    test(`${outcome} ${fault} on the way to the node of the subscriber`, async () => {
      const run = new Expiring({ nodes: 4, replicas: 2, ...(await nodesWithMutant(mutant)) }, 'n4');
      const { cluster } = run;
      cluster.disableDetours();
      run.advance(2000);
      cluster.hold('n1', 'n4');
      const { published } = cluster.node('n1').pubsub.stats;
      advanceUntil(cluster, () => cluster.node('n1').pubsub.stats.published > published);
      if (fault === 'a lost frame') cluster.dropWithGap('n1', 'n4');
      else cluster.cut('n1', 'n4');
      cluster.releaseAll();
      run.advance(200);
      cluster.healAll();
      if (mutant === undefined) run.assertNoneLost();
      else assert.ok(run.finish().lost > 0);
    });
  }

  test('waits for a connection to the node of the subscriber that breaks while a key is being read', () => {
    const run = new Expiring(
      { nodes: 4, replicas: 2, policy: { r: 2, w: 2, strict: false, leaderless: true } },
      'n4',
    );
    const { cluster } = run;
    cluster.disableDetours();
    run.advance(2000);
    for (const id of ['n2', 'n3', 'n4']) cluster.hold(id, 'n1');
    run.advance(stepMs);
    cluster.cut('n1', 'n4');
    cluster.releaseAll();
    run.advance(600);
    cluster.healAll();
    run.assertNoneLost();
  });

  test('is read less and less often while that fails, and is reported soon after the dead replica returns', () => {
    const run = new Expiring({ policy: { r: 3, w: 3, strict: true }, limits: {} });
    const { cluster } = run;
    cluster.kill('n2');
    run.advance(20_000);
    const readVersions = mock.method(Reads.prototype, 'readVersions');
    run.advance(10_000);
    const count = readVersions.mock.callCount();
    readVersions.mock.restore();
    assert.ok(count <= 2 * keyCount, `${count} reads of ${keyCount} keys in 10 s`);
    assert.equal(run.missing, keyCount);
    cluster.restart('n2');
    advanceUntil(cluster, () => run.missing === 0);
  });

  for (const replicas of [1, 3]) {
    test(`survives a join, with ${replicas} replicas`, () => {
      const run = new Expiring({ replicas });
      run.advance(5000);
      run.cluster.add(
        'n4',
        run.cluster.mustBegin('n2', { kind: 'join', member: pumpedMember('n4', 'z', 4) }),
      );
      run.cluster.untilSteady();
      assert.ok(run.missing > 0, 'events are outstanding');
      run.assertNoneLost();
    });

    test(`survives the departure of the first replica, with ${replicas} replicas`, () => {
      const run = new Expiring({ nodes: 4, replicas });
      run.advance(5000);
      run.cluster.mustBegin('n2', { kind: 'leave', id: 'n1' });
      run.cluster.untilSteady();
      run.cluster.remove('n1');
      assert.ok(run.missing > 0, 'events are outstanding');
      run.assertNoneLost();
    });
  }
});
