/** SYNC over a fake snapshot and a fake socket: the handshake, backpressure, failures and permissions. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { Audit } from '../../../src/commands/acl/audit.ts';
import { Dispatcher } from '../../../src/commands/dispatcher.ts';
import type { SnapshotDone, SnapshotReader } from '../../../src/node/api/snapshot.ts';
import { RdbParser } from '../../../src/rdb/file-parser.ts';
import type { SnapshotKey } from '../../../src/rows/snapshot-key.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, FakeServerContext, showReply } from '../../support/fake-server.ts';
import { SCRIPTS } from '../../support/scripts.ts';

const MiB = 1024 * 1024;

class FakeReader implements SnapshotReader {
  readonly time = 1_700_000_000_000;
  readonly progress = 0;
  readonly missing: ReadonlyMap<string, string> = new Map();
  batches: (readonly SnapshotKey[] | CodedError)[] = [];
  closes = 0;

  next(done: Parameters<SnapshotReader['next']>[0]): void {
    const batch = this.batches.shift();
    if (batch instanceof CodedError) done(batch, undefined);
    else done(undefined, batch);
  }

  close(): void {
    this.closes++;
  }
}

function keyOf(key: string, bytes: number, database = 0): SnapshotKey {
  return { position: key, database, key, expireAt: 0, content: new Uint8Array(bytes) };
}

function setUp(...batches: FakeReader['batches']) {
  const [node, serverContext, reader] = [new FakeNode(), new FakeServerContext(), new FakeReader()];
  reader.batches = batches;
  const openings: SnapshotDone[] = [];
  node.readSnapshot = (done) => openings.push(done);
  const audited: string[] = [];
  const audit = new Audit(
    { write: (_, __, fields) => audited.push(`${fields!.action} ${fields!.outcome}`) },
    'changes',
  );
  const client = new FakeClient(new Dispatcher(node, serverContext, SCRIPTS, audit), serverContext);
  const received: Uint8Array[] = [];
  const disconnects: string[] = [];
  const link = Object.assign(client.session.link, {
    outputBytesQueued: 0,
    push: (bytes: Uint8Array) => {
      received.push(bytes);
      link.outputBytesQueued += bytes.length;
    },
    disconnect: (event: string) => disconnects.push(event),
  }) as { outputBytesQueued: number };
  /** Sends what `redis-cli --rdb` sends. */
  const request = () => {
    assert.equal(client.ask('replconf capa eof') + client.ask('replconf rdb-only 1'), '+OK|+OK|');
    return client.send(['sync']);
  };
  const open = (): void => openings.shift()!(undefined, reader);
  return {
    node,
    serverContext,
    reader,
    client,
    link,
    received,
    disconnects,
    audited,
    openings,
    request,
    open,
  };
}

/** Checks the EOF marks and the checksum, and returns each key once. */
function keysIn(received: readonly Uint8Array[]): string[] {
  const all = Buffer.concat(received);
  const [line, mark] = /^\$EOF:(.{40})\r\n/.exec(all.toString('latin1', 0, 50))!;
  assert.equal(all.toString('latin1', line.length, line.length + 9), 'REDIS0011');
  const parser = new RdbParser();
  const items = parser.push(all.subarray(line.length));
  parser.end();
  assert.equal(Buffer.from(parser.rest).toString(), mark);
  return items.flatMap((item) => (item.type === 'key' ? [`${item.database} ${item.key}`] : []));
}

describe('SYNC', () => {
  it('sends no more than the client reads, also of a large value, and then the whole file', () => {
    const batches = [[keyOf('a', 1, 3), keyOf('b', 3 * MiB)], [], [keyOf('c', 1, 3)]];
    const { serverContext, reader, client, link, received, audited, request, open } = setUp(...batches);
    const answer = request();
    open();
    for (let ticks = 0; ticks < 5; ticks++) serverContext.tick();
    assert.ok(link.outputBytesQueued >= MiB && link.outputBytesQueued < 1.5 * MiB);
    assert.equal(reader.batches.length, 2);
    for (let ticks = 0; ticks < 5; ticks++) {
      link.outputBytesQueued = 0;
      serverContext.tick();
    }
    assert.deepEqual(keysIn(received), ['3 a', '0 b', '3 c']);
    assert.deepEqual(answer, { reply: undefined, pending: false });
    assert.deepEqual([reader.closes, client.closes, serverContext.checks], [1, ['after-replies'], []]);
    assert.deepEqual(audited, ['sync started', 'sync done']);
  });

  it('returns to the event loop when its step has used up its time', () => {
    const { node, serverContext, reader, request, open } = setUp(...Array.from({ length: 100 }, () => []));
    request();
    open();
    node.monotonic = () => (node.now += 0.5);
    serverContext.tick();
    assert.ok(reader.batches.length > 90 && reader.batches.length < 100);
  });

  it('releases the snapshot of a client that leaves, even before the snapshot is open', () => {
    for (const isOpen of [true, false]) {
      const { serverContext, reader, client, request, open } = setUp([keyOf('a', 2 * MiB)]);
      const answer = request();
      if (isOpen) open();
      serverContext.tick();
      client.session.end();
      serverContext.tick();
      if (!isOpen) open();
      assert.deepEqual([reader.closes, answer.pending, serverContext.checks], [1, false, []]);
    }
  });

  it('disconnects a client that stops reading', () => {
    const { node, serverContext, reader, disconnects, request, open } = setUp([keyOf('a', 2 * MiB)]);
    request();
    open();
    serverContext.tick();
    node.now += 59_000;
    serverContext.tick();
    assert.equal(reader.closes, 0);
    node.now += 2000;
    serverContext.tick();
    assert.deepEqual([reader.closes, disconnects], [1, ['sync-failed']]);
  });

  it('replies with an error before the file, and disconnects within it', () => {
    const failure = new CodedError('unavailable', 'none', 'two replicas are down');
    const early = setUp();
    const answer = early.request();
    early.openings[0]!(failure, undefined);
    assert.match(showReply(answer.reply), /^-.*two replicas are down/);
    assert.deepEqual([early.received, early.disconnects, early.client.session.blocked], [[], [], false]);

    const late = setUp([keyOf('a', 1)], failure);
    late.request();
    late.open();
    late.serverContext.tick();
    assert.deepEqual([late.disconnects, late.reader.closes], [['sync-failed'], 1]);
    assert.notEqual(late.audited.at(-1), 'sync done');
  });

  it('completes no file that lacks a sibling, or whose library would stop Redis', () => {
    const siblings = [{ value: new Uint8Array(1), expireAt: 0 }];
    const { serverContext, disconnects, request, open } = setUp([{ ...keyOf('a', 1), siblings }]);
    request();
    open();
    serverContext.tick();
    assert.deepEqual(disconnects, ['sync-failed']);

    const other = setUp();
    other.client.askArgs(['function', 'load', "#!lua name=a\nserver.register_function('f', function() end)"]);
    const answer = other.request();
    other.open();
    assert.match(showReply(answer.reply), /^-ERR .*"server".*dure export/);
    assert.deepEqual(other.received, []);
  });

  it('opens no snapshot for the functions alone', () => {
    const { client, received, openings, request } = setUp();
    assert.equal(client.ask('replconf rdb-filter-only functions'), '+OK|');
    request();
    assert.deepEqual([keysIn(received), openings], [[], []]);
  });

  it('refuses a client that is no replica and wants more than the file, and names the command to use', () => {
    const { client, received } = setUp();
    for (const line of ['sync', 'psync ? -1', 'save', 'bgsave', 'bgrewriteaof'])
      assert.match(client.ask(line), /^-ERR .*dure export/, line);
    assert.equal(client.ask('replconf capa eof capa psync2'), '+OK|');
    assert.match(client.ask('sync'), /^-ERR .*dure export/);
    assert.deepEqual(received, []);
  });

  it('needs the permission of DURE.SNAPSHOT and read access to all keys', () => {
    const cases = [
      ['~*', /^-NOPERM .*'dure\.snapshot'/],
      ['+dure.snapshot ~a*', /^-NOPERM .*key/],
      ['+dure.snapshot %W~*', /^-NOPERM .*key/],
      ['+dure.snapshot %R~*', undefined],
    ] as const;
    for (const [rules, refusal] of cases) {
      const { client, openings, audited, request } = setUp();
      assert.equal(client.ask(`acl setuser u on nopass +sync +replconf ${rules}`), '+OK|');
      assert.equal(client.ask('auth u x'), '+OK|');
      const answer = request();
      assert.equal(openings.length, refusal === undefined ? 1 : 0, rules);
      if (refusal === undefined) continue;
      assert.match(showReply(answer.reply), refusal);
      assert.equal(audited.at(-1), 'sync NOPERM');
    }
  });
});
