/** Lost, restored and damaged disks: how a node detects that it has lost data, and how it rebuilds. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ByteString } from '../../../../src/base/bytes.ts';
import { byteString, bytesOf, readU48 } from '../../../../src/base/bytes.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import type { NodeStatus } from '../../../../src/node/api/status.ts';
import { identityKey } from '../../../../src/node/cluster/identity/identity.ts';
import { LOG_PREFIX } from '../../../../src/node/logged/replica/log-store.ts';
import { expectedRecordsKey } from '../../../../src/node/repair/recovery/expected-records.ts';
import type { Storage } from '../../../../src/ports/storage.ts';
import { Horizons } from '../../../../src/replica/horizons.ts';
import { PartitionReadiness, readinessKey } from '../../../../src/replica/partition-readiness.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { KIND_HASH } from '../../../../src/rows/names.ts';
import { compareRowTimestamps, rowActor, rowKind } from '../../../../src/rows/row.ts';
import { STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import {
  PumpedCluster,
  type PumpedOptions,
  textOf,
  updatesForTests,
} from '../../../support/pumped-cluster.ts';
import { advanceUntil, outcomeOf } from '../../../support/pumped-faults.ts';
import { acceptLoss } from '../../../support/pumped-loss.ts';
import type { UpdateFunction } from '../../../support/update-functions.ts';

const strict = { policy: { r: 2, w: 2, strict: true } };
const leaderless = { policy: STRICT_QUORUMS };
const sloppy = { policy: { r: 2, w: 2, strict: false } };
const one = { policy: { r: 1, w: 1, strict: false } };

/** Longer than a starting node waits for its peers' disk records. */
const waitMs = 1200;

class DiskLossCluster extends PumpedCluster {
  constructor(options: PumpedOptions = {}) {
    super({ partitionCount: 16, limits: { repairIntervalMs: 60_000 }, ...options });
    this.advance(600);
  }

  past(id: string): NonNullable<NodeStatus['past']> {
    const { past } = this.node(id).status();
    assert.ok(past !== undefined);
    return past;
  }

  copy(id: string): Map<ByteString, Uint8Array> {
    return new Map(this.machine(id).storage.entries);
  }

  /** Kills a node and restarts it on another disk. */
  replaceDisk(id: string, entries: ReadonlyMap<ByteString, Uint8Array> = new Map()): void {
    this.kill(id);
    this.put(id, entries);
    this.restart(id);
  }

  /** Replaces the disk of a node that is not running. */
  put(id: string, entries: ReadonlyMap<ByteString, Uint8Array> = new Map()): void {
    const held = this.machine(id).storage.entries;
    held.clear();
    for (const [key, value] of entries) held.set(key, value);
  }

  actor(id: string): number {
    const record = this.machine(id).storage.entries.get(identityKey);
    assert.ok(record !== undefined);
    return readU48(record, 0);
  }

  alarms(id: string): number {
    return this.machine(id).events.filter((event) => event === 'disk-lost-rows').length;
  }

  /** Advances time until a node has finished its rebuild. */
  untilRebuilt(id: string): void {
    for (let i = 0; i < 100 && !this.past(id).whole; i++) this.advance(100);
    assert.equal(this.past(id).whole, true, `${id} has been rebuilt`);
  }

  /** Returns the result of a read: the text, undefined for a missing key, or the error code. */
  outcome(id: string, key: string, options: typeof strict): string | undefined {
    const call = this.read(id, key, options);
    this.pump();
    if (!call.isDone) this.advance(2100, 20);
    assert.equal(call.isDone, true);
    return call.error?.code ?? textOf(call.value);
  }
}

/** Sets a field of a hash. */
const setField: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, field]): null {
    const hash = view.collection(byteString(key!));
    hash.kindNew = KIND_HASH;
    hash.set(byteString(field!), bytesOf('value'));
    return null;
  },
};

describe('a power failure', () => {
  test('that loses an entry which the followers hold is not treated as a lost disk', () => {
    const updates = new Map<string, UpdateFunction | TransactionFunction>([
      ...updatesForTests,
      ['set-field', setField],
    ]);
    const cluster = new DiskLossCluster({ updates, policy: strict.policy });
    const key = cluster.keyOf('n1');
    const set = (field: string): void => {
      const call = cluster.update('n1', key, 'set-field', [key, field]);
      cluster.advance(300, 10);
      assert.equal(call.error, undefined);
    };
    set('a');
    cluster.machine('n1').storage.automatic = false;
    set('b');
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(waitMs);
    assert.deepEqual([cluster.past('n1').state, cluster.alarms('n1')], ['sure', 0]);
    cluster.finish();
  });
});

describe('a new cluster', () => {
  test('is ready for all partitions once all members have replied that they have no disk records', () => {
    const cluster = new DiskLossCluster();
    for (const id of cluster.ids) {
      assert.equal(cluster.past(id).state, 'sure');
      assert.equal(cluster.past(id).generation, 0);
      assert.equal(cluster.machine(id).storage.entries.has(readinessKey), false);
      assert.equal(cluster.machine(id).storage.entries.has(expectedRecordsKey), false);
    }
    cluster.mustWrite('n1', 'k', 'v', strict);
    assert.equal(cluster.mustRead('n2', 'k', strict), 'v');
    cluster.finish();
  });

  test('counts the members that have not answered the disk check, since one may know of a loss', () => {
    const cluster = new DiskLossCluster();
    cluster.kill('n1');
    cluster.kill('n3');
    cluster.restart('n1');
    cluster.advance(waitMs);
    const { whole, unheard } = cluster.past('n1');
    assert.deepEqual([whole, unheard], [true, 1]);
    cluster.restart('n3');
    cluster.advance(waitMs);
    assert.equal(cluster.past('n1').unheard, 0);
    cluster.finish();
  });

  test('serves nothing until its last member has started once, and notices no loss', () => {
    const cluster = new DiskLossCluster();
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) cluster.put(id);
    cluster.restart('n2');
    // The disk is still new after a restart, although it is no longer empty.
    for (let starts = 0; starts < 2; starts++) {
      cluster.kill('n1');
      cluster.restart('n1');
      cluster.advance(waitMs);
      assert.equal(cluster.past('n1').state, 'new');
      assert.equal(outcomeOf(cluster, cluster.write('n1', 'k', 'u', sloppy)), 'fail');
    }
    cluster.restart('n3');
    cluster.advance(waitMs);
    for (const id of cluster.ids) assert.equal(cluster.past(id).state, 'sure');
    assert.equal(outcomeOf(cluster, cluster.write('n1', 'k', 'v', strict)), 'ok');
    assert.equal(cluster.alarms('n1') + cluster.alarms('n2') + cluster.alarms('n3'), 0);
    cluster.finish();
  });
});

describe('an empty disk', () => {
  /** n3 misses an acknowledged strict write. Then n1 loses its disk while n2 is unreachable. */
  function clusterWithEmptyDisk(options: PumpedOptions = {}): DiskLossCluster {
    const cluster = new DiskLossCluster(options);
    cluster.isolate('n3');
    cluster.mustWrite('n1', 'k', 'v', strict);
    cluster.advance(300);
    cluster.healAll();
    cluster.isolate('n2');
    cluster.replaceDisk('n1');
    cluster.advance(waitMs);
    return cluster;
  }

  test('is not counted in a read quorum', () => {
    const cluster = clusterWithEmptyDisk();
    assert.equal(cluster.past('n1').state, 'lost');
    // n3 reaches n1, and its error explains why that is not enough.
    const strictRead = cluster.read('n3', 'k', strict);
    advanceUntil(cluster, () => strictRead.isDone);
    assert.match(
      strictRead.error?.message ?? '',
      /no leader: too few are ready, because they .* have lost data/,
    );
    const refused = cluster.read('n3', 'k', leaderless);
    advanceUntil(cluster, () => refused.isDone);
    assert.match(
      refused.error?.message ?? '',
      /^only 1 of 3 .* can answer .* 1 more is reachable but not ready/,
    );
    const status = cluster.node('n3').status();
    const n1 = status.members.find(({ id }) => id === 'n1')!;
    assert.ok(n1.rebuildingMs > 0 && n1.lagMs >= n1.rebuildingMs, `the lag of n1 is ${n1.lagMs}`);
    const reason = status.reasons.find(({ code }) => code === 'rebuilding');
    assert.deepEqual(
      [reason?.subject, reason?.severity, status.partitions.onRebuilding],
      ['n1', 'critical', 16],
    );
    for (const id of ['n1', 'n3']) {
      assert.equal(cluster.outcome(id, 'k', strict), 'quorum-unreachable');
      const write = cluster.write(id, 'k', 'w', strict);
      cluster.advance(2100, 20);
      assert.notEqual(write.error, undefined, 'a strict write needs the latest timestamp from a quorum');
    }
    cluster.healAll();
    cluster.untilRebuilt('n1');
    assert.equal(cluster.mustRead('n1', 'k', strict), 'v');
    cluster.advance(2500);
    assert.equal(
      cluster
        .node('n3')
        .status()
        .members.find(({ id }) => id === 'n1')!.rebuildingMs,
      0,
    );
    cluster.finish();
  });

  test('loses the write under mutant read-before-rebuild', async () => {
    assert.equal(
      clusterWithEmptyDisk(await nodesWithMutant('read-before-rebuild')).outcome('n3', 'k', leaderless),
      undefined,
    );
  });

  test('is rebuilt under a new actor, logs the loss and the completion, and deletes its readiness record', () => {
    const cluster = new DiskLossCluster();
    for (let i = 0; i < 40; i++) cluster.mustWrite(`n${(i % 3) + 1}`, `k${i}`, `v${i}`);
    cluster.mustWrite('n2', 'k7', undefined);
    const actorBefore = cluster.actor('n1');
    cluster.replaceDisk('n1');
    assert.equal(cluster.past('n1').state, 'lost');
    assert.equal(cluster.alarms('n1'), 1);
    cluster.untilRebuilt('n1');
    assert.notEqual(cluster.actor('n1'), actorBefore);
    assert.equal(cluster.past('n1').generation, 1);
    assert.ok(cluster.machine('n1').events.includes('rebuild-completed'));
    assert.ok(cluster.past('n1').rowsTaken >= 40, `${cluster.past('n1').rowsTaken} rows`);
    cluster.advance(1500);
    assert.equal(cluster.machine('n1').storage.entries.has(readinessKey), false);
    for (let i = 0; i < 40; i++) {
      const held = cluster.stored('n1', `k${i}`);
      assert.ok(held !== undefined, `k${i}`);
      assert.equal(compareRowTimestamps(held, cluster.stored('n2', `k${i}`)!), 0);
    }
    assert.equal(cluster.mustRead('n1', 'k7', one), undefined);
    cluster.finish();
  });

  test('issues timestamps above those of the lost disk, although the clock went back', () => {
    const cluster = new DiskLossCluster({ nodes: 3 });
    cluster.machine('n1').clock.wallMs += 300;
    cluster.mustWrite('n1', 'k', 'old', sloppy);
    cluster.advance(300);
    cluster.machine('n1').clock.wallMs -= 300;
    cluster.replaceDisk('n1');
    cluster.advance(waitMs);
    cluster.mustWrite('n1', 'k', 'new', sloppy);
    assert.equal(cluster.mustRead('n2', 'k', sloppy), 'new');
    cluster.finish();
  });

  test('does not bring back a flushed key', () => {
    const cluster = new DiskLossCluster();
    cluster.mustWrite('n2', 'k', 'v');
    const flush = cluster.flush('n1');
    cluster.pump();
    assert.equal(flush.error, undefined);
    cluster.replaceDisk('n1');
    cluster.untilRebuilt('n1');
    assert.equal(cluster.mustRead('n1', 'k', one), undefined);
    cluster.finish();
  });

  test('hides no keys from scans and counts during its rebuild', () => {
    const cluster = new DiskLossCluster();
    const keys = Array.from({ length: 30 }, (_, i) => `k${i}`);
    for (const key of keys) cluster.mustWrite('n1', key, 'v');
    cluster.replaceDisk('n1');
    assert.equal(cluster.past('n1').vouched, 0);
    for (const id of cluster.ids) {
      assert.deepEqual(cluster.mustScan(id, 100).sort(), [...keys].sort());
      const count = cluster.count(id);
      cluster.pump();
      assert.equal(count.value, 30);
    }
    cluster.finish();
  });

  test('resumes its rebuild after a crash', () => {
    const cluster = new DiskLossCluster();
    for (let i = 0; i < 20; i++) cluster.mustWrite('n2', `k${i}`, 'v');
    cluster.isolate('n3');
    cluster.replaceDisk('n1');
    cluster.heal('n1', 'n2');
    cluster.heal('n2', 'n1');
    // A comparison with n2 alone is enough for reads that are not linearizable.
    for (let i = 0; i < 100 && cluster.past('n1').vouchedLoosely < 16; i++) cluster.advance(100);
    assert.equal(cluster.past('n1').vouchedLoosely, 16);
    cluster.advance(1500);
    assert.equal(cluster.mustRead('n1', 'k3', one), 'v');
    const actor = cluster.actor('n1');
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(waitMs);
    assert.equal(cluster.past('n1').state, 'lost');
    assert.equal(cluster.actor('n1'), actor, 'one loss causes only one new actor');
    assert.equal(cluster.past('n1').generation, 1);
    assert.equal(cluster.outcome('n1', 'k3', strict), 'quorum-unreachable');
    cluster.healAll();
    cluster.untilRebuilt('n1');
    assert.equal(cluster.alarms('n1'), 1);
    cluster.finish();
  });

  test('does not wait to rebuild partitions that moved away just before a crash', () => {
    const cluster = new DiskLossCluster({ nodes: 4 });
    const partitions = Array.from({ length: 16 }, (_, partition) => partition);
    const gone = partitions.filter((each) => !cluster.table.preferenceListOfPartition(each).includes('n1'));
    assert.ok(gone.length > 0);
    // The epoch was stored, but the readiness record was not yet updated.
    const readiness = new PartitionReadiness(16);
    readiness.markUnready('lost', gone, 1);
    cluster.kill('n1');
    cluster.machine('n1').storage.entries.set(readinessKey, readiness.encode()!);
    cluster.restart('n1');
    cluster.untilRebuilt('n1');
    cluster.advance(waitMs);
    assert.equal(cluster.machine('n1').storage.entries.has(readinessKey), false);
    cluster.finish();
  });
});

describe('an older copy of the disk', () => {
  test('is detected, gets a new actor, and resurrects nothing', () => {
    const cluster = new DiskLossCluster();
    for (let i = 0; i < 10; i++) cluster.mustWrite('n1', `k${i}`, 'old');
    cluster.advance(1000);
    const copy = cluster.copy('n1');
    for (let i = 0; i < 5; i++) cluster.mustWrite('n1', `k${i}`, 'new');
    cluster.mustWrite('n1', 'k9', undefined);
    cluster.advance(500);
    const actor = cluster.actor('n1');
    cluster.replaceDisk('n1', copy);
    assert.equal(cluster.past('n1').state, 'lost');
    assert.match(cluster.past('n1').reason, /older copy/);
    cluster.untilRebuilt('n1');
    assert.notEqual(cluster.actor('n1'), actor);
    for (let i = 0; i < 10; i++) {
      assert.equal(cluster.mustRead('n1', `k${i}`, one), i < 5 ? 'new' : i === 9 ? undefined : 'old');
    }
    assert.equal(rowKind(cluster.stored('n1', 'k9')!), 0);
    cluster.finish();
  });

  test("that lacks one acknowledged row is detected by that write's coordinator", () => {
    const cluster = new DiskLossCluster();
    cluster.mustWrite('n2', 'k', 'one');
    cluster.advance(600);
    const copy = cluster.copy('n1');
    // n1 acknowledges this write to n2, and sends no progress report afterwards.
    cluster.mustWrite('n2', 'k', 'two');
    cluster.replaceDisk('n1', copy);
    assert.equal(cluster.past('n1').state, 'lost');
    cluster.untilRebuilt('n1');
    assert.equal(cluster.mustRead('n1', 'k', one), 'two');
    cluster.finish();
  });

  test('is not reported for an intact disk, even after kill -9 in the middle of writes', () => {
    const cluster = new DiskLossCluster();
    for (let round = 0; round < 5; round++) {
      for (let i = 0; i < 5; i++) cluster.mustWrite(`n${(i % 3) + 1}`, `k${i}`, `${round}`);
      // This write reaches the peers, but is never stored on n1.
      cluster.machine('n1').storage.automatic = false;
      cluster.write('n1', 'k0', 'lost', sloppy);
      cluster.pump();
      cluster.kill('n1');
      cluster.restart('n1');
      cluster.advance(300);
      assert.equal(cluster.past('n1').state, 'sure');
      assert.equal(cluster.alarms('n1'), 0);
    }
  });

  test('is detected although the node first ran in isolation and restarted', () => {
    const cluster = new DiskLossCluster();
    const copy = cluster.copy('n1');
    for (let i = 0; i < 5; i++) cluster.mustWrite('n2', `k${i}`, 'v');
    cluster.advance(500);
    cluster.isolate('n1');
    cluster.replaceDisk('n1', copy);
    cluster.advance(waitMs);
    // With no peer to contradict it, the node trusts its disk, and stores rows with new timestamps.
    cluster.mustWrite('n1', 'alone', 'v', one);
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(waitMs);
    cluster.healAll();
    cluster.advance(300);
    assert.equal(cluster.alarms('n1'), 1);
    cluster.untilRebuilt('n1');
    assert.equal(cluster.mustRead('n1', 'k3', one), 'v');
    assert.equal(cluster.mustRead('n2', 'alone', { policy: { r: 3, w: 1, strict: false } }), 'v');
    cluster.finish();
  });

  /** Returns true if n1 writes under the same dot before and after an old copy of its disk is restored. */
  function reusesDot(options: PumpedOptions = {}): boolean {
    const cluster = new DiskLossCluster(options);
    const copy = cluster.copy('n1');
    // This run's counters begin where those of the copy end.
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(300);
    cluster.mustWrite('n1', 'before', 'v', leaderless);
    const before = cluster.stored('n2', 'before')!;
    cluster.replaceDisk('n1', copy);
    cluster.advance(300);
    cluster.mustWrite('n1', 'after', 'v', leaderless);
    const after = cluster.stored('n2', 'after')!;
    return (
      rowActor(before) === rowActor(after) &&
      readU48(before.subarray(16), 0) === readU48(after.subarray(16), 0)
    );
  }

  test('does not reuse a dot; mutant actor-kept-after-loss is found', async () => {
    assert.equal(reusesDot(), false);
    assert.equal(reusesDot(await nodesWithMutant('actor-kept-after-loss')), true);
  });
});

describe('a loss that is detected locally', () => {
  test('by the engine starts a rebuild, and is then cleared', () => {
    const cluster = new DiskLossCluster();
    cluster.mustWrite('n2', 'k', 'v');
    cluster.kill('n1');
    cluster.restart('n1', 'the log has a hole');
    assert.equal(cluster.past('n1').state, 'lost');
    assert.equal(cluster.past('n1').reason, 'the log has a hole');
    assert.equal(cluster.machine('n1').storage.loss, undefined, 'the engine no longer reports the loss');
    cluster.untilRebuilt('n1');
    cluster.finish();
  });

  test('on a running sole member changes its actor, and writes continue once it is accepted', () => {
    const cluster = new DiskLossCluster({ nodes: 1, replicas: 1 });
    cluster.mustWrite('n1', 'k', 'v');
    const actor = cluster.actor('n1');
    const storage: Storage = cluster.machine('n1').storage;
    for (const generation of [1, 2]) {
      Object.assign(storage, { loss: `block ${generation} cannot be read` });
      storage.onReopened?.();
      cluster.advance(100);
      acceptLoss(cluster, 'n1');
      cluster.advance(100);
      const { state, generation: counted } = cluster.past('n1');
      assert.deepEqual([state, counted], ['sure', generation]);
      assert.equal(storage.loss, undefined, 'the loss was recorded');
      assert.notEqual(cluster.actor('n1'), actor);
      cluster.mustWrite('n1', 'k', 'w');
    }
    cluster.finish();
  });

  test("discards the node's horizons, so that its peers keep the rows that it lost", () => {
    const cluster = new DiskLossCluster();
    cluster.mustWrite('n2', 'k', 'v');
    cluster.kill('n1');
    const { entries } = cluster.machine('n1').storage;
    // A horizon was committed here, but not yet on the peers. Then rows of the write-ahead log were lost.
    const partition = cluster.table.partitionOfSlot(slotOf('k'));
    const horizons = new Horizons(cluster.table.partitionCount);
    horizons.raiseFence(partition, cluster.machine('n1').clock.wallMs);
    horizons.raiseHorizon(partition, cluster.machine('n1').clock.wallMs);
    entries.set(horizons.metadataKey(partition), horizons.encode(partition));
    entries.delete(rowKeyOf('k'));
    cluster.advance(20);
    cluster.restart('n1', 'the log has a hole');
    cluster.untilRebuilt('n1');
    for (const id of cluster.ids) assert.equal(textOf(cluster.stored(id, 'k')), 'v', id);
    assert.equal(cluster.mustRead('n1', 'k', strict), 'v');
    cluster.kill('n1');
    assert.deepEqual(new Horizons(64).load(cluster.machine('n1').storage), []);
    const kept = new Horizons(cluster.table.partitionCount);
    kept.load(cluster.machine('n1').storage);
    assert.equal(kept.horizonOf(partition), 0, 'the horizon is durably discarded');
    cluster.finish();
  });

  const logRecord = (kind: string) => new RegExp(`^${LOG_PREFIX}.{6}${kind}`, 's');
  for (const [name, pattern, bytesMin] of [
    ['identity', identityKey],
    ['clock', '\xffclock'],
    ['readiness', readinessKey],
    ['expected-records', expectedRecordsKey],
    ['flush mark', '\xfffloor', 24],
    ['database flush marks', '\xffflushes', 324],
    ['horizon', '\xffhorizon\x00\x05', 16],
    ['log header', logRecord('h')],
    ['log checkpoint', logRecord('c')],
    ['log entry', logRecord('e')],
  ] as const) {
    test(`in a damaged ${name} record starts one rebuild, and no second after a restart`, () => {
      const cluster = new DiskLossCluster();
      cluster.mustWrite('n1', 'k', 'v');
      cluster.kill('n1');
      const { entries } = cluster.machine('n1').storage;
      const record =
        typeof pattern === 'string' ? pattern : [...entries.keys()].findLast((key) => pattern.test(key))!;
      const bytes = new Uint8Array(entries.get(record) ?? new Uint8Array(bytesMin ?? 20));
      bytes[1]! ^= 4;
      entries.set(record, bytes);
      cluster.restart('n1');
      assert.equal(cluster.past('n1').state, 'lost');
      cluster.untilRebuilt('n1');
      const alarms = cluster.alarms('n1');
      cluster.kill('n1');
      cluster.restart('n1');
      cluster.advance(waitMs);
      assert.deepEqual([cluster.past('n1').state, cluster.alarms('n1')], ['sure', alarms]);
      cluster.finish();
    });
  }
});

describe('a node that starts without reaching its peers', () => {
  test('serves its own rows after a bounded wait', () => {
    const cluster = new DiskLossCluster();
    cluster.mustWrite('n1', 'k', 'v');
    cluster.advance(20);
    for (const id of cluster.ids) cluster.kill(id);
    cluster.restart('n1');
    const early = cluster.read('n1', 'k', one);
    assert.equal(early.error?.code, 'unavailable');
    cluster.advance(waitMs);
    assert.equal(cluster.mustRead('n1', 'k', one), 'v');
    cluster.restart('n2');
    cluster.restart('n3');
    cluster.advance(waitMs);
    assert.equal(cluster.mustRead('n1', 'k', strict), 'v');
    cluster.finish();
  });

  test('rejects writes until its disk check has finished', () => {
    const cluster = new DiskLossCluster();
    cluster.kill('n1');
    for (const other of ['n2', 'n3']) {
      cluster.hold(other, 'n1');
      cluster.hold('n1', other);
    }
    cluster.restart('n1');
    const write = cluster.write('n1', 'k', 'v');
    assert.equal(write.error?.code, 'unavailable');
    assert.equal(write.error?.outcome, 'fail');
    cluster.releaseAll();
    cluster.pump();
    cluster.mustWrite('n1', 'k', 'v');
    cluster.finish();
  });
});

describe('a row that fails its checksum', () => {
  function damaged(options: PumpedOptions = {}): DiskLossCluster {
    const cluster = new DiskLossCluster(options);
    cluster.mustWrite('n1', 'k', 'value');
    cluster.advance(300);
    const { entries } = cluster.machine('n3').storage;
    const row = new Uint8Array(entries.get(rowKeyOf('k'))!);
    row[row.length - 1]! ^= 1;
    entries.set(rowKeyOf('k'), row);
    return cluster;
  }

  test('is never served, and is repaired soon after another node reads it', () => {
    const cluster = damaged();
    // n1 coordinates, and reads from all replicas.
    const all = { policy: { r: 3, w: 1, strict: false } };
    const call = cluster.read('n1', 'k', all);
    cluster.pump();
    assert.equal(call.isDone, true);
    assert.notEqual(call.error, undefined);
    cluster.advance(300);
    assert.equal(cluster.mustRead('n1', 'k', all), 'value');
    assert.equal(compareRowTimestamps(cluster.stored('n3', 'k')!, cluster.stored('n1', 'k')!), 0);
    assert.equal(cluster.mustRead('n3', 'k', one), 'value');
    cluster.finish();
  });

  test('is repaired even if no client reads it', () => {
    const cluster = damaged();
    cluster.advance(32_000, 50);
    assert.deepEqual(cluster.stored('n3', 'k'), cluster.stored('n1', 'k'));
    cluster.finish();
  });

  test('is served under mutant damaged-row-served', async () => {
    assert.notEqual(damaged(await nodesWithMutant('damaged-row-served')).mustRead('n3', 'k', one), 'value');
  });
});

for (const [name, options] of Object.entries({ strict, sloppy, leaderless })) {
  test(`a disk that lost only the last write is detected by that write's coordinator (${name})`, () => {
    const cluster = new DiskLossCluster();
    const key = cluster.keyOf('n1');
    cluster.mustWrite('n1', key, 'before', options);
    cluster.advance(1000);
    const copy = cluster.copy('n2');
    cluster.mustWrite('n1', key, 'after', options);
    cluster.replaceDisk('n2', copy);
    cluster.advance(waitMs);
    assert.equal(cluster.alarms('n2'), 1);
    cluster.finish();
  });
}
