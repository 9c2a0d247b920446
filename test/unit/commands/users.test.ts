/**
 * What users are kept from beside the commands themselves: names of keys in answers and messages, what was begun before a
 * right was taken away, what belongs to others. `test/differential/users.ts` compares the rules with Redis.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { CodedError } from '../../../src/base/errors.ts';
import type { Dispatcher } from '../../../src/commands/dispatcher.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';

const file = 'src/commands/dispatcher.ts';

interface Scene {
  readonly node: FakeNode;
  /** Who may do everything. */
  readonly admin: FakeClient;
  /** May do everything with `app:*`. */
  readonly bob: FakeClient;
  /** Whom time is told, for what waits. */
  readonly serverContext: ReturnType<typeof fakeServer>['serverContext'];
}

function scene(dispatcherClass?: typeof Dispatcher): Scene {
  const node = new FakeNode();
  const { dispatcher, serverContext, client: admin } = fakeServer(node, dispatcherClass);
  assert.equal(admin.ask('acl setuser bob on >secret +@all ~app:* &*'), '+OK|');
  for (const key of ['app:1', 'other:1', 'other:2']) admin.ask(`set ${key} x`);
  const bob = new FakeClient(dispatcher, serverContext);
  assert.equal(bob.ask('auth bob secret'), '+OK|');
  return { node, admin, bob, serverContext };
}

describe('a user with keys of one prefix', () => {
  it('is told of no others by what lists keys', () => {
    const { admin, bob } = scene();
    assert.equal(bob.ask('keys *'), '*1|$5|app:1|');
    assert.equal(bob.ask('scan 0 count 1000'), '*2|$1|0|*1|$5|app:1|');
    for (let i = 0; i < 20; i++) assert.equal(bob.ask('randomkey'), '$5|app:1|');
    const slot = admin.ask('cluster keyslot other:1').slice(1, -1);
    assert.equal(admin.ask(`cluster getkeysinslot ${slot} 10`), '*1|$7|other:1|');
    assert.equal(bob.ask(`cluster getkeysinslot ${slot} 10`), '*0|');
    assert.match(bob.ask('debug object other:1'), /^-NOPERM/);
    assert.match(bob.ask('debug object app:1'), /encoding/);
    admin.ask('del app:1');
    assert.equal(bob.ask('randomkey'), '$-1|');
  });

  it('hears of events of their keys alone, by their names and by those of the events', () => {
    const { admin, bob } = scene();
    bob.ask('psubscribe *');
    for (const key of ['app:2', 'other:3']) {
      admin.ask(`publish __keyspace@0__:${key} set`);
      admin.ask(`publish __keyevent@0__:set ${key}`);
    }
    admin.ask('publish news hello');
    const heard = bob.messages.join('');
    assert.doesNotMatch(heard, /other/);
    assert.equal(heard.match(/app:2/g)?.length, 2, heard);
    assert.match(heard, /hello/);
  });

  it('is told that their keys are old, and of no others', () => {
    const { admin, bob } = scene();
    bob.ask('hello 3');
    assert.equal(bob.ask('client tracking on bcast'), '+OK|');
    admin.ask('set app:1 y');
    admin.ask('set other:1 y');
    assert.match(bob.messages.join(''), /invalidate\|\*1\|\$5\|app:1/);
    assert.doesNotMatch(bob.messages.join(''), /other/);
  });

  it('gets nothing through a policy before a command, nor by steps of a transaction', () => {
    const { bob, admin } = scene();
    assert.match(bob.ask('dure.with PA/EL do get other:1'), /^-NOPERM/);
    assert.equal(bob.ask('dure.with PA/EL do get app:1'), '$1|x|');
    assert.match(bob.askArgs(['dure.transact', 'other:1', 'GET', '']), /^-NOPERM/);
    assert.match(bob.askArgs(['dure.transact', 'app:1', 'GET', '']), /\$1\|x/);
    admin.ask('acl setuser bob -set -dure.with');
    assert.match(bob.askArgs(['dure.transact', 'app:1', 'SET', 'y']), /^-NOPERM.*'set'/);
    assert.match(bob.ask('dure.with PA/EL do get app:1'), /^-NOPERM.*'dure.with'/);
  });

  for (const bug of [undefined, 'pipeline-authorized-once']) {
    it(`is asked for each command that is carried out together with others${bug === undefined ? '' : ', which a bug shows'}`, async () => {
      const broken =
        bug && (await loadMutant<typeof import('../../../src/commands/dispatcher.ts')>(bug, file));
      const { node, bob, admin } = scene(broken ? broken.Dispatcher : undefined);
      node.holdsReplies = true;
      const [first, ...others] = [
        ['incr', 'app:2'],
        ['incrby', 'app:2', '5'],
        ['incr', 'app:2'],
      ].map((args) => bob.send(args));
      admin.send(['acl', 'setuser', 'bob', '-incr']);
      for (let i = 0; i < 10; i++) for (const release of node.held.splice(0)) release();
      node.holdsReplies = false;
      assert.equal(first!.pending, false);
      const replies = others.map(({ reply }) => String(Object(reply).text ?? reply));
      assert.equal(replies[1]!.startsWith('NOPERM'), bug === undefined, replies.join());
      assert.equal(admin.ask('get app:2'), bug === undefined ? '$1|6|' : '$1|7|');
    });
  }

  it('is not told where a key lies that is not theirs', () => {
    const { node, bob, serverContext } = scene();
    serverContext.isDraining = true;
    bob.session.routing = 'cluster';
    const gone = (): CodedError => new CodedError('unavailable', 'fail', 'this node is draining');
    node.failures.push(gone());
    assert.match(bob.ask('get app:1'), /^-ASK \d+ /);
    assert.match(bob.ask('get other:1'), /^-NOPERM/);
    bob.ask('multi');
    assert.match(bob.ask('get other:1'), /^-NOPERM/);
  });

  it('sees in the slow log what they asked themselves', () => {
    const { node, admin, bob } = scene();
    const slow = (client: FakeClient, key: string): void => {
      node.holdsReplies = true;
      client.send(['append', key, 'x']);
      node.now += 20;
      for (const release of node.held.splice(0)) release();
      node.holdsReplies = false;
    };
    slow(admin, 'other:1');
    slow(bob, 'app:1');
    assert.match(admin.ask('slowlog get'), /other:1/);
    const own = bob.ask('slowlog get');
    assert.doesNotMatch(own, /other/);
    assert.match(own, /app:1/);
  });
});

describe('a right that is taken away', () => {
  it('ends a wait for a key as soon as there is something', () => {
    const { admin, bob, serverContext, node } = scene();
    const waiting = bob.send(['blpop', 'app:list', '0']);
    assert.equal(waiting.pending, true);
    admin.ask('acl setuser bob -blpop');
    admin.ask('rpush app:list x');
    node.now += 2000;
    serverContext.tick();
    assert.equal(waiting.pending, false);
    assert.match(String(Object(waiting.reply).text), /^NOPERM/);
    assert.equal(admin.ask('llen app:list'), ':1|');
  });

  it('closes connections that listen where they may not any more, and those of who is deleted', () => {
    const { admin, bob } = scene();
    bob.ask('subscribe news');
    admin.ask('acl setuser bob -get');
    assert.deepEqual(bob.closes, []);
    admin.ask('acl setuser bob resetchannels &app.*');
    assert.deepEqual(bob.closes, ['at-once']);
    const { admin: other, bob: carl } = scene();
    assert.equal(other.ask('acl deluser bob'), ':1|');
    assert.deepEqual(carl.closes, ['after-replies']);
    assert.match(carl.ask('ping'), /^-NOPERM/);
  });
});

describe('a user whose rules cannot be read', () => {
  it('may do nothing, and does no harm to others', () => {
    const { admin, bob, node } = scene();
    const change = (): Uint8Array => new Uint8Array([9, 9, 9]);
    node.updateMetadataVersions(new Map([['+user bob', change]]), () => {});
    assert.match(bob.ask('get app:1'), /^-NOPERM/);
    assert.match(admin.ask('acl list'), /user bob off/);
    assert.equal(admin.ask('acl setuser bob on +get ~app:*'), '+OK|');
    assert.equal(bob.ask('get app:1'), '$1|x|');
  });
});

describe('the default user', () => {
  it('has the password of the configuration, beside others, until they are told otherwise', () => {
    const { client, serverContext, dispatcher } = fakeServer(new FakeNode());
    serverContext.password = 'secret';
    assert.match(client.ask('acl list'), /user default on sanitize-payload #[0-9a-f]{64} ~\* &\* \+@all/);
    assert.equal(client.ask('acl setuser default >new'), '+OK|');
    const fresh = (): FakeClient => new FakeClient(dispatcher, serverContext);
    for (const password of ['secret', 'new', 'secret\n'])
      assert.equal(fresh().ask(`auth ${password}`), '+OK|');
    assert.match(fresh().ask('auth other'), /^-WRONGPASS/);
    serverContext.password = 'changed';
    assert.match(fresh().ask('auth secret'), /^-WRONGPASS/);
    assert.equal(fresh().ask('auth changed'), '+OK|');
    client.ask('acl setuser default <changed');
    assert.match(fresh().ask('auth changed'), /^-WRONGPASS/);
    assert.equal(fresh().ask('auth new'), '+OK|');
    client.ask('acl setuser default configpass');
    assert.equal(fresh().ask('auth changed'), '+OK|');
    assert.match(fresh().ask('auth new'), /^-WRONGPASS/);
  });

  it('that is off keeps out who says no name', () => {
    const { client, serverContext, dispatcher } = fakeServer(new FakeNode());
    client.ask('acl setuser root on >secret ~* &* +@all');
    client.ask('acl setuser default off');
    const fresh = new FakeClient(dispatcher, serverContext);
    assert.match(fresh.ask('get a'), /^-NOAUTH/);
    assert.equal(fresh.ask('auth root secret'), '+OK|');
    assert.equal(fresh.ask('get a'), '$-1|');
  });
});

describe('a script of a restricted user', () => {
  it('learns from redis.acl_check_cmd what the user may do, and that logs nothing', () => {
    const { admin, bob } = scene();
    admin.ask('acl setuser bob -del resetchannels &app.*');
    admin.ask('acl log reset');
    const permitted = ['get app:1', 'publish app.news x', 'set app:1', 'set', 'client id'];
    const refused = ['del app:1', 'get other:1', 'mget app:1 other:1', 'publish other x', 'set other:1'];
    for (const words of [...permitted, ...refused]) {
      const reply = bob.askArgs([
        'eval',
        'return redis.acl_check_cmd(unpack(ARGV))',
        '1',
        'app:1',
        ...words.split(' '),
      ]);
      assert.equal(reply, permitted.includes(words) ? ':1|' : '$-1|', words);
    }
    assert.equal(admin.ask('acl log'), '*0|');
  });

  it('names its connection in ACL LOG, with keys, without, and in a transaction', () => {
    const { admin, bob } = scene();
    bob.ask('client setname till');
    const { id, address } = bob.session;
    const script = 'return redis.call("get", "other:1")';
    for (const commands of [
      [['eval', script, '0']],
      [['eval', script, '1', 'app:1']],
      [['multi'], ['eval', script, '1', 'app:1'], ['exec']],
    ]) {
      admin.ask('acl log reset');
      for (const args of commands) bob.askArgs(args);
      const line = new RegExp(
        `client-info\\|\\$\\d+\\|id=${id} addr=${address} .* name=till .* cmd=eval user=bob `,
      );
      assert.match(admin.ask('acl log'), line);
    }
  });
});

describe('ACL rules written for Redis', () => {
  it('may name its internal commands', () => {
    assert.equal(scene().admin.ask('acl setuser bob -pfdebug -pfselftest'), '+OK|');
  });
});
