/** `DURE.BACKUP`, and the last backup in the status and INFO. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { samplesOf } from '../../../src/http/metric.ts';
import { STATUS_METRICS } from '../../../src/http/status-metrics.ts';
import { lastBackupOf } from '../../../src/node/api/last-backup.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

const hourMs = 3_600_000;

function metricsOf(node: FakeNode): string[] {
  const metrics = STATUS_METRICS.filter(([name]) => name.startsWith('dure_backup_'));
  return metrics.flatMap(([name, , read]) =>
    samplesOf(read(node.status())).map(([, value]) => `${name} ${value}`),
  );
}

describe('DURE.BACKUP', () => {
  it('LAST, the status, the metrics and INFO report what was recorded', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    assert.equal(client.ask('dure.backup last'), '$-1|');
    assert.equal(client.ask('lastsave'), ':0|');
    assert.equal(node.status().backup, undefined);
    assert.deepEqual(metricsOf(node), ['dure_backup_timestamp_seconds 0', 'dure_backup_shrunk 0']);
    assert.doesNotMatch(client.ask('info persistence'), /rdb_last_save_time/);

    const time = node.now - hourMs;
    assert.equal(client.ask(`dure.backup record ${time} s3://b/p one`), '+OK|');
    assert.equal(client.ask('dure.backup last'), `*6|$4|time|:${time}|$8|location|$8|s3://b/p|$2|id|$3|one|`);
    assert.equal(client.ask('lastsave'), `:${Math.floor(time / 1000)}|`);
    assert.deepEqual(node.status().backup, { id: 'one', time, ageMs: hourMs });
    assert.deepEqual(metricsOf(node), [
      `dure_backup_timestamp_seconds ${time / 1000}`,
      'dure_backup_age_seconds 3600',
      'dure_backup_shrunk 0',
    ]);
    assert.match(
      client.ask('info persistence'),
      new RegExp(`rdb_last_save_time:${Math.floor(time / 1000)}\\b`),
    );
  });

  it('the end of the archive only advances, and outlasts later backups', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const archive = (time: number): number | undefined => {
      assert.equal(client.ask(`dure.backup archived ${time}`), '+OK|');
      return lastBackupOf(node)?.archivedUntil;
    };
    assert.equal(archive(node.now), undefined);
    client.ask(`dure.backup record ${node.now - 9} /b one`);
    assert.equal(archive(node.now - 5), node.now - 5);
    assert.equal(archive(node.now - 6), node.now - 5);
    assert.match(client.ask(`dure.backup archived ${node.now + hourMs}`), /^-ERR the time must be/);
    client.ask(`dure.backup record ${node.now - 2} /b shrunk SHRUNK`);
    client.ask(`dure.backup record ${node.now - 1} /b two`);
    assert.match(client.ask('dure.backup last'), new RegExp(`two.*archived-until\\|:${node.now - 5}\\|$`));
  });

  it('an older backup does not replace a newer one', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    client.ask(`dure.backup record ${node.now} /b new`);
    assert.equal(client.ask(`dure.backup record ${node.now - 1} /b old`), '+OK|');
    assert.equal(node.status().backup?.id, 'new');
    client.ask(`dure.backup record ${node.now + 1} /b newest`);
    assert.equal(node.status().backup?.id, 'newest');
  });

  it('a shrunk backup is not the last good one, and is reported until a good one follows in its location', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const record = (words: string, ageMs = 0): void => {
      node.now += hourMs;
      assert.equal(client.ask(`dure.backup record ${node.now - ageMs} ${words}`), '+OK|');
    };
    const reported = (): string | undefined =>
      node.status().reasons.find(({ code }) => code === 'backup-shrunk')?.action;
    record('/b full');
    record('/b empty SHRUNK');
    assert.equal(node.status().backup?.id, 'full');
    assert.match(reported()!, /--accept empty/);
    assert.ok(metricsOf(node).includes('dure_backup_shrunk 1'));
    record('/b begun-before', 1.5 * hourMs);
    record('/elsewhere first');
    assert.match(reported()!, /--accept empty/);
    record('/b accepted');
    assert.equal(reported(), undefined);
    record('/b begun-before SHRUNK', 1.5 * hourMs);
    assert.equal(reported(), undefined);
    assert.ok(metricsOf(node).includes('dure_backup_shrunk 0'));

    record('/abandoned empty SHRUNK');
    node.now += 9 * 24 * hourMs;
    assert.match(reported()!, /--accept empty/);
    record('/b later');
    assert.equal(reported(), undefined);
  });

  it('a record from a clock that was far ahead is ignored and replaced', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    client.ask(`dure.backup record ${node.now} /b future`);
    node.now -= hourMs;
    assert.equal(node.status().backup, undefined);
    client.ask(`dure.backup record ${node.now} /b present`);
    assert.equal(node.status().backup?.id, 'present');
  });

  it('rejects invalid records, and users who are not administrators', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    for (const [args, error] of [
      [['0', '/b', 'id'], /the time must/],
      [[`${node.now + hourMs}`, '/b', 'id'], /the time must/],
      [['soon', '/b', 'id'], /not an integer/],
      [['1', '', 'id'], /the location must/],
      [['1', 'x'.repeat(70_000), 'id'], /the location must/],
      [['1', 's3://key:secret@bucket/p', 'id'], /the location must/],
      [['1', '/b', 'id', 'small'], /syntax error/],
      [['1', '/b', 'id', 'shrunk', 'shrunk'], /syntax error/],
      [['1', '/b', '\x1b[2J'], /the id must/],
    ] as const)
      assert.match(client.askArgs(['dure.backup', 'record', ...args]), error);
    client.ask('acl setuser app on nopass ~* +@all -@dangerous');
    client.ask('auth app x');
    for (const command of ['last', 'record 1 /b id'])
      assert.match(client.ask(`dure.backup ${command}`), /^-NOPERM/);
    assert.equal(node.status().backup, undefined);
  });
});
