/** The archive of the change feed, and the choice of a restore's records, with a feed and a store in memory. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { parseRestorePoint } from '../../../src/main/cli/restore-point.ts';
import type { FeedRecord } from '../../../src/node/api/changes.ts';
import { SnapshotOutdated } from '../../../src/node/api/snapshot.ts';
import { ErrorReply, type RespValue } from '../../../src/resp/value.ts';
import {
  compareFeedPositions,
  type FeedPosition,
  parsePosition,
  positionText,
} from '../../../src/rows/feed-position.ts';
import { archiveChanges } from '../../../src/transfer/archive/archiver.ts';
import { BackupFeed } from '../../../src/transfer/archive/backup-feed.ts';
import { readChanges } from '../../../src/transfer/archive/change-reader.ts';
import { LiveFeed } from '../../../src/transfer/archive/live-feed.ts';
import { replyOfRecord } from '../../../src/transfer/archive/records.ts';
import type { Manifest } from '../../../src/transfer/backup/manifest.ts';
import { verifyBackups } from '../../../src/transfer/backup/verify.ts';
import type { Argument } from '../../../src/transfer/resp-connection.ts';
import { chooseBackup, type RestorePoint } from '../../../src/transfer/restore/point-in-time/choice.ts';
import { findCut } from '../../../src/transfer/restore/point-in-time/cut.ts';
import { backUp, keys, MemoryStore, pruneTo, snapshotOf } from '../../support/backups.ts';

const identity = { clusterId: 'abc', generation: 1 };

function bulked(reply: RespValue): RespValue {
  if (Array.isArray(reply)) return reply.map(bulked);
  return typeof reply === 'string' ? bytesOf(reply) : reply;
}

/** A cluster whose feed has pages of two records, and its backups. */
class Fixture {
  readonly store = new MemoryStore();
  readonly records: FeedRecord[] = [];
  readonly warnings: string[] = [];
  readonly options = { warn: (message: string): void => void this.warnings.push(message) };
  floor: FeedPosition = { time: 0, sequence: 0 };
  now = 1000;

  get latest(): FeedPosition {
    return this.records.at(-1)?.position ?? this.floor;
  }

  /** Takes 10 ms. @param skewMs of the leader's clock */
  write(value: Uint8Array = bytesOf('v'), skewMs = 0): FeedPosition {
    this.now += 10;
    const commands = [{ database: 0, name: 'SET', args: [bytesOf('k\xff\r\n'), value] }] as const;
    this.records.push({ position: { time: this.now, sequence: 7 }, time: this.now + skewMs, commands });
    return this.latest;
  }

  #answer([name, , after]: readonly Argument[]): RespValue {
    if (name === 'DURE.BACKUP')
      return ['time', this.now, 'generation', 1, 'floor', positionText(this.floor), 'covered', ['']];
    const cursor = after === 'LATEST' ? this.latest : parsePosition(String(after))!;
    if (compareFeedPositions(cursor, this.floor) < 0) return new ErrorReply('CURSOREXPIRED', 'too old');
    const page = this.records
      .filter(({ position }) => compareFeedPositions(position, cursor) > 0)
      .slice(0, 2);
    return [positionText(page.at(-1)?.position ?? cursor), page.map(replyOfRecord)];
  }

  async live(): Promise<LiveFeed> {
    const pipeline = async (commands: readonly (readonly Argument[])[]) =>
      commands.map((args) => bulked(this.#answer(args)));
    return (await LiveFeed.open({ id: identity.clusterId, hasFeed: true, user: 'default', pipeline }))!;
  }

  /** @param during runs after the cursor is taken, and returns the later records that the snapshot holds; undefined for a load */
  async backUp(during: () => FeedPosition[] | undefined = () => []): Promise<Manifest> {
    const feed = new BackupFeed(this.store, await this.live(), this.options);
    const manifest = await backUp(this.store, keys(1), {
      clusterId: identity.clusterId,
      confirm: feed.confirm,
      withSnapshot: async (use) => {
        const after = (await feed.cursor())!;
        const included = during();
        return use({ ...snapshotOf(keys(1)), time: this.now, changes: included && { after, included } });
      },
    }).finally(() => feed.close());
    await feed.finish(manifest);
    return manifest;
  }

  async archive(): Promise<number> {
    return (await archiveChanges(this.store, await this.live(), this.options)).records;
  }

  /** Returns the records that a restore applies, from the archive alone. */
  async applied({ changes }: Manifest, point: RestorePoint): Promise<FeedRecord[]> {
    const records: FeedRecord[] = [];
    const pages = readChanges(
      { ...this.options, store: this.store, live: undefined },
      identity,
      changes!.after,
    );
    await findCut(pages, changes!, point, async (record) => void records.push(record));
    return records;
  }

  async chosen(point: RestorePoint): Promise<string> {
    return (await chooseBackup(this.store, { point, id: undefined, targetId: undefined, live: undefined }))
      .id;
  }

  async latestState(id?: string): Promise<string> {
    const { id: chosen } = await chooseBackup(this.store, {
      point: 'latest',
      id,
      targetId: undefined,
      live: undefined,
    });
    return chosen;
  }

  /** Archives one record in each of three runs, and returns the names of their files. */
  async archiveThrice(): Promise<string[]> {
    const before = this.store.names('changes/');
    for (let run = 0; run < 3; run++) {
      this.write();
      await this.archive();
    }
    return this.store.names('changes/').filter((name) => !before.includes(name));
  }

  async problems(): Promise<readonly string[]> {
    return (await verifyBackups(this.store, undefined, () => {}, assert.fail)).archiveProblems;
  }
}

const positionsOf = (records: readonly FeedRecord[]): FeedPosition[] =>
  records.map(({ position }) => position);

describe('the archive of the change feed', () => {
  it('gives a restore each record once, with its bytes, although two writers overlap and a run needs several files', async () => {
    const fixture = new Fixture();
    const backup = await fixture.backUp();
    const { objects } = fixture.store;
    const before = fixture.store.names();
    fixture.write();
    await fixture.archive();
    // The second writer has listed the files before the first has stored its own.
    const unseen = [...objects].filter(([name]) => !before.includes(name));
    for (const [name] of unseen) objects.delete(name);
    for (let at = 0; at < 7; at++) fixture.write(Buffer.alloc(3_000_000, at));
    assert.equal(await fixture.archive(), 8);
    for (const [name, object] of unseen) objects.set(name, object);
    fixture.write();
    assert.equal(await fixture.archive(), 1);
    const applied = await fixture.applied(backup, { time: fixture.now });
    assert.deepEqual(positionsOf(applied), positionsOf(fixture.records));
    for (const [at, { commands }] of applied.entries())
      assert.ok(
        Buffer.concat(commands[0]!.args).equals(Buffer.concat(fixture.records[at]!.commands[0]!.args)),
      );
    assert.ok(fixture.store.names('changes/').length >= 4);
  });

  it('skips the records that the snapshot holds, and restores no point before the last of them', async () => {
    const fixture = new Fixture();
    const earlier = await fixture.backUp();
    const written: FeedPosition[] = [];
    const backup = await fixture.backUp(() => {
      written.push(fixture.write(), fixture.write(), fixture.write());
      return [written[0]!, written[2]!];
    });
    const last = fixture.write();
    await fixture.archive();
    assert.deepEqual(positionsOf(await fixture.applied(backup, { before: last })), [written[1]]);
    assert.equal(await fixture.chosen({ before: last }), backup.id);
    assert.equal(await fixture.chosen({ before: written[2]! }), earlier.id);
    assert.equal(await fixture.chosen({ time: written[2]!.time - 1 }), earlier.id);
  });

  it('rejects a snapshot that holds a write which never committed', async () => {
    const fixture = new Fixture();
    const backingUp = fixture.backUp(() => [{ ...fixture.write(), sequence: 6 }]);
    await assert.rejects(backingUp, SnapshotOutdated);
    assert.deepEqual(fixture.store.names('backups/'), []);
    await assert.rejects(fixture.archive(), /has no backup of this cluster/);
  });

  it('continues an earlier backup past one that was taken during a load', async () => {
    const fixture = new Fixture();
    const earlier = await fixture.backUp();
    fixture.write();
    assert.equal((await fixture.backUp(() => undefined)).changes, undefined);
    assert.match(fixture.warnings.join(), /was loading a collection/);
    assert.equal(await fixture.chosen({ time: fixture.now }), earlier.id);
  });

  it("cuts at one position although the leaders' clocks differ", async () => {
    const fixture = new Fixture();
    const backup = await fixture.backUp();
    const first = fixture.write();
    fixture.write(undefined, 100);
    fixture.write();
    await fixture.archive();
    assert.deepEqual(positionsOf(await fixture.applied(backup, { time: fixture.now })), [first]);
  });

  it('is complete until the last run while the feed is idle, and no further', async () => {
    const fixture = new Fixture();
    const backup = await fixture.backUp();
    fixture.now += 60_000;
    assert.equal(await fixture.archive(), 0);
    assert.equal(await fixture.chosen({ time: fixture.now }), backup.id);
    await assert.rejects(fixture.chosen({ time: fixture.now + 1 }), /These times can be restored/);
    await assert.rejects(
      fixture.applied(backup, { time: fixture.now + 1 }),
      /neither the archive nor the cluster/,
    );
  });

  it('gives a restore the later records, although a node whose clock was ahead has served an earlier run', async () => {
    const fixture = new Fixture();
    const backup = await fixture.backUp();
    const dayMs = 86_400_000;
    const written = [fixture.write()];
    fixture.now += dayMs;
    await fixture.archive();
    fixture.now -= dayMs;
    written.push(fixture.write(), fixture.write());
    const time = fixture.now;
    fixture.write();
    await fixture.archive();
    assert.deepEqual(positionsOf(await fixture.applied(backup, { time })), written);
    await assert.rejects(
      fixture.applied(backup, { time: fixture.now + 1000 }),
      /neither the archive nor the cluster has the changes after 1970-01-01T00:00:01/,
    );
  });

  it("restores all its records as the latest state, although a leader's clock is ahead of the node's", async () => {
    const fixture = new Fixture();
    const backup = await fixture.backUp();
    const written = [fixture.write(undefined, 100), fixture.write(), fixture.write()];
    await fixture.archive();
    const request = { point: 'latest', id: undefined, targetId: undefined, live: undefined } as const;
    const { point } = await chooseBackup(fixture.store, request);
    assert.deepEqual(positionsOf(await fixture.applied(backup, point)), written);
  });

  it('refuses a time that lies behind a record from a clock that was far ahead', async () => {
    const fixture = new Fixture();
    const backup = await fixture.backUp();
    const first = fixture.write();
    const early = fixture.now;
    fixture.write(undefined, 86_400_000);
    fixture.write();
    fixture.now += 600_000;
    await fixture.archive();
    await assert.rejects(fixture.applied(backup, { time: fixture.now - 1000 }), /a clock was wrong/);
    assert.deepEqual(positionsOf(await fixture.applied(backup, { time: early })), [first]);
  });

  it('archives a lost file again while the cluster has its records, and detects a renamed one', async () => {
    const fixture = new Fixture();
    const { objects } = fixture.store;
    const backup = await fixture.backUp();
    for (let run = 0; run < 3; run++) {
      fixture.write();
      await fixture.archive();
    }
    objects.delete(fixture.store.names('changes/').find((name) => name.includes('.1010-7.1020-7.'))!);
    assert.match((await fixture.problems()).join(), /the records from 1010-7 to 1020-7 are missing/);
    assert.equal(await fixture.archive(), 2);
    assert.match(fixture.warnings.join(), /archived again/);
    assert.deepEqual(await fixture.problems(), []);

    const name = fixture.store.names('changes/').find((each) => each.includes('.1010-7.1030-7.'))!;
    objects.set(name.replace('.1030-7.1030.', '.1090-7.1090.'), objects.get(name)!);
    await assert.rejects(fixture.applied(backup, { time: 1090 }), /neither the archive nor the cluster/);
    assert.match(fixture.warnings.at(-1)!, /its name does not match its content/);
    assert.match((await fixture.problems()).join(), /its name does not match its content/);
  });

  it('reports that its last file is lost, until that is archived again', async () => {
    const fixture = new Fixture();
    await fixture.backUp();
    const names = await fixture.archiveThrice();
    assert.equal(fixture.store.names('ends/').length, 1);
    fixture.store.objects.delete(names[2]!);
    assert.deepEqual(await fixture.problems(), [
      'the archive of changes lacks its last files: it was complete until 1970-01-01T00:00:01.030Z',
    ]);
    fixture.now += 10;
    assert.equal(await fixture.archive(), 1);
    assert.deepEqual(await fixture.problems(), []);
  });

  it('needs no record of its end, which release 0.6.0 did not write', async () => {
    const fixture = new Fixture();
    const backup = await fixture.backUp();
    await fixture.archiveThrice();
    await fixture.store.remove(fixture.store.names('ends/'));
    assert.deepEqual([await fixture.problems(), await fixture.latestState()], [[], backup.id]);
  });

  it('lists only the files since shortly before the latest backup, and still fills a hole among them', async (context) => {
    const fixture = new Fixture();
    fixture.now = Date.UTC(2027, 0, 9);
    await fixture.backUp();
    await fixture.archiveThrice();
    const old = fixture.store.names('changes/');
    fixture.now += 86_400_000;
    await fixture.archiveThrice();
    await fixture.backUp();
    const [, middle] = await fixture.archiveThrice();
    const list = context.mock.method(fixture.store, 'list');
    fixture.write();
    assert.equal(await fixture.archive(), 1);
    const listed = (await Promise.all(list.mock.calls.map(({ result }) => result!))).flat();
    assert.deepEqual(
      listed.filter(({ name }) => old.includes(name)),
      [],
    );
    fixture.store.objects.delete(middle!);
    assert.equal(await fixture.archive(), 3);
  });

  it('continues from a file that began long before the latest backup', async () => {
    const fixture = new Fixture();
    fixture.now = Date.UTC(2027, 0, 9);
    fixture.write();
    await fixture.backUp();
    fixture.now += 86_400_000;
    const live = await fixture.live();
    const feed = new BackupFeed(fixture.store, live, fixture.options);
    await feed.cursor();
    // This write and the backup's position are within a file that begins a day earlier.
    const after = fixture.write();
    fixture.write();
    await backUp(fixture.store, keys(1), {
      clusterId: identity.clusterId,
      confirm: feed.confirm,
      withSnapshot: (use) =>
        use({ ...snapshotOf(keys(1)), time: fixture.now, changes: { after, included: [] } }),
    }).finally(() => feed.close());
    fixture.floor = fixture.latest;
    fixture.write();
    assert.equal(await fixture.archive(), 1);
  });

  it('prune deletes the changes before the oldest backup that stays, and no others', async () => {
    const fixture = new Fixture();
    const backups: Manifest[] = [];
    for (let round = 0; round < 3; round++) {
      backups.push(await fixture.backUp());
      for (let run = 0; run < 2; run++) {
        fixture.write();
        await fixture.archive();
      }
    }
    await fixture.store.write('changes/notes.txt', [bytesOf('foreign')]);
    await pruneTo(fixture.store, 2);
    const names = fixture.store.names('changes/');
    assert.deepEqual(
      names.filter((name) => name.includes('.0-0.')),
      [],
    );
    assert.ok(names.includes('changes/notes.txt'));
    assert.deepEqual(
      positionsOf(await fixture.applied(backups[1]!, { time: fixture.now })),
      positionsOf(fixture.records.slice(2)),
    );
    assert.deepEqual(await fixture.problems(), []);
  });
});

describe('--at latest', () => {
  const withoutFeed = (fixture: Fixture, clusterId: string): Promise<Manifest> =>
    backUp(fixture.store, keys(1), {
      ...fixture.options,
      clusterId,
      withSnapshot: (use) => use({ ...snapshotOf(keys(1)), time: fixture.now + 1 }),
    });

  it('refuses to pass over a backup from while the feed was off, and names both choices', async () => {
    const fixture = new Fixture();
    const { id } = await fixture.backUp();
    assert.equal(await fixture.latestState(), id);
    const newer = await withoutFeed(fixture, identity.clusterId);
    const choices = new RegExp(
      `--backup ${newer.id} +without --at.*\\n +--at 1970-01-01T00:00:01.000Z --backup ${id}`,
    );
    await assert.rejects(fixture.latestState(), choices);
    await assert.rejects(fixture.latestState(id), choices);
  });

  it("passes over another cluster's backup only if one is named", async () => {
    const fixture = new Fixture();
    const { id } = await fixture.backUp();
    await withoutFeed(fixture, 'def');
    await assert.rejects(fixture.latestState(), /is newer/);
    assert.equal(await fixture.latestState(id), id);
  });

  it('passes over a damaged backup only if one is named that the archive continues beyond it', async () => {
    const fixture = new Fixture();
    const { id } = await fixture.backUp();
    const before = fixture.store.names('data/');
    const newer = await backUp(fixture.store, keys(1, 'other'), {
      clusterId: identity.clusterId,
      withSnapshot: (use) => use({ ...snapshotOf(keys(1, 'other')), time: fixture.now }),
    });
    await fixture.store.remove(fixture.store.names('data/').filter((name) => !before.includes(name)));
    await assert.rejects(fixture.latestState(), /is newer, and is damaged/);
    assert.equal(await fixture.latestState(id), id);
    await fixture.store.write(`backups/${newer.id}.json`, [bytesOf('{')]);
    await assert.rejects(fixture.latestState(id), /is newer, and is damaged/);
  });

  for (const [lost, at] of [
    ['a file in the middle', 1],
    ['the last file', 2],
  ] as const)
    it(`refuses an archive that lacks ${lost}`, async () => {
      const fixture = new Fixture();
      await fixture.backUp();
      fixture.store.objects.delete((await fixture.archiveThrice())[at]!);
      await assert.rejects(fixture.latestState(), /changes were archived until 1970-01-01T00:00:01.030Z/);
    });
});

describe('the argument of --at', () => {
  const now = Date.UTC(2027, 0, 9, 12);

  it('is a time with its zone, a duration ago, an id, or latest', () => {
    const parsed = [
      '2027-01-09T12:00:00Z',
      '2027-01-09 13:00+01:00',
      '10m',
      '1.5h ago',
      `${now}-7`,
      'latest',
    ].map((text) => parseRestorePoint(text, now));
    assert.deepEqual(parsed, [
      { time: now },
      { time: now },
      { time: now - 600_000 },
      { time: now - 5_400_000 },
      { before: { time: now, sequence: 7 } },
      'latest',
    ]);
  });

  it('is never guessed', () => {
    for (const text of [
      '',
      '10',
      '2027-01',
      '2027-01-09',
      '2027-01-09T12:00',
      '2027-02-30T12:00Z',
      `${now}`,
      '5 weeks',
    ])
      assert.throws(() => parseRestorePoint(text, now), /Expected a time with its zone/, text);
  });
});
