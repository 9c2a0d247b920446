/**
 * Replays the commands of the setup in docs/coding/spring.md, and checks the replies that the libraries depend on.
 *
 * No Java runs here. The commands follow the sources of Spring Boot 4.2.1, Spring Data Redis 4.2.1, Spring Session 4.2.0
 * and Lettuce 7.8.0. Lettuce negotiates RESP3, so the replies are in that protocol.
 */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { byteString } from '../../../src/base/bytes.ts';
import { loadConfig } from '../../../src/main/config/config.ts';
import { settingsOf } from '../../../src/main/config/runtime-parameters.ts';
import type { RespServer } from '../../../src/server/resp-server.ts';
import { type FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';
import { CommandCluster } from '../../support/pumped-commands.ts';
import { advanceUntil, freeze } from '../../support/pumped-faults.ts';
import { SentinelCluster, switchesOf } from '../../support/pumped-sentinels.ts';

type Command = string | readonly (string | Uint8Array)[];

const OK = '+OK|';
const QUEUED = '+QUEUED|';
const NULL = '_|';

/** With `read-from`, Lettuce sends this to every Sentinel, and cannot connect if all refuse it. */
const SUBSCRIBE_TO_SENTINEL =
  'SUBSCRIBE +elected-leader +reset-master +switch-master +slave +sdown -sdown fix-slave-config +convert-to-slave ' +
  '+role-change failover-end failover-end-for-timeout +sentinel -odown';
const SENTINEL_CHANNELS = SUBSCRIBE_TO_SENTINEL.split(' ').slice(1);

const readPage = (path: string): string =>
  readFileSync(new URL(`../../../docs/${path}`, import.meta.url), 'utf8');

/** A short ASCII string in Java's serialization format: magic number, version, type, length and text. */
const serialized = (text: string): Uint8Array =>
  Uint8Array.of(0xac, 0xed, 0, 5, 0x74, 0, text.length, ...Buffer.from(text));

function bulk(value: string | Uint8Array): string {
  return `$${value.length}|${typeof value === 'string' ? value : byteString(value)}|`;
}

/** Connects to a node that has the parameters of `CONFIG`, except those of a listener. */
function openWithSettings(cluster: CommandCluster, id: string): FakeClient {
  const node = cluster.node(id);
  const { client, dispatcher, serverContext } = fakeServer(node);
  const listener = { limits: { request: {} } } as RespServer;
  serverContext.settings = settingsOf(loadConfig({}).config!, listener, node, dispatcher.statistics);
  return client;
}

/** A connection that has made Lettuce's handshake. */
class Connection {
  readonly client: FakeClient;
  readonly hello: string;
  readonly #cluster: CommandCluster | SentinelCluster;

  constructor(cluster: CommandCluster | SentinelCluster, id: string, login?: string) {
    this.#cluster = cluster;
    this.client =
      cluster instanceof SentinelCluster ? cluster.open(id, 'Lettuce') : openWithSettings(cluster, id);
    this.hello = this.ask(login === undefined ? 'HELLO 3' : `HELLO 3 AUTH ${login}`);
    assert.match(this.hello, /^%/);
    this.expect('CLIENT SETINFO lib-name Lettuce', OK);
    this.expect('CLIENT SETINFO lib-ver 7.8.0.RELEASE', OK);
    // Lettuce ignores an error here, provided that the connection stays open.
    this.expect('CLIENT MAINT_NOTIFICATIONS on moving-endpoint-type internal-ip', /^[-+]/);
    assert.deepEqual(this.client.closes, []);
  }

  ask(command: Command): string {
    return this.pipeline([command])[0]!;
  }

  pipeline(commands: readonly Command[]): string[] {
    const cluster = this.#cluster;
    const answers = commands.map((command) =>
      this.client.send(typeof command === 'string' ? command.split(' ') : command),
    );
    advanceUntil(cluster, () => {
      // A Sentinel answers in its tick.
      if (cluster instanceof SentinelCluster) cluster.run(50);
      return answers.every(({ pending }) => !pending);
    });
    return answers.map(({ reply }) => showReply(reply, this.client.session.protocol));
  }

  expect(command: Command, expected: string | RegExp): void {
    const reply = this.ask(command);
    if (typeof expected === 'string') assert.equal(reply, expected, `${command}: ${reply}`);
    else assert.match(reply, expected, `${command}: ${reply}`);
  }
}

/** Five nodes, so that the keys of a transaction or a session have different replicas. */
function start(): { cluster: CommandCluster; shared: Connection } {
  const cluster = new CommandCluster({ nodes: 5, crossSlot: 'atomic' }).settled(1000);
  return { cluster, shared: new Connection(cluster, 'n1') };
}

describe('Lettuce', () => {
  /** Looks up the nodes as `MasterReplica` does, and returns the ids of the master and of the usable replicas. */
  function lookUp(cluster: SentinelCluster, sentinel: string): { master: string; replicas: string[] } {
    const lookup = new Connection(cluster, sentinel);
    const [master, replicas] = lookup.pipeline(
      ['master', 'REPLICAS'].map((word) => `SENTINEL ${word} ${cluster.masterName}`),
    );
    cluster.close(sentinel, lookup.client);
    assert.match(master!, /^%/);
    assert.match(replicas!, /^\*\d\|%/);
    const idOf = (node: string): string => {
      assert.match(node, /\|\$2\|ip\|\$9\|127\.0\.0\.1\|/);
      return `n${/\|port\|\$4\|637(\d)\|/.exec(node)![1]}`;
    };
    const usable = replicas!
      .split('|%')
      .slice(1)
      .filter((node) => !/[so]_down|disconnected/.test(node));
    return { master: idOf(master!), replicas: usable.map(idOf) };
  }

  it('finds the fields that it reads in HELLO, and the version for the health check', () => {
    const { shared } = start();
    for (const field of [/\|id\|:\d+\|/, /\|version\|\$\d+\|\d+\.\d+\.\d+\|/, /\|mode\|\$/, /\|role\|\$/])
      assert.match(shared.hello, field);
    shared.expect('INFO', /\|redis_version:\d/);
  });

  it('gets one master from both kinds of lookup, and a PONG from every node', () => {
    const cluster = new SentinelCluster();
    const { master, replicas } = lookUp(cluster, 'n1');
    assert.deepEqual([master, ...replicas].toSorted(), cluster.ids);
    for (const id of cluster.ids) {
      const probe = new Connection(cluster, id);
      assert.deepEqual(probe.pipeline(['CLIENT SETNAME lettuce#MasterReplicaTopologyRefresh', 'PING']), [
        OK,
        '+PONG|',
      ]);
      // A message listener's connection uses this lookup, even with `read-from`.
      probe.expect(
        `SENTINEL get-master-addr-by-name ${cluster.masterName}`,
        `*2|${bulk('127.0.0.1')}${bulk(`637${master[1]}`)}`,
      );
    }
  });

  for (const [fault, inject] of Object.entries({
    silent: (cluster: SentinelCluster, id: string): void => void freeze(cluster, id),
    killed: (cluster: SentinelCluster, id: string) => cluster.kill(id),
  })) {
    it(`is notified of a ${fault} master, and finds the new one five seconds later`, () => {
      const cluster = new SentinelCluster();
      const { master } = lookUp(cluster, 'n1');
      new Connection(cluster, master);
      const subscribers = new Map(cluster.ids.map((id) => [id, new Connection(cluster, id)]));
      for (const subscriber of subscribers.values()) subscriber.ask(SUBSCRIBE_TO_SENTINEL);
      cluster.run(1500);
      inject(cluster, master);
      const { client } = subscribers.get('n1')!;
      const findSwitch = () =>
        client.messages.find((message) => message.includes('|message|$14|+switch-master|'));
      for (let waited = 0; findSwitch() === undefined; waited += 100) {
        assert.ok(waited < 4000, 'the switch is announced');
        cluster.run(100);
      }
      // Lettuce ignores the message unless it begins with the master's name.
      assert.match(findSwitch()!, new RegExp(`^>3\\|.*\\|${cluster.masterName} [^|]+\\|$`));
      const announced = switchesOf(client).at(-1);
      cluster.run(5000);
      const next = lookUp(cluster, 'n1');
      assert.equal(next.master, announced);
      assert.deepEqual(
        [next.master, ...next.replicas].toSorted(),
        cluster.ids.filter((id) => id !== master),
      );
    });
  }

  it("subscribes as the manual's Sentinel user, once that has the page's channels", () => {
    const { cluster, shared } = start();
    const [finder] = /^ACL SETUSER finder .*$/m.exec(readPage('operating/users.md'))!;
    const [, channels] = /`(&[^`]+)`/.exec(readPage('coding/spring.md'))!;
    shared.expect(`${finder} ${channels}`, OK);
    const sentinel = new Connection(cluster, 'n2', 'finder f1nd');
    sentinel.expect('SUBSCRIBE shop.orders', /^-NOPERM/);
    const replies = sentinel.ask(SUBSCRIBE_TO_SENTINEL);
    const received = sentinel.client.messages.join('') + replies;
    for (const [at, channel] of SENTINEL_CHANNELS.entries())
      assert.ok(
        received.includes(`>3|${bulk('subscribe')}${bulk(channel)}:${at + 1}|`),
        `${channel}: ${received}`,
      );
  });

  it("clears a cache and configures sessions as an application's user, once that has the page's commands", () => {
    const { cluster, shared } = start();
    shared.expect('ACL SETUSER shop on >s3cret ~* +@all -@dangerous', OK);
    const shop = new Connection(cluster, 'n2', 'shop s3cret');
    const commands = [
      'KEYS books::*',
      'CONFIG GET notify-keyspace-events',
      'CONFIG SET notify-keyspace-events Egx',
    ];
    for (const command of commands) shop.expect(command, /^-NOPERM/);
    for (const [, rules] of readPage('coding/spring.md').matchAll(/`(\+[^`]+)`/g))
      shared.expect(`ACL SETUSER shop ${rules}`, OK);
    for (const command of commands) shop.expect(command, /^[^-]/);
  });
});

describe('RedisTemplate', () => {
  const { cluster, shared } = start();

  it('runs value operations', () => {
    shared.expect('GET v', NULL);
    shared.expect('SET v 1', OK);
    shared.expect('SET v 2 EX 60', OK);
    shared.expect('SET v 3 EX 60 NX', NULL);
    shared.expect('INCR v', ':3|');
    shared.expect('INCRBY v 4', ':7|');
    shared.expect('INCRBYFLOAT v 0.5', bulk('7.5'));
    shared.expect('MGET v missing', `*2|${bulk('7.5')}${NULL}`);
    shared.expect('EXPIRE v 30', ':1|');
    shared.expect('DEL v', ':1|');
  });

  it('runs hash operations', () => {
    shared.expect('HGETALL h', '%0|');
    shared.expect('HSET h a 1', ':1|');
    shared.expect('HMSET h a 2 b 3', OK);
    shared.expect('HSETNX h a 4', ':0|');
    shared.expect('HINCRBY h a 5', ':7|');
    shared.expect('HMGET h a missing', `*2|${bulk('7')}${NULL}`);
    shared.expect('HDEL h b', ':1|');
    shared.expect('HGETALL h', `%1|${bulk('a')}${bulk('7')}`);
  });

  it('runs a SessionCallback, whose reads between WATCH and MULTI use the shared connection', () => {
    const pooled = new Connection(cluster, 'n1');
    const transaction = ['MULTI', 'INCRBY stock -1', 'HSET order item 1', 'EXEC'];
    shared.expect('SET stock 5', OK);
    pooled.expect('WATCH stock', OK);
    shared.expect('GET stock', bulk('5'));
    assert.deepEqual(pooled.pipeline(transaction), [OK, QUEUED, QUEUED, '*2|:4|:1|']);

    pooled.expect('WATCH stock', OK);
    shared.expect('SET stock 9', OK);
    assert.deepEqual(pooled.pipeline(transaction), [OK, QUEUED, QUEUED, NULL]);
    shared.expect('GET stock', bulk('9'));
  });

  it('falls back from EVALSHA to EVAL, which loads the script', () => {
    const script = "return redis.call('INCRBY', KEYS[1], ARGV[1])";
    const evalSha = `EVALSHA ${createHash('sha1').update(script).digest('hex')} 1 hits 1`;
    shared.expect(evalSha, /^-NOSCRIPT/);
    shared.expect(['EVAL', script, '1', 'hits', '1'], ':1|');
    shared.expect(evalSha, ':2|');
  });

  it('misses the policy and the permission of a prefix with the JDK serializer, and cannot increment', () => {
    const key = serialized('cart:1');
    shared.expect('DURE.POLICY SET cart: PC/EC TTL=1h', /^[^-]/);
    for (const each of ['cart:1', key]) shared.expect(['SET', each, serialized('1')], OK);
    shared.expect('TTL cart:1', /^:3\d{3}\|$/);
    shared.expect(['TTL', key], ':-1|');
    shared.expect(['INCR', key], /^-ERR value is not an integer/);
    shared.expect('ACL SETUSER carts on >pw ~cart:* +@all', OK);
    new Connection(cluster, 'n1', 'carts pw').expect(['GET', key], /^-NOPERM/);
  });

  it('keeps a hash tag with the JDK serializer, unless the length in the header reads as a brace', () => {
    const slotOf = (key: string | Uint8Array): string => shared.ask(['CLUSTER', 'KEYSLOT', key]);
    assert.equal(slotOf(serialized('{cart}:1')), slotOf('cart'));
    assert.notEqual(slotOf(serialized('{cart}:'.padEnd('{'.charCodeAt(0), '1'))), slotOf('cart'));
  });
});

describe('RedisCache', () => {
  const { cluster, shared } = start();
  const value = serialized('Dune');

  it('puts, gets and evicts', () => {
    shared.expect('GET books::1', NULL);
    shared.expect(['SET', 'books::1', value, 'PX', '600000'], OK);
    shared.expect('GET books::1', bulk(value));
    // With time-to-idle.
    shared.expect('GETEX books::1 EX 600', bulk(value));
    // putIfAbsent, with and without a time to live.
    shared.expect(['SET', 'books::1', value, 'EX', '600', 'NX'], NULL);
    shared.expect(['SETNX', 'books::1', value], ':0|');
    shared.expect('UNLINK books::1', ':1|');
  });

  for (const [writer, remove] of Object.entries({ asynchronous: 'UNLINK', immediate: 'DEL' })) {
    it(`clears under its lock, with the ${writer} writer`, () => {
      const other = new Connection(cluster, 'n2');
      const keys = Array.from({ length: 20 }, (_, at) => `books::${at}`);
      shared.pipeline([...keys, 'films::1'].map((key) => ['SET', key, value]));
      const lock = ['SET', 'books~lock', '', 'NX'];
      shared.expect('EXISTS books~lock', ':0|');
      shared.expect(lock, OK);
      other.expect('EXISTS books~lock', ':1|');
      other.expect(lock, NULL);
      const listed = shared.ask('KEYS books::*').match(/\w+::\d+/g)!;
      assert.deepEqual(listed.toSorted(), keys.toSorted());
      shared.expect([remove, ...listed], ':20|');
      shared.expect('DEL books~lock', ':1|');
      other.expect('EXISTS books~lock', ':0|');
      other.expect('KEYS *', `*1|${bulk('films::1')}`);
    });
  }
});

describe('Spring Session', () => {
  const keyOf = (id: string): string => `spring:session:sessions:${id}`;
  const value = serialized('value');
  const fields = ['creationTime', 'lastAccessedTime', 'maxInactiveInterval', 'sessionAttr:user'];
  const save = (id: string): Command => ['HMSET', keyOf(id), ...fields.flatMap((field) => [field, value])];

  it('saves a session, changes its id and deletes it', () => {
    const { shared } = start();
    const expiry = Number(shared.ask('TIME').split('|')[2]) * 1000 + 1_800_000;
    shared.expect(save('a'), OK);
    shared.expect(`PEXPIREAT ${keyOf('a')} ${expiry}`, ':1|');
    shared.expect(`EXISTS ${keyOf('a')}`, ':1|');
    shared.expect(`RENAME ${keyOf('a')} ${keyOf('b')}`, OK);
    shared.expect(`HGETALL ${keyOf('b')}`, `%4|${fields.map((field) => bulk(field) + bulk(value)).join('')}`);
    shared.expect(`PEXPIRETIME ${keyOf('b')}`, `:${expiry}|`);
    shared.expect(`DEL ${keyOf('b')}`, ':1|');
    // The indexed repository ignores the error of a concurrent change only if it has this text.
    shared.expect(`RENAME ${keyOf('b')} ${keyOf('c')}`, /^-ERR no such key/);
  });

  it('enables notifications, and gets the events of indexed sessions at another node', () => {
    const { cluster, shared } = start();
    const setting = 'notify-keyspace-events';
    shared.expect(`CONFIG GET ${setting}`, `%1|${bulk(setting)}${bulk('')}`);
    shared.expect(`CONFIG SET ${setting} Egx`, OK);
    const listener = new Connection(cluster, 'n2');
    // The next instance finds all three flags, and so sets nothing.
    assert.deepEqual([...listener.ask(`CONFIG GET ${setting}`).split('|').at(-2)!].sort(), ['E', 'g', 'x']);
    listener.ask('SUBSCRIBE __keyevent@0__:del __keyevent@0__:expired');
    listener.ask('PSUBSCRIBE spring:session:event:0:created:*');
    listener.client.messages.length = 0;

    const expirations = 'spring:session:expirations:1800000000000';
    for (const id of ['deleted', 'expired']) {
      shared.expect(save(id), OK);
      shared.expect(['PUBLISH', `spring:session:event:0:created:${id}`, value], ':1|');
      // An empty APPEND must create the key, whose expiry ends the session.
      shared.expect(['APPEND', keyOf(`expires:${id}`), ''], ':0|');
      shared.expect(`PEXPIRE ${keyOf(`expires:${id}`)} 2000`, ':1|');
      shared.expect(`PEXPIRE ${keyOf(id)} 302000`, ':1|');
      shared.expect(`PEXPIRE ${expirations} 302000`, /^:[01]\|$/);
      shared.expect(['SADD', expirations, serialized(`expires:${id}`)], ':1|');
    }
    shared.expect(['SREM', expirations, serialized('expires:deleted')], ':1|');
    shared.expect(`DEL ${keyOf('expires:deleted')}`, ':1|');
    cluster.advance(4000, 25);

    const created = (id: string): string =>
      `>4|${['pmessage', 'spring:session:event:0:created:*', `spring:session:event:0:created:${id}`, value].map(bulk).join('')}`;
    const ended = (event: string, id: string): string =>
      `>3|${['message', `__keyevent@0__:${event}`, keyOf(`expires:${id}`)].map(bulk).join('')}`;
    assert.deepEqual(listener.client.messages, [
      created('deleted'),
      created('expired'),
      ended('del', 'deleted'),
      ended('expired', 'expired'),
    ]);
    // The listener loads the expired session for its event, and the cleanup task reads the set.
    shared.expect(`HGETALL ${keyOf('expired')}`, /^%4\|/);
    shared.expect(`SMEMBERS ${expirations}`, `~1|${bulk(serialized('expires:expired'))}`);
  });
});
