/** PSYNC over a scripted change feed, a fake snapshot and a fake socket: where a replica resumes, and when it must not. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { Dispatcher } from '../../../src/commands/dispatcher.ts';
import type { NodeApi } from '../../../src/node/api/api.ts';
import {
  type ChangesApi,
  CursorExpired,
  FEED_DEFAULTS,
  type FeedRecord,
} from '../../../src/node/api/changes.ts';
import type { SnapshotChanges } from '../../../src/node/api/snapshot-changes.ts';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';
import type { FeedPosition } from '../../../src/rows/feed-position.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { type Answer, FakeClient, FakeServerContext, showReply } from '../../support/fake-server.ts';
import { SCRIPTS } from '../../support/scripts.ts';

const at = (time: number): FeedPosition => ({ time, sequence: 0 });
const failure = new CodedError('unavailable', 'unknown', 'no leader');

class Replica {
  readonly client: FakeClient;
  readonly answer: Answer;
  received = '';
  dropped: string | undefined;

  constructor(world: World, id: string, offset: number) {
    this.client = new FakeClient(world.dispatcher, world.server);
    Object.assign(this.client.session.link, {
      push: (bytes: Uint8Array) => {
        this.received += byteString(bytes);
      },
      disconnect: (_: string, { error }: { error: string }) => {
        this.dropped = error;
        this.client.session.end();
      },
    });
    assert.equal(this.client.ask('replconf listening-port 6379 capa eof capa psync2'), '+OK|');
    this.answer = this.client.send(['psync', id, String(offset + 1)]);
    world.pass(10);
  }

  get reply(): string {
    return /^\+(\w+)/.exec(this.received)?.[1] ?? showReply(this.answer.reply);
  }

  get id(): string {
    return /^\+\w+ (\w{40})/.exec(this.received)![1]!;
  }

  /** What follows the reply and the file, or undefined if the file is incomplete. */
  get stream(): string | undefined {
    return /^(?:\+CONTINUE \w+\r\n|\+FULLRESYNC \w+ 0\r\n\$EOF:(\w{40}).*\1)(.*)$/s.exec(this.received)?.[2];
  }

  acknowledge(offset: number): void {
    assert.equal(this.client.ask(`replconf ack ${offset}`), 'silence');
  }
}

class World {
  readonly node = new FakeNode();
  readonly server = new FakeServerContext();
  readonly dispatcher: Dispatcher;
  readonly records: FeedRecord[] = [];
  /** The time of the feed's end, and of its floor. */
  end = 0;
  floor = 0;
  snapshot: (cursor: FeedPosition) => SnapshotChanges | undefined = (after) => ({ after, included: [] });

  constructor() {
    const read: ChangesApi['read'] = ({ after, waitMs }, done) => {
      const answer = (): boolean => {
        const from = typeof after === 'string' ? this.end : after.time;
        const records = this.records.filter(({ position }) => position.time > from).slice(0, 2);
        if (from < this.floor) done(new CursorExpired(at(from), at(this.floor)), undefined);
        else done(undefined, { records, cursor: records.at(-1)?.position ?? at(this.end) });
        return true;
      };
      if (waitMs === undefined) answer();
      else this.server.poll(answer);
    };
    const status = { ...FEED_DEFAULTS, generation: 1, floor: at(0), uncovered: [], bytes: 0 };
    const readSnapshot: NodeApi['readSnapshot'] = (done, cursor) => {
      const changes = this.snapshot(cursor!);
      done(undefined, {
        time: 0,
        progress: 1,
        missing: new Map(),
        changes,
        next: (end) => end(undefined, undefined),
        close: () => {},
      });
    };
    Object.assign(this.node, { changes: { status, read }, readSnapshot });
    this.dispatcher = new Dispatcher(this.node, this.server, SCRIPTS);
  }

  /** Adds a record that deletes one key in each of these databases. */
  write(...databases: number[]): FeedPosition {
    const position = at(++this.end);
    const commands = databases.map((database) => ({
      database,
      name: 'DEL' as const,
      args: [bytesOf(`k${this.end}`)],
    }));
    this.records.push({ position, time: 0, commands });
    return position;
  }

  pass(ms: number): void {
    for (let tick = 0; tick < 10; tick++) {
      this.node.now += ms / 10;
      this.server.tick();
    }
  }

  /** Returns a replica that has loaded a snapshot. */
  online(): Replica {
    const replica = new Replica(this, '?', -2);
    replica.acknowledge(0);
    this.pass(10);
    return replica;
  }
}

const ping = '*1\r\n$4\r\nPING\r\n';
const wordsOf = (stream: string): string =>
  stream
    .replace(/[*$]\d+\r\n/g, '')
    .replaceAll('\r\n', ' ')
    .trim();

describe('PSYNC', () => {
  it('resumes at the end of each unit with the records that follow, and at no other offset', () => {
    const world = new World();
    const first = world.online();
    for (const databases of [[0], [3], [3], [3, 0], [0], [5], [5]]) {
      world.write(...databases);
      world.pass(world.end % 3 === 0 ? 2500 : 10);
    }
    const stream = first.stream!;
    first.client.session.end();
    assert.equal(
      wordsOf(stream),
      'DEL k1 MULTI SELECT 3 DEL k2 EXEC DEL k3 PING MULTI DEL k4 SELECT 0 DEL k4 EXEC DEL k5 MULTI SELECT 5 DEL k6 EXEC PING PING DEL k7',
    );
    const units = [...stream.matchAll(/\*1\r\n\$5\r\nMULTI.*?EXEC\r\n|\*[^*]*/gs)];
    const ends = new Set([...units.map(({ index }) => index), stream.length]);
    for (let offset = -1; offset < stream.length + 30; offset++) {
      const next = new Replica(world, first.id, offset);
      assert.equal(next.reply, ends.has(offset) ? 'CONTINUE' : 'FULLRESYNC', `offset ${offset}`);
      if (ends.has(offset)) assert.equal(next.stream, stream.slice(offset).replaceAll(ping, ''));
      next.client.session.end();
    }
  });

  it('resumes a resumed stream, and keeps only the checkpoints that the replica may need', () => {
    const world = new World();
    const first = world.online();
    world.write(0);
    world.pass(10);
    const offset = first.stream!.length;
    const second = new Replica(world, first.id, offset);
    world.pass(1500);
    second.acknowledge(offset + ping.length);
    world.pass(1500);
    assert.notEqual(second.id, first.id);
    assert.equal(new Replica(world, second.id, offset + ping.length).reply, 'CONTINUE');
    assert.equal(new Replica(world, second.id, offset).reply, 'FULLRESYNC');
  });

  it('sends a snapshot for an unknown id, an expired cursor, or another generation of the feed', () => {
    const world = new World();
    const { id } = world.online();
    assert.equal(new Replica(world, 'f'.repeat(40), 0).reply, 'FULLRESYNC');
    world.floor = world.write(0).time;
    assert.equal(new Replica(world, id, 0).reply, 'FULLRESYNC');
    world.floor = 0;
    assert.equal(new Replica(world, id, 0).reply, 'CONTINUE');
    Object.assign(world.node.changes.status!, { generation: 2 });
    assert.equal(new Replica(world, id, 0).reply, 'FULLRESYNC');
  });

  it('drops a replica, and sends a snapshot, if keys leave the feed because their policy is deleted', () => {
    const world = new World();
    const { node } = world;
    node.policy = POLICY_PRESETS['PA/EL'];
    Object.assign(node.changes.status!, { uncovered: [''] });
    node.runtimePolicies.set('order:', POLICY_PRESETS['PC/EC']);
    const replica = world.online();
    assert.equal(new Replica(world, replica.id, 0).reply, 'CONTINUE');
    // The keys fall under the default policy, which is among the uncovered ones already.
    node.runtimePolicies.delete('order:');
    world.pass(1500);
    assert.equal(new Replica(world, replica.id, 0).reply, 'FULLRESYNC');
    assert.match(replica.dropped!, /covers other keys/);
  });

  it('sends nothing after the file until the replica has loaded it, and then the records that it lacks', () => {
    const world = new World();
    world.snapshot = (after) => {
      world.write(0);
      return { after, included: [world.write(0)] };
    };
    const replica = new Replica(world, '?', -2);
    world.write(0);
    world.pass(5000);
    assert.equal(replica.stream, '');
    assert.equal(
      wordsOf(new Replica(world, replica.id, '*2\r\n$3\r\nDEL\r\n$2\r\nk1\r\n'.length).stream!),
      'DEL k3',
    );
    replica.acknowledge(0);
    world.pass(10);
    assert.equal(wordsOf(replica.stream!), 'DEL k1 DEL k3');
    assert.equal(new Replica(world, replica.id, 0).reply, 'FULLRESYNC');
  });

  it('does not complete a file that holds an uncommitted write, or that the feed cannot continue', () => {
    const world = new World();
    world.snapshot = (after) => ({ after, included: [at(++world.end)] });
    const uncommitted = new Replica(world, '?', -2);
    world.snapshot = () => undefined;
    const loading = new Replica(world, '?', -2);
    assert.match(uncommitted.dropped!, /never committed/);
    assert.match(loading.dropped!, /loading a collection/);
    assert.deepEqual([uncommitted.stream, loading.stream], [undefined, undefined]);
  });

  it('sends no PING whose checkpoint is not stored, and has the replica try again while checkpoints are unavailable', () => {
    const world = new World();
    const replica = world.online();
    world.node.write = (_key, _body, _options, done) => done(failure, undefined);
    world.pass(1500);
    assert.equal(replica.stream, '');
    assert.match(replica.dropped!, /no leader/);
    assert.match(new Replica(world, replica.id, 0).reply, /^-NOMASTERLINK/);
    world.node.read = (_key, _options, done) => done(failure, undefined);
    assert.match(new Replica(world, replica.id, 0).reply, /^-NOMASTERLINK/);
  });

  it('drops a replica that is silent for a minute', () => {
    const world = new World();
    const replica = world.online();
    for (let second = 0; second < 58; second++) world.pass(1000);
    assert.equal(replica.dropped, undefined);
    assert.ok(replica.stream!.length < 20 * ping.length, 'the checkpoints are bounded');
    world.pass(5000);
    assert.match(replica.dropped!, /sent nothing/);
  });

  it('confirms a replica only once it has acknowledged the last write', () => {
    const world = new World();
    const replica = world.online();
    world.write(0);
    const waiting = new FakeClient(world.dispatcher, world.server).send(['dure.waitreplicas', '0']);
    world.pass(10);
    assert.match(wordsOf(replica.stream!), /^DEL k1 REPLCONF GETACK/);
    replica.acknowledge(0);
    world.pass(10);
    assert.equal(waiting.pending, true);
    replica.acknowledge(replica.stream!.length);
    world.pass(10);
    assert.equal(showReply(waiting.reply), '+OK|');
  });

  it('refuses an address that would change the lines of INFO', () => {
    const { dispatcher, server } = new World();
    const client = new FakeClient(dispatcher, server);
    assert.match(client.askArgs(['replconf', 'ip-address', 'a\r\nrole:slave']), /^-ERR syntax/);
  });
});
