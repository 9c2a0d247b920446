/** The conversion of consensus records under virtual time. Release 0.3.0 encodes the records. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { pathToFileURL } from 'node:url';
import { CodedError } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import { onlineMigration } from '../../src/migrate/online/online-migration.ts';
import type { NodeOptions, NodePorts } from '../../src/node/api/options.ts';
import { Node } from '../../src/node/node.ts';
import { FlushMarks } from '../../src/replica/flush-marks.ts';
import { slotOf } from '../../src/ring/slots.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { encodeRow, encodeTimestamp } from '../../src/rows/row.ts';
import { PumpedCluster, textBody, textOf } from '../support/pumped-cluster.ts';
import { installReleased, THIRD_RELEASE } from './package.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-conversion-'));
after(() => rmSync(directory, { recursive: true, force: true }));
const { root } = installReleased(THIRD_RELEASE, directory);
const released = await import(pathToFileURL(join(root, 'dist/src/replica/record-entries.js')).href);

const timeOf = (ms: number) => ({ time: 1_699_999_999_000 + ms, logical: 0, actor: 1, counter: ms });

/** Stopped nodes with data directories of format 2. */
class OldCluster {
  readonly unsealed: Set<string> = new Set();
  readonly cluster: PumpedCluster;
  #sequence = 0;

  constructor(nodes = 3) {
    const { unsealed } = this;
    class OldNode extends Node {
      constructor(options: NodeOptions, ports: NodePorts) {
        const sealDirectory = (done: () => void): void => {
          unsealed.delete(options.id);
          done();
        };
        super(
          { ...options, migration: onlineMigration(unsealed.has(options.id) ? { sealDirectory } : {}) },
          ports,
        );
      }
    }
    this.cluster = new PumpedCluster({ nodes, nodeClass: OldNode, partitionCount: 16 });
    for (const id of this.cluster.ids) this.reset(id);
  }

  reset(id: string): void {
    this.cluster.kill(id);
    this.entries(id).clear();
    this.entries(id).set(released.JOURNAL_MARKER.key, released.JOURNAL_MARKER.value);
    this.unsealed.add(id);
  }

  entries(id: string): Map<string, Uint8Array> {
    return this.cluster.machine(id).storage.entries;
  }

  /** Adds a record to a node's journal. It is truncated if there are no values. */
  accept(
    id: string,
    round: number,
    values: Record<string, string>,
    { slot = slotOf('k'), ms = 1 } = {},
  ): void {
    const rows = Object.entries(values).map(([key, value]) => {
      const rowKey = rowKeyOf(key);
      return { rowKey, row: encodeRow(rowKey, textBody(value), timeOf(ms)) };
    });
    const record = {
      ballot: { round, node: 'n1', draw: 0 },
      number: 1,
      flushes: [],
      rows,
      receipts: '',
      loan: 0,
    };
    const writer = new released.EntryWriter();
    if (rows.length > 0) writer.record(slot, record);
    else writer.truncated(slot, record, '');
    this.entries(id).set(released.journalKey(this.#sequence++), writer.end());
  }

  start(ids: readonly string[] = this.cluster.ids): void {
    for (const id of ids) this.cluster.restart(id);
  }

  /** Waits for the end of the conversion, and asserts what every replica of each key stores. */
  assertConverted(values: Record<string, string | undefined>): void {
    const { cluster } = this;
    for (let ms = 0; cluster.ids.some((id) => cluster.node(id).upgradeWaitsFor); ms += 20) {
      assert.ok(ms < 20_000, 'the conversion ends');
      cluster.advance(20, 20);
    }
    assert.equal(this.unsealed.size, 0);
    for (const id of cluster.ids) {
      assert.deepEqual([...this.entries(id).keys()].filter(released.isRecordEntry), []);
      for (const [key, value] of Object.entries(values)) {
        const row = this.entries(id).get(rowKeyOf(key));
        const isReplica = cluster.table.preferenceList(slotOf(key)).includes(id);
        assert.equal(row && textOf(row), isReplica ? value : undefined, `${key} at ${id}`);
      }
    }
  }
}

describe('the conversion', () => {
  it('takes the highest record, although a superseded one has later timestamps', () => {
    const old = new OldCluster();
    old.accept('n1', 1, { k: 'superseded', '{k}2': 'superseded' }, { ms: 9 });
    for (const id of ['n2', 'n3']) old.accept(id, 2, { k: 'acknowledged' });
    old.start();
    old.assertConverted({ k: 'acknowledged', '{k}2': undefined });
  });

  it('does not resurrect the rows of a record that another replica has truncated', () => {
    const old = new OldCluster();
    old.accept('n1', 1, { k: 'deleted since' });
    old.accept('n2', 1, {});
    old.start();
    old.assertConverted({ k: undefined });
  });

  it('drops rows that were computed before a flush', () => {
    const old = new OldCluster();
    old.accept('n1', 1, { k: 'uncommitted' }, { ms: 9 });
    const flushes = new FlushMarks();
    flushes.raise(encodeTimestamp(timeOf(5)));
    for (const { key, value } of flushes.toWrites()) old.entries('n2').set(key, value!);
    old.start();
    old.assertConverted({ k: undefined });
  });

  it('ignores a journal that 0.2.0 has made obsolete, and reports a damaged entry', () => {
    const old = new OldCluster();
    for (const id of ['n1', 'n2']) old.accept(id, 1, { k: 'acknowledged' });
    old.entries('n1').get(released.journalKey(0))![9]! ^= 1;
    old.accept('n3', 2, { k: 'obsolete' });
    old.entries('n3').delete(released.JOURNAL_MARKER.key);
    old.start();
    old.assertConverted({ k: 'acknowledged' });
    assert.ok(old.cluster.machine('n1').events.includes('upgrade-record-damaged'));
  });

  it('ignores the records of an old disk that returns afterwards', () => {
    const old = new OldCluster();
    old.start();
    old.assertConverted({});
    old.reset('n1');
    old.accept('n1', 1, { k: 'obsolete' });
    old.start(['n1']);
    old.assertConverted({ k: undefined });
  });

  it('changes nothing while a member is missing, and has a member with an empty disk wait too', () => {
    const old = new OldCluster();
    old.accept('n1', 1, { k: 'acknowledged' });
    const before = new Map(old.entries('n1'));
    old.entries('n2').clear();
    old.unsealed.delete('n2');
    old.start(['n1', 'n2']);
    old.cluster.advance(10_000, 50);
    for (const id of ['n1', 'n2']) assert.deepEqual(old.cluster.node(id).upgradeWaitsFor, ['n3']);
    assert.ok(old.unsealed.has('n1'));
    for (const [key, value] of before) assert.deepEqual(old.entries('n1').get(key), value);
    assert.ok(!old.entries('n1').has(rowKeyOf('k')));
    old.start(['n3']);
    old.assertConverted({});
    old.cluster.advance(5000, 50);
    assert.equal(old.cluster.mustRead('n2', 'k'), 'acknowledged');
  });

  it('keeps the records until every member has stored their rows', () => {
    const old = new OldCluster();
    const { cluster } = old;
    for (const id of ['n1', 'n2']) old.accept(id, 1, { k: 'acknowledged' });
    old.start();
    while (old.unsealed.has('n3')) cluster.advance(5);
    cluster.machine('n3').storage.automatic = false;
    cluster.advance(1000, 20);
    assert.ok(cluster.machine('n1').events.includes('upgrade-merged'));
    cluster.kill('n3');
    cluster.restart('n3');
    old.assertConverted({ k: 'acknowledged' });
  });

  it('delivers the rows of slot 0 to their replicas, despite crashes and failed writes at any step', () => {
    const values = Object.fromEntries(Array.from({ length: 12 }, (_, i) => [`key${i}`, `value${i}`]));
    for (let seed = 1; seed <= 30; seed++) {
      const prng = new Prng(seed);
      const old = new OldCluster(4);
      const { cluster } = old;
      old.accept('n1', 1, { key0: 'superseded' }, { slot: 0, ms: 9 });
      old.accept('n2', 2, values, { slot: 0 });
      old.start();
      for (let step = 0; step < 12; step++) {
        const { id, storage } = cluster.machine(cluster.ids[prng.u32() % 4]!);
        const fault = prng.u32() % 6;
        if (fault === 0) storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
        storage.automatic = fault > 2 || fault === 0;
        cluster.advance(100, 100);
        storage.writeError = undefined;
        if (storage.automatic) continue;
        cluster.kill(id);
        // The batch may have reached the disk before the crash.
        if (fault === 1 && storage.pending.length > 0) storage.complete();
        cluster.restart(id);
      }
      old.assertConverted(values);
    }
  });
});
