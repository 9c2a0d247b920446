/** PSYNC over a scripted change feed, a fake snapshot and a fake socket: where a replica resumes, and when it must not. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { Dispatcher } from '../../../src/commands/dispatcher.ts';
import { withRefusedReplicas } from '../../../src/http/redis-replicas.ts';
import type { NodeApi } from '../../../src/node/api/api.ts';
import {
  type ChangesApi,
  CursorExpired,
  FEED_DEFAULTS,
  type FeedCommand,
  type FeedRecord,
} from '../../../src/node/api/changes.ts';
import type { SnapshotChanges } from '../../../src/node/api/snapshot-changes.ts';
import type { NodeStatus } from '../../../src/node/api/status.ts';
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

  /** @param options of REPLCONF. By default, each connection is another replica */
  constructor(world: World, id: string, offset: number, options = `listening-port ${world.nextPort++}`) {
    this.client = new FakeClient(world.dispatcher, world.server);
    Object.assign(this.client.session.link, {
      push: (bytes: Uint8Array) => {
        this.received += byteString(bytes);
      },
      log: (_: string, event: string) => world.events.push(event),
      disconnect: (_: string, { error }: { error: string }) => {
        this.dropped = error;
        this.client.session.end();
      },
    });
    assert.equal(this.client.ask(`replconf ${options} capa eof capa psync2`), '+OK|');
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
  nextPort = 10_000;
  readonly events: string[] = [];
  snapshot: (cursor: FeedPosition) => SnapshotChanges | undefined = (after) => ({ after, included: [] });

  constructor() {
    const read: ChangesApi['read'] = ({ after, waitMs }, done) => {
      const answer = (): boolean => {
        const from = typeof after === 'string' ? this.end : after.time;
        const records = this.records
          .filter(({ position }) => position.time > from)
          .slice(0, 2)
          .map((record) => ({ ...record, bytes: 0 }));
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

  /** Adds a record of one command in database 0. */
  record(name: FeedCommand['name'], ...args: string[]): void {
    const commands = [{ database: 0, name, args: args.map(bytesOf) }];
    this.records.push({ position: at(++this.end), time: 0, commands });
    this.pass(10);
  }

  ask(...words: string[]): string {
    return new FakeClient(this.dispatcher, this.server).askArgs(words);
  }

  /** The causes in the node's status. */
  get refused(): string[] {
    const status = { node: 'n1', reasons: [], verdict: 'well' } as unknown as NodeStatus;
    const { reasons, verdict } = withRefusedReplicas(status, this.node);
    assert.equal(verdict, reasons.length > 0 ? 'degraded' : 'well');
    return reasons.map(({ what }) => what);
  }

  pass(ms: number): void {
    for (let tick = 0; tick < 10; tick++) {
      this.node.now += ms / 10;
      this.server.tick();
    }
  }

  /** Returns a replica that has loaded a snapshot. */
  online(options?: string): Replica {
    const replica = new Replica(this, '?', -2, options);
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

describe('a replica that cannot hold the data', () => {
  const redis = 'listening-port 6379';
  const valkey = `${redis} version 9.1.0`;

  /** Returns a world whose replica has just been dropped at a document, and a function that connects it again. */
  function refusedAtDocument(): [World, (options?: string) => Replica] {
    const world = new World();
    const first = world.online(redis);
    assert.equal(world.ask('set', 'secret', 'stands for the document'), '+OK|');
    world.record('JSON.SET', 'secret', '$', '{}');
    assert.match(first.dropped!, /"secret" in database 0 is a JSON document/);
    assert.equal(first.stream, '');
    return [world, (options = redis) => new Replica(world, first.id, 0, options)];
  }

  it('is refused once, and told why each time it asks', () => {
    const [world, connect] = refusedAtDocument();
    for (let second = 0; second < 590; second++) {
      assert.match(connect().reply, /^-NOMASTERLINK "secret" .*replica-announce-ip json/);
      world.pass(990);
    }
    assert.deepEqual(world.events, ['replica-connected', 'replica-refused']);
    world.pass(11_000);
    assert.equal(connect().reply, 'FULLRESYNC', 'the key may have changed');
  });

  it('is in the status and fails DURE.WAITREPLICAS, without the key, for as long as it asks', () => {
    const [world, connect] = refusedAtDocument();
    world.online();
    world.pass(4000);
    connect();
    world.pass(4900);
    const texts = [...world.refused, world.ask('dure.waitreplicas', '0')];
    assert.equal(texts.length, 2);
    for (const text of texts) assert.match(text, /^(?!.*secret).*:6379.*has a JSON document/);
    world.pass(200);
    assert.deepEqual(world.refused, []);
  });

  it('resumes at once when it declares a module', () => {
    const [world, connect] = refusedAtDocument();
    assert.equal(wordsOf(connect(`${redis} ip-address json`).stream!), 'JSON.SET secret $ {}');
    assert.deepEqual(world.refused, []);
  });

  it('gets a snapshot ten seconds after the refusal if the key is gone, and is refused until it has loaded that', () => {
    const [world, connect] = refusedAtDocument();
    world.ask('del', 'secret');
    world.pass(9900);
    assert.match(connect().reply, /^-NOMASTERLINK/);
    world.pass(100);
    const replica = connect();
    assert.equal(replica.reply, 'FULLRESYNC');
    world.pass(8000);
    assert.equal(world.refused.length, 1);
    replica.acknowledge(0);
    world.pass(10);
    assert.deepEqual(world.refused, []);
  });

  it('is Redis, but not Valkey, for a document of 128 levels', () => {
    const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);
    const writes = [
      (depth: number) => ['JSON.SET', 'k', '$', nested(depth)] as const,
      (depth: number) => ['JSON.SET', 'k', '$["[0][0]"][10]', nested(depth - 2)] as const,
      (depth: number) => ['JSON.ARRINSERT', 'k', '$["a"]', '0', '1', nested(depth - 2)] as const,
    ];
    for (const write of writes) {
      const world = new World();
      const replicas = [redis, 'listening-port 6380 version 9.1.0'].map((options) =>
        world.online(`${options} ip-address json`),
      );
      for (const depth of [127, 128]) {
        const [name, ...args] = write(depth);
        world.record(name, ...args);
        const dropped = replicas.map((replica) => /127 levels/.test(replica.dropped ?? ''));
        assert.deepEqual(dropped, [depth === 128, false]);
      }
    }
  });

  it('is Redis, but not Valkey, while a library uses the name `server`', () => {
    const world = new World();
    const load = (table: string): string =>
      world.ask(
        'function',
        'load',
        'replace',
        `#!lua name=shop\n${table}.register_function('f', function() end)`,
      );
    const first = world.online(redis);
    load('server');
    world.pass(1500);
    assert.match(first.dropped!, /name=shop.*"server"/);
    assert.doesNotMatch(first.stream!, /shop/);
    assert.match(new Replica(world, first.id, 0, redis).reply, /^-NOMASTERLINK .*name=shop/);
    assert.match(world.refused[0]!, /function library/);
    assert.match(new Replica(world, '?', -2, valkey).received, /server\.register_function/);
    load('redis');
    assert.match(new Replica(world, first.id, 0, redis).stream!, /redis\.register_function/);
  });

  it('gets one snapshot a minute after it has failed to load three', () => {
    const world = new World();
    const attempt = (): string => {
      const replica = new Replica(world, '?', -2, redis);
      replica.client.session.end();
      world.pass(10);
      return replica.reply.split(' ')[0]!;
    };
    assert.deepEqual([attempt(), attempt(), world.refused], ['FULLRESYNC', 'FULLRESYNC', []]);
    assert.deepEqual([attempt(), attempt()], ['FULLRESYNC', '-NOMASTERLINK']);
    assert.match(world.refused[0]!, /snapshots keep failing/);
    world.pass(60_000);
    assert.deepEqual([attempt(), attempt()], ['FULLRESYNC', '-NOMASTERLINK']);
  });

  it('is in the status while the feed is off', () => {
    const world = new World();
    Object.assign(world.node.changes, { status: undefined });
    assert.match(new Replica(world, '?', -2, redis).reply, /dure changes enable/);
    assert.match(world.refused[0]!, /feed is off/);
  });
});
