/** A group whose majority have lost their disks refuses requests until an operator accepts the loss, and no other group does. */

import assert from 'node:assert/strict';
import { describe, mock, test } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import type { RequestOptions, TransactionFunction } from '../../../../src/node/api/api.ts';
import { CursorExpired, type FeedPage, type FeedRead } from '../../../../src/node/api/changes.ts';
import type { LostMajority } from '../../../../src/node/api/lost-majority.ts';
import { lossIdKey } from '../../../../src/node/repair/recovery/disk-loss.ts';
import { DiskLossDetector } from '../../../../src/node/repair/recovery/disk-loss-detector.ts';
import { policyFor } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import {
  PumpedCluster,
  type PumpedOptions,
  pumpedMember,
  textBody,
  textOf,
  updatesForTests,
} from '../../../support/pumped-cluster.ts';
import { advanceUntil, cutBetween } from '../../../support/pumped-faults.ts';
import type { UpdateFunction } from '../../../support/update-functions.ts';
import type { Call } from '../../../support/watched-calls.ts';

const refusalPattern =
  /lost (its|their) data, so acknowledged writes may be missing.*"dure node accept-loss"/;

/** Overwrites each of its keys. */
const touchAll: TransactionFunction = {
  keysOf: (keys) => keys.map((key) => byteString(key)),
  run(view, keys): null {
    for (const key of keys) view.put(byteString(key), textBody('touched'), true);
    return null;
  },
};

class LossCluster extends PumpedCluster {
  constructor(options: PumpedOptions = {}) {
    const updates = new Map<string, UpdateFunction | TransactionFunction>([
      ...updatesForTests,
      ['touch-all', touchAll],
    ]);
    super({
      partitionCount: 16,
      updates,
      ...options,
      limits: { repairIntervalMs: 60_000, ...options.limits },
    });
    this.wait(600);
  }

  wait(ms: number): void {
    this.advance(ms, 20);
  }

  ended<T>(call: Call<T>): Call<T> {
    advanceUntil(this, () => call.isDone, 10_000);
    return call;
  }

  set(id: string, key: string, text: string): void {
    assert.equal(this.ended(this.write(id, key, text)).error, undefined);
  }

  get(id: string, key: string, options?: RequestOptions): string | undefined {
    const { error, value } = this.ended(this.read(id, key, options));
    assert.equal(error, undefined, error?.message);
    return textOf(value);
  }

  /** Kills the nodes, and then starts them on empty disks. */
  wipe(...ids: readonly string[]): void {
    for (const id of ids) this.kill(id);
    for (const id of ids) this.machine(id).storage.entries.clear();
    for (const id of ids) this.restart(id);
  }

  reboot(id: string, loss?: string): void {
    this.kill(id);
    this.restart(id, loss);
  }

  get running(): readonly string[] {
    return this.ids.filter((id) => this.machine(id).running);
  }

  /** Waits until every node reports the loss. */
  untilRefusing(): LostMajority {
    const lossAt = (id: string): LostMajority | undefined => this.node(id).status().lostMajority;
    advanceUntil(
      this,
      () => this.running.every((id) => lossAt(id) !== undefined && this.node(id).cluster.hasState),
      10_000,
    );
    this.wait(300);
    return lossAt(this.running[0]!)!;
  }

  untilRebuilt(): void {
    advanceUntil(this, () => this.running.every((id) => this.node(id).status().past?.whole), 20_000);
  }

  accept(id: string, { disks }: Pick<LostMajority, 'disks'> = this.untilRefusing()): Call<never> {
    const call = this.call<never>('accept');
    this.node(id).acceptLoss(disks, call.done);
    return this.ended(call);
  }

  acceptAndRebuild(): void {
    assert.equal(this.accept(this.running[0]!).error, undefined);
    this.untilRebuilt();
  }

  assertRefused(call: Call<unknown>, outcome: 'fail' | 'none'): void {
    const { error } = this.ended(call);
    assert.match(error?.message ?? 'served', refusalPattern);
    assert.equal(error?.outcome, outcome);
  }

  assertKeyRefused(key: string): void {
    for (const id of this.running) {
      assert.equal(this.node(id).readNow(key, {}), undefined);
      this.assertRefused(this.read(id, key), 'none');
      this.assertRefused(this.write(id, key, 'refused'), 'fail');
    }
  }

  assertNeverRefused(): void {
    this.untilRebuilt();
    for (const { id, events } of this.machines.values())
      assert.ok(!events.includes('majority-lost'), `${id} has refused`);
  }

  readFeed(id: string, after: FeedRead['after']): Call<never> {
    const call = this.call<never>('read of the feed');
    this.node(id).changes.read({ after, countMax: 100 }, call.done);
    return this.ended(call);
  }

  /** Writes `old` to all replicas of the key, and then `new` to all but `behind`, which is left down. */
  writeWithout(behind: string, key: string): void {
    const writer = this.ids.find((id) => id !== behind)!;
    this.set(writer, key, 'old');
    this.wait(300);
    this.kill(behind);
    this.set(writer, key, 'new');
    this.wait(300);
  }
}

/** Returns a cluster in which n1 and n2 have lost the only copies of a write to `k`. */
function afterLostWrite(options?: PumpedOptions): LossCluster {
  const cluster = new LossCluster(options);
  cluster.writeWithout('n3', 'k');
  cluster.kill('n1');
  cluster.kill('n2');
  cluster.restart('n3');
  cluster.wipe('n1', 'n2');
  return cluster;
}

describe('two lost disks of three', () => {
  test('make every node refuse every kind of request, until an operator accepts the loss', () => {
    const cluster = afterLostWrite();
    const loss = cluster.untilRefusing();
    assert.deepEqual(loss.groups, [{ members: ['n1', 'n2', 'n3'], lost: ['n1', 'n2'], partitions: 16 }]);
    cluster.assertKeyRefused('k');
    for (const id of cluster.ids) {
      cluster.assertRefused(cluster.scan(id, 0, 10), 'none');
      cluster.assertRefused(cluster.count(id), 'none');
      cluster.assertRefused(cluster.flush(id), 'fail');
      const snapshot = cluster.call<never>('snapshot');
      cluster.node(id).readSnapshot(snapshot.done);
      cluster.assertRefused(snapshot, 'none');
      const { verdict, reasons } = cluster.node(id).status();
      assert.deepEqual([verdict, reasons.map(({ code }) => code)], ['critical', ['majority-lost']]);
      assert.equal(cluster.machine(id).events.filter((event) => event === 'majority-lost').length, 1);
    }
    cluster.acceptAndRebuild();
    for (const id of cluster.ids) {
      assert.equal(cluster.get(id, 'k'), 'old');
      assert.equal(cluster.node(id).status().lostMajority, undefined);
    }
    cluster.wait(200);
    for (const { storage } of cluster.machines.values()) assert.equal(storage.entries.has(lossIdKey), false);
    cluster.finish();
  });

  test('are served from the survivor by the mutant', async () => {
    const cluster = afterLostWrite(await nodesWithMutant('lost-majority-serves'));
    cluster.untilRebuilt();
    assert.equal(cluster.get('n3', 'k'), 'old');
  });

  test('are refused by a survivor that has led all the time', () => {
    const cluster = new LossCluster();
    cluster.set('n1', 'k', 'v');
    const leader = cluster.node('n1').leaderOf(cluster.ids)!;
    cluster.wipe(...cluster.ids.filter((id) => id !== leader));
    cluster.untilRefusing();
    cluster.assertKeyRefused('k');
    cluster.acceptAndRebuild();
    assert.equal(cluster.get('n1', 'k'), 'v');
  });

  test('stay refused through restarts of each node, and of all', () => {
    const cluster = afterLostWrite();
    const { disks } = cluster.untilRefusing();
    for (const ids of [['n1'], ['n3'], cluster.ids]) {
      for (const id of ids) cluster.kill(id);
      for (const id of ids) cluster.restart(id);
      assert.deepEqual(cluster.untilRefusing().disks, disks);
      cluster.assertKeyRefused('k');
    }
    cluster.acceptAndRebuild();
    for (const id of cluster.ids) cluster.reboot(id);
    cluster.untilRebuilt();
    assert.equal(cluster.get('n2', 'k'), 'old');
  });

  test('lose nothing if one of them is put back before the acceptance', () => {
    const cluster = new LossCluster();
    cluster.writeWithout('n3', 'k');
    const disk = new Map(cluster.machine('n1').storage.entries);
    cluster.kill('n1');
    cluster.kill('n2');
    cluster.restart('n3');
    cluster.wipe('n1', 'n2');
    cluster.untilRefusing();
    cluster.kill('n1');
    cluster.machine('n1').storage = new ManualStorage(true, disk);
    cluster.restart('n1');
    cluster.wait(1500);
    cluster.acceptAndRebuild();
    assert.equal(cluster.get('n3', 'k'), 'new');
  });

  test('leave the keys of an available policy available', () => {
    const cluster = afterLostWrite();
    cluster.untilRefusing();
    for (const preset of ['PA/EL', 'PA/EC'] as const) {
      const options = { policy: policyFor(preset, 3) };
      assert.equal(cluster.ended(cluster.write('n1', preset, 'v', options)).error, undefined);
      cluster.wait(500);
      for (const id of cluster.ids) assert.equal(cluster.get(id, preset, options), 'v');
    }
  });

  test('keep the survivor from being replaced or removed', () => {
    const cluster = new LossCluster({ nodes: 5, hasHttpPorts: true, limits: { replaceAfterMs: 1000 } });
    const [first, second, survivor] = cluster.table.preferenceList(slotOf('k'));
    cluster.set(first!, 'k', 'v');
    cluster.wipe(first!, second!);
    cluster.untilRefusing();
    cluster.kill(survivor!);
    cluster.wait(12_000);
    const removal = cluster.call<never>('removal');
    cluster.node(first!).changeTopology({ kind: 'remove', ids: [survivor!] }, removal.done);
    assert.notEqual(cluster.ended(removal).error, undefined);
    assert.ok(cluster.node(first!).topology.has(survivor!));
    cluster.restart(survivor!);
    cluster.wait(1500);
    cluster.acceptAndRebuild();
    assert.equal(cluster.get(first!, 'k'), 'v');
  });
});

describe('a joined node that starts again with the epoch of its admission', () => {
  const delays: Record<string, (cluster: LossCluster) => void> = {
    'learns the latest epoch late': (cluster) => {
      for (const id of ['n1', 'n2', 'n3']) cluster.hold(id, 'n4');
      cluster.wait(500);
      const { topology } = cluster.node('n4');
      assert.deepEqual(
        [topology.phase, cluster.machine('n4').events.includes('disk-lost-rows')],
        ['enrol', true],
      );
      cluster.releaseAll();
    },
    'finds the loss while it stores the latest epoch': (cluster) => {
      const answers = mock.method(DiskLossDetector.prototype, 'message', () => {});
      cluster.wipe('n4');
      const { storage, events } = cluster.machine('n4');
      events.length = 0;
      storage.automatic = false;
      advanceUntil(cluster, () => {
        if (events.includes('topology-learned')) answers.mock.restore();
        else if (storage.pending.length > 0) storage.complete();
        return events.includes('disk-lost-rows');
      });
      assert.equal(cluster.node('n4').topology.phase, 'enrol');
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    },
    'restarts without peers': (cluster) => {
      cutBetween(cluster, 'n4', 'n1', 'n2', 'n3');
      cluster.reboot('n4');
      cluster.wait(1500);
      cluster.healAll();
    },
  };
  for (const [name, delay] of Object.entries(delays)) {
    test(`counts as lost, although it had no partitions then, and ${name}`, () => {
      const cluster = new LossCluster();
      const join = cluster.call<never>('join');
      cluster.node('n1').changeTopology({ kind: 'join', member: pumpedMember('n4') }, join.done);
      cluster.ended(join);
      cluster.add('n4', cluster.node('n1').topology);
      advanceUntil(
        cluster,
        () => cluster.ids.every((id) => cluster.node(id).topology.phase === 'steady'),
        20_000,
      );
      const replicasOf = (key: string): readonly string[] =>
        cluster.node('n1').topology.read.preferenceList(slotOf(key));
      const key = Array.from({ length: 100 }, (_, at) => `key ${at}`).find((each) =>
        replicasOf(each).includes('n4'),
      )!;
      const [behind, other] = replicasOf(key).filter((id) => id !== 'n4') as [string, string];
      cluster.writeWithout(behind, key);
      cluster.kill(other);
      cluster.kill('n4');
      cluster.restart(behind);
      cluster.wipe('n4');
      delay(cluster);
      cluster.wipe(other);
      assert.deepEqual(
        cluster.untilRefusing().disks.map(({ node }) => node),
        [other, 'n4'],
      );
      cluster.assertKeyRefused(key);
    });
  }
});

describe('the acceptance', () => {
  test('begins one new generation of the change feed, which refuses the old cursors', () => {
    const cluster = new LossCluster();
    const enabling = cluster.call<never>('enable');
    cluster.node('n1').changes.enable({}, enabling.done);
    assert.equal(cluster.ended(enabling).error, undefined);
    cluster.writeWithout('n3', 'k');
    const { cursor, records } = cluster.readFeed('n1', 'oldest').value as FeedPage;
    assert.equal(records.length, 2);
    cluster.kill('n1');
    cluster.kill('n2');
    cluster.restart('n3');
    cluster.wipe('n1', 'n2');
    const loss = cluster.untilRefusing();
    cluster.assertRefused(cluster.readFeed('n3', cursor), 'none');
    for (const id of ['n3', 'n1']) assert.equal(cluster.accept(id, loss).error, undefined);
    cluster.untilRebuilt();
    advanceUntil(cluster, () =>
      cluster.ids.every((id) => cluster.node(id).changes.status?.floor !== undefined),
    );
    for (const id of cluster.ids) {
      assert.equal(cluster.node(id).changes.status?.generation, 2);
      const { error } = cluster.readFeed(id, cursor);
      assert.ok(error instanceof CursorExpired, error?.message ?? 'a page');
    }
    cluster.set('n2', 'k', 'later');
    assert.equal((cluster.readFeed('n1', 'oldest').value as FeedPage).records.length, 1);
  });

  test('covers neither a loss that the operator has not seen, nor a later one', () => {
    const cluster = afterLostWrite();
    const seen = cluster.untilRefusing();
    cluster.wipe('n2');
    cluster.wait(1500);
    assert.match(cluster.accept('n3', seen).error?.message ?? '', /no group waits .* at n2/);
    assert.equal(cluster.accept('n3', { disks: seen.disks.slice(0, 1) }).error, undefined);
    cluster.wait(1500);
    cluster.assertKeyRefused('k');
    cluster.acceptAndRebuild();
    cluster.wipe('n1', 'n2');
    assert.equal(cluster.untilRefusing().disks.length, 2);
    cluster.assertKeyRefused('k');
  });
});

describe('a second disk that is lost', () => {
  /** n1 has its log back. It and n3 have skipped the write, and cannot fetch it, because the scans of n2 never end. */
  function lostDuringRebuild(options?: PumpedOptions): LossCluster {
    const cluster = new LossCluster({ ...options, limits: { logBytesMax: 0 } });
    cluster.writeWithout('n3', 'k');
    for (let round = 0; round < 3; round++) {
      cluster.set('n1', 'other', 'v');
      cluster.wait(500);
    }
    const { storage } = cluster.machine('n2');
    storage.range = () => {};
    cluster.restart('n3');
    cluster.wipe('n1');
    const { replicas } = cluster.node('n1').groups.members;
    advanceUntil(cluster, () => replicas.every(({ log }) => log.commit > 0 && !log.isRecovering), 10_000);
    cluster.wait(300);
    cluster.wipe('n2');
    return cluster;
  }

  test('before the first is rebuilt makes the group refuse', () => {
    const cluster = lostDuringRebuild();
    cluster.wait(8000);
    assert.deepEqual(cluster.untilRefusing().groups[0]?.lost, ['n1', 'n2']);
    assert.match(cluster.ended(cluster.read('n3', 'k')).error?.message ?? 'served', refusalPattern);
  });

  test('before the first is rebuilt goes unnoticed by the mutant', async () => {
    const cluster = lostDuringRebuild(await nodesWithMutant('rebuilt-from-lost-disk'));
    cluster.untilRebuilt();
    assert.equal(cluster.get('n3', 'k'), 'old');
  });

  test('as soon as the first is reported rebuilt does not', () => {
    const cluster = new LossCluster();
    cluster.set('n1', 'k', 'v');
    for (const id of [...cluster.ids, 'n1']) {
      cluster.wipe(id);
      cluster.untilRebuilt();
    }
    cluster.assertNeverRefused();
    assert.equal(cluster.get('n1', 'k'), 'v');
  });
});

describe('two disks of three that report a power cut', () => {
  type Images = ReadonlyMap<string, ManualStorage['entries']>;

  function imagesOf(cluster: LossCluster): Images {
    return new Map(['n1', 'n2'].map((id) => [id, new Map(cluster.machine(id).storage.entries)]));
  }

  /** Under `interval` durability, the image of a running machine has the boot marker of a power cut. */
  function restore(cluster: LossCluster, images: Images): void {
    for (const id of images.keys()) cluster.kill(id);
    cluster.storageTraits = { isLossCertain: false };
    for (const [id, image] of images) {
      cluster.machine(id).storage = new ManualStorage(true, new Map(image));
      cluster.restart(id, 'the last writes may be missing');
    }
  }

  function writeAfter(cluster: LossCluster, ms: number): void {
    cluster.advanceClocks(ms);
    cluster.wait(500);
    cluster.set('n3', 'k', 'new');
    cluster.wait(500);
  }

  for (const isLost of [false, true])
    for (const isLate of [false, true]) {
      const ageMs = isLost ? 61_000 : 55_000;
      test(`are ${isLost ? '' : 'not '}lost if ${ageMs} ms behind${isLate ? ', also after a restart without the survivor' : ''}`, () => {
        const cluster = new LossCluster({ durability: 'interval' });
        cluster.set('n1', 'k', 'old');
        cluster.wait(300);
        const images = imagesOf(cluster);
        writeAfter(cluster, ageMs);
        if (isLate) cluster.kill('n3');
        restore(cluster, images);
        if (isLate) {
          cluster.wait(1500);
          cluster.reboot('n1');
          cluster.reboot('n2', 'the last writes may be missing');
          cluster.restart('n3');
        }
        if (isLost) {
          cluster.untilRefusing();
          cluster.assertKeyRefused('k');
          cluster.acceptAndRebuild();
        } else cluster.assertNeverRefused();
        assert.equal(cluster.get('n1', 'k'), 'new');
      });
    }

  test('count as one loss each, although a member answers only after a further restart', () => {
    const cluster = new LossCluster({ nodes: 5, durability: 'interval' });
    const key = cluster.keyOf('n1');
    cluster.set('n1', key, 'old');
    cluster.wait(300);
    const image = new Map([...imagesOf(cluster)].slice(0, 1));
    writeAfter(cluster, 61_000);
    cluster.set('n1', key, 'new');
    cluster.wait(500);
    cluster.kill('n5');
    restore(cluster, image);
    cluster.wait(1500);
    const { generation } = cluster.node('n1').groups.environment.context.identity;
    cluster.reboot('n1');
    cluster.restart('n5');
    cluster.untilRebuilt();
    assert.equal(cluster.node('n1').groups.environment.context.identity.generation, generation);
  });

  test('need a new acceptance if they are images from the time of an accepted loss', () => {
    const cluster = afterLostWrite({ durability: 'interval' });
    cluster.untilRefusing();
    const images = imagesOf(cluster);
    cluster.acceptAndRebuild();
    writeAfter(cluster, 61_000);
    restore(cluster, images);
    assert.equal(cluster.untilRefusing().disks.length, 2);
  });
});

describe('five nodes', () => {
  test('let a replica catch up while a lost one waits for an absent member', () => {
    const cluster = new LossCluster({ nodes: 5, replicas: 5, limits: { logBytesMax: 0 } });
    cluster.writeWithout('n2', 'k');
    for (let round = 0; round < 3; round++) {
      cluster.set('n1', 'other', 'v');
      cluster.wait(500);
    }
    cluster.kill('n5');
    cluster.wipe('n1');
    cluster.restart('n2');
    const replica = cluster.node('n2').groups.members.replicas[0]!;
    advanceUntil(cluster, () => !replica.isComplete);
    advanceUntil(cluster, () => !replica.isCatchingUp);
    assert.equal(replica.hasRows, true);
  });

  test('refuse only what needs a group with both lost disks', () => {
    const cluster = new LossCluster({ nodes: 5 });
    const replicasOf = (key: string): readonly string[] => cluster.table.preferenceList(slotOf(key));
    const keys = Array.from({ length: 100 }, (_, at) => `key ${at}`);
    // The wide group stays able to serve.
    const wide = cluster.table.preferenceList(0);
    const isHit = (key: string, pair: readonly string[]): boolean =>
      pair.every((id) => replicasOf(key).includes(id));
    const pair = keys
      .map((key) => replicasOf(key).slice(0, 2))
      .find((ids) => !ids.every((id) => wide.includes(id)))!;
    const hit = keys.find((key) => isHit(key, pair))!;
    const spared = keys.filter((key) => !isHit(key, pair));
    const wideOptions = { spansSlots: true };
    for (const key of [hit, ...spared]) cluster.set('n1', key, 'v');
    cluster.wipe(...pair);
    const { partitions } = cluster.untilRefusing();
    assert.ok(partitions > 0 && partitions < 16);
    cluster.assertKeyRefused(hit);
    for (const key of spared) assert.equal(cluster.get('n1', key), 'v');
    for (const id of cluster.ids) {
      cluster.assertRefused(
        cluster.update(id, spared[0]!, 'touch-all', [spared[0]!, hit], wideOptions),
        'fail',
      );
      cluster.assertRefused(cluster.count(id), 'none');
    }
    cluster.acceptAndRebuild();
    for (const key of [hit, spared[0]!]) assert.equal(cluster.get('n1', key), 'v');
  });

  test('count a removed member as a lost disk', () => {
    const cluster = new LossCluster({ nodes: 5 });
    const [removed, wiped, survivor] = cluster.table.preferenceList(slotOf('k')) as [string, string, string];
    cluster.set(survivor, 'k', 'v');
    cluster.wait(300);
    cluster.kill(removed);
    cluster.kill(wiped);
    const removal = cluster.call<never>('removal');
    cluster.node(survivor).changeTopology({ kind: 'remove', ids: [removed] }, removal.done);
    assert.equal(cluster.ended(removal).error, undefined);
    cluster.wipe(wiped);
    const { groups, disks } = cluster.untilRefusing();
    assert.deepEqual([groups[0]?.lost, disks.map(({ node }) => node)], [[removed, wiped].sort(), [wiped]]);
    cluster.assertKeyRefused('k');
    cluster.acceptAndRebuild();
    advanceUntil(cluster, () => cluster.node(survivor).topology.phase === 'steady', 20_000);
    assert.equal(cluster.get(wiped, 'k'), 'v');
  });
});

describe('the number of lost disks that make a group refuse', () => {
  const sites = { nodes: 7, sites: ['a', 'a', 'a', 'b', 'b', 'b', 'w'], witness: 'w' };
  const cases: readonly [name: string, options: PumpedOptions, majority: number][] = [
    ['one replica', { nodes: 3, replicas: 1 }, 1],
    ['two replicas', { nodes: 3, replicas: 2 }, 2],
    ['three replicas', { nodes: 3 }, 2],
    ['four replicas', { nodes: 4, replicas: 4 }, 3],
    ['five replicas', { nodes: 5, replicas: 5 }, 3],
    ['two sites and a witness', sites, 4],
  ];
  for (const [name, options, majority] of cases)
    test(`is ${majority} with ${name}`, () => {
      const cluster = new LossCluster(options);
      const replicas = cluster.table.preferenceList(slotOf('k')).toSorted();
      cluster.set('n1', 'k', 'v');
      cluster.wait(300);
      cluster.wipe(...replicas.slice(0, majority - 1));
      cluster.assertNeverRefused();
      assert.equal(cluster.get('n1', 'k'), 'v');
      cluster.wait(300);
      cluster.wipe(...replicas.slice(0, majority));
      cluster.untilRefusing();
      cluster.assertKeyRefused('k');
      cluster.acceptAndRebuild();
      assert.equal(cluster.get('n1', 'k'), majority === replicas.length ? undefined : 'v');
    });
});

describe('a loss that the engine reports', () => {
  for (const nodes of [1, 3])
    test(`on a majority of ${nodes} makes the group refuse`, () => {
      const cluster = new LossCluster({ nodes });
      cluster.set('n1', 'k', 'v');
      const damaged = cluster.ids.slice(0, 2);
      for (const id of damaged) cluster.kill(id);
      for (const id of damaged) cluster.restart(id, 'a table is damaged');
      // No tick has passed, and so no report.
      assert.equal(cluster.node('n1').readNow('k', {}), undefined);
      const early = cluster.count('n1');
      cluster.untilRefusing();
      assert.notEqual(cluster.ended(early).error, undefined);
      cluster.assertKeyRefused('k');
      cluster.acceptAndRebuild();
      assert.equal(cluster.get('n1', 'k'), 'v');
    });

  for (const nodes of [1, 3])
    test(`is accepted at the start only by the sole replica, among ${nodes}`, () => {
      const cluster = new LossCluster({ nodes });
      cluster.set('n1', 'k', 'v');
      const damaged = cluster.ids.slice(0, 2);
      for (const id of damaged) cluster.kill(id);
      for (const id of damaged) cluster.restart(id, 'a table is damaged');
      for (const id of damaged) {
        const call = cluster.call<() => void>('accept');
        cluster.node(id).acceptOwnLoss(call.done);
        cluster.ended(call);
      }
      if (nodes === 1) assert.equal(cluster.get('n1', 'k'), 'v');
      else assert.equal(cluster.untilRefusing().disks.length, 2);
    });

  const exempt: Readonly<Record<string, Partial<Record<'durable' | 'isLossCertain', boolean>>>> = {
    'is only that of the last writes after a power cut': { isLossCertain: false },
    'is that of the memory engine': { durable: false },
  };
  for (const [name, traits] of Object.entries(exempt))
    test(`does not if it ${name}`, () => {
      const cluster = new LossCluster();
      cluster.set('n1', 'k', 'v');
      cluster.wait(300);
      for (const id of ['n1', 'n2']) cluster.kill(id);
      cluster.storageTraits = traits;
      for (const id of ['n1', 'n2']) cluster.restart(id, 'the last writes may be missing');
      cluster.assertNeverRefused();
      assert.equal(cluster.get('n1', 'k'), 'v');
    });
});
