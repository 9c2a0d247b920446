/** Anti-entropy in a pumped cluster: periodic rounds, repair on demand, unreachable members and malformed messages. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import type { RepairProgress } from '../../../../src/node/api/repair.ts';
import { RepairRows } from '../../../../src/node/repair/anti-entropy/repair-rows.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { writeFamilyHeader } from '../../../../src/wire/messages.ts';
import {
  REPAIR_ENTRIES,
  REPAIR_NODES,
  REPAIR_PUSH,
  REPAIR_ROOTS,
} from '../../../../src/wire/repair-messages.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

/** Rounds are either so rare that none starts by itself, or so frequent that one is always due. */
const rareRounds: PumpedOptions = {
  policy: { r: 2, w: 2, strict: true },
  limits: { repairIntervalMs: 3_600_000 },
};
const frequentRounds: PumpedOptions = {
  policy: { r: 2, w: 2, strict: true },
  limits: { repairIntervalMs: 200 },
};

interface RepairResult {
  readonly error: CodedError | undefined;
  readonly progress: RepairProgress;
  readonly progressReports: number;
}

/** Repairs from one node after another, as `dure repair` does. */
function repair(
  cluster: PumpedCluster,
  ids: readonly string[],
  partitions?: readonly number[],
): RepairResult[] {
  return ids.map((id) => {
    let repaired: RepairResult | undefined;
    let progressReports = 0;
    cluster.node(id).repair(
      partitions === undefined ? {} : { partitions },
      () => progressReports++,
      (error, progress) => {
        assert.equal(repaired, undefined, 'done is called once');
        repaired = { error, progress, progressReports };
      },
    );
    for (let step = 0; repaired === undefined; step++) {
      assert.ok(step < 400, 'the repair finishes');
      cluster.advance(50);
    }
    return repaired;
  });
}

function keys(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `key-${i}`);
}

function assertEqual(cluster: PumpedCluster, names: readonly string[]): void {
  for (const name of names) {
    const rows = cluster.table.preferenceList(slotOf(name)).map((id) => cluster.stored(id, name));
    for (const row of rows) assert.deepEqual(row, rows[0], `replicas of ${name} are equal`);
  }
}

describe('repair on demand', () => {
  for (const isPrevious of [false, true]) {
    it(`uses key ranges only if the peer knows them (${isPrevious ? 'previous' : 'same'} release)`, (t) => {
      const cluster = new PumpedCluster(rareRounds);
      if (isPrevious) cluster.previousMembers.add('n2');
      cluster.isolate('n2');
      cluster.healAll();
      cluster.advance(1000, 50);
      cluster.mustWrite('n1', 'key', 'v');
      repair(cluster, cluster.ids);
      cluster.machine('n2').storage.entries.delete(rowKeyOf('key'));
      const collect = t.mock.method(RepairRows.prototype, 'collect');
      repair(cluster, cluster.ids);
      assertEqual(cluster, ['key']);
      const haveRanges = collect.mock.calls.map(({ arguments: [, range] }) => range !== undefined);
      assert.deepEqual(new Set(haveRanges), new Set([!isPrevious]));
      cluster.finish();
    });
  }

  it('restores rows that a disk silently lost, and reports its progress', () => {
    const cluster = new PumpedCluster({ ...rareRounds, nodes: 4 });
    const names = keys(60);
    for (const name of names) cluster.mustWrite('n1', name, `value of ${name}`);
    repair(cluster, cluster.ids);
    names.forEach((name, i) => {
      const [first, second] = cluster.table.preferenceList(slotOf(name));
      cluster.machine(i % 2 === 0 ? first! : second!).storage.entries.delete(rowKeyOf(name));
    });
    const repaired = repair(cluster, cluster.ids);
    assertEqual(cluster, names);
    for (const name of names) assert.ok(cluster.stored(cluster.table.preferenceList(slotOf(name))[0]!, name));
    let pairs = 0;
    let rows = 0;
    for (const { error, progress, progressReports } of repaired) {
      assert.equal(error, undefined);
      assert.equal(progress.equal, progress.pairs);
      assert.equal(progress.failed, 0);
      assert.ok(progressReports > 0);
      pairs += progress.pairs;
      rows += progress.rowsSent + progress.rowsTaken;
      assert.ok(progress.bytes > progress.rowBytes);
    }
    // Each pair of replicas is compared once, and N=3 has three pairs per partition.
    assert.equal(pairs, cluster.table.partitionCount * 3);
    assert.ok(rows >= names.length, `${rows} rows`);
    cluster.finish();
  });

  it('of one partition touches no other', () => {
    const cluster = new PumpedCluster(rareRounds);
    for (const name of ['a', 'b']) {
      cluster.mustWrite('n1', name, 'v');
      cluster.advance(10);
      cluster.machine('n2').storage.entries.delete(rowKeyOf(name));
    }
    const partition = cluster.table.partitionOfSlot(slotOf('a'));
    assert.notEqual(partition, cluster.table.partitionOfSlot(slotOf('b')));
    const repaired = repair(cluster, cluster.ids, [partition]);
    assert.equal(
      repaired.reduce((sum, { progress }) => sum + progress.pairs, 0),
      3,
    );
    assert.ok(cluster.stored('n2', 'a'));
    assert.equal(cluster.stored('n2', 'b'), undefined);
    cluster.finish();
  });

  it('fails for the pairs with an unreachable member, and completes the others', () => {
    const cluster = new PumpedCluster(rareRounds);
    cluster.mustWrite('n1', 'key', 'v');
    cluster.machine('n2').storage.entries.delete(rowKeyOf('key'));
    cluster.isolate('n3');
    cluster.pump();
    const repaired = repair(cluster, ['n1', 'n2']);
    for (const { error, progress } of repaired) {
      assert.equal(error?.code, 'unavailable');
      assert.equal(progress.equal + progress.failed, progress.pairs);
      assert.ok(progress.failed > 0);
    }
    assert.ok(cluster.stored('n2', 'key'));
    cluster.finish();
  });
});

describe('anti-entropy rounds', () => {
  it('repair replicas that missed writes, without any client read', () => {
    const cluster = new PumpedCluster({ ...frequentRounds, nodes: 5 });
    const names = keys(80);
    for (const name of names.slice(0, 40)) cluster.mustWrite('n1', name, 'old');
    cluster.isolate('n3');
    cluster.advance(2000);
    for (const name of names.slice(20)) cluster.mustWrite('n1', name, name === 'key-30' ? undefined : 'new');
    cluster.healAll();
    cluster.advance(4000);
    assertEqual(cluster, names);
    for (const id of cluster.ids) {
      const { repair: status } = cluster.node(id).status();
      assert.equal(status?.equal, status?.comparisons, `${id} found all partitions equal`);
      assert.ok(status!.roundAgeMs !== null && status!.roundAgeMs < 2000, `${id}: ${status!.roundAgeMs}`);
      assert.equal(cluster.node(id).stats().repairFailures < 100, true);
    }
    cluster.finish();
  });

  it('exchange only roots while all replicas are equal', () => {
    const cluster = new PumpedCluster(frequentRounds);
    for (const name of keys(30)) cluster.mustWrite('n1', name, 'v');
    cluster.advance(2000);
    const before = cluster.ids.map((id) => cluster.node(id).stats());
    cluster.advance(4000);
    cluster.ids.forEach((id, i) => {
      const after = cluster.node(id).stats();
      assert.equal(
        after.repairRowsSent + after.repairRowsTaken,
        before[i]!.repairRowsSent + before[i]!.repairRowsTaken,
      );
      const rounds = after.repairRounds - before[i]!.repairRounds;
      const bytes = after.repairMetadataBytes - before[i]!.repairMetadataBytes;
      assert.ok(rounds >= 20, `${rounds} rounds`);
      // This includes both roles: initiator for some partitions, and responder for the others.
      assert.ok(bytes / (rounds * 64) < 64, `${bytes} bytes in ${rounds} rounds`);
    });
    cluster.finish();
  });

  it('continue after requests and replies were lost', () => {
    const cluster = new PumpedCluster(frequentRounds).settled(1000);
    cluster.mustWrite('n1', 'key', 'v');
    for (const id of cluster.ids) cluster.machine(id).storage.entries.delete(rowKeyOf('nothing'));
    cluster.hold('n1', 'n2');
    cluster.hold('n2', 'n1');
    cluster.advance(400);
    cluster.drop('n1', 'n2');
    cluster.drop('n2', 'n1');
    cluster.releaseAll();
    cluster.advance(8000);
    for (const id of cluster.ids) {
      const status = cluster.node(id).status().repair!;
      assert.equal(status.equal, status.comparisons);
      assert.ok(status.roundAgeMs !== null && status.roundAgeMs < 3000);
    }
    cluster.finish();
  });

  it('find a damaged row, which is then repaired', () => {
    const cluster = new PumpedCluster(frequentRounds);
    cluster.mustWrite('n1', 'key', 'precious');
    cluster.advance(1500);
    const intact = cluster.stored('n2', 'key')!;
    const damaged = intact.slice();
    damaged[34]! ^= 4;
    cluster.machine('n2').storage.entries.set(rowKeyOf('key'), damaged);
    cluster.advance(6000);
    assert.deepEqual(cluster.stored('n2', 'key'), intact);
    cluster.finish();
  });

  it('report the lag of a member that cannot store the rows that it lacks', () => {
    const cluster = new PumpedCluster(frequentRounds);
    cluster.mustWrite('n1', 'key', 'v');
    cluster.advance(1000);
    cluster.machine('n3').storage.entries.delete(rowKeyOf('key'));
    // Its disk is full, so it answers comparisons but stores nothing.
    cluster.machine('n3').storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
    cluster.advance(6000);
    const lags = ['n1', 'n2'].map(
      (id) =>
        cluster
          .node(id)
          .status()
          .members.find((member) => member.id === 'n3')!.lagMs,
    );
    assert.ok(Math.max(...lags) > 1000, `lags ${lags}`);
    cluster.finish();
    cluster.advance(6000);
    assertEqual(cluster, ['key']);
    for (const id of ['n1', 'n2'])
      assert.equal(
        cluster
          .node(id)
          .status()
          .members.find((member) => member.id === 'n3')!.lagMs,
        0,
      );
  });
});

describe('a malformed repair message', () => {
  it('resets the connection, and leaves the data readable', () => {
    const cluster = new PumpedCluster(rareRounds);
    cluster.mustWrite('n1', 'key', 'v');
    let resets = 0;
    for (const type of [REPAIR_ROOTS, REPAIR_NODES, REPAIR_ENTRIES, REPAIR_PUSH, 46, 41, 49]) {
      for (const fill of [0, 1, 0x7f, 0xff]) {
        for (const length of [0, 3, 8, 9, 40]) {
          const frame = cluster.forge('n2', 'n1', (writer) => {
            writeFamilyHeader(writer, type, 99);
            writer.blob(new Uint8Array(length).fill(fill));
          });
          cluster.node('n1').frame('n2', frame);
          cluster.pump();
          resets = cluster.machine('n1').resets.length;
        }
      }
    }
    assert.ok(resets > 0);
    assert.equal(cluster.mustRead('n1', 'key'), 'v');
    cluster.finish();
  });
});
