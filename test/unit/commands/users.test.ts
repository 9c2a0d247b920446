/**
 * Permissions beyond the commands themselves: key names in replies and messages, commands in flight when a permission
 * is revoked, and the data of other users. `test/differential/users.ts` compares the rules with Redis.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { CodedError } from '../../../src/base/errors.ts';
import type { Dispatcher } from '../../../src/commands/dispatcher.ts';
import { FakeNode, withoutLog } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';

const file = 'src/commands/dispatcher.ts';

interface Fixture {
  readonly node: FakeNode;
  /** Has all permissions. */
  readonly admin: FakeClient;
  /** Has all permissions on `app:*`. */
  readonly bob: FakeClient;
  /** Its ticks drive blocked commands. */
  readonly serverContext: ReturnType<typeof fakeServer>['serverContext'];
}

function setUp(dispatcherClass?: typeof Dispatcher): Fixture {
  const node = new FakeNode();
  const { dispatcher, serverContext, client: admin } = fakeServer(node, dispatcherClass);
  assert.equal(admin.ask('acl setuser bob on >secret +@all ~app:* &*'), '+OK|');
  for (const key of ['app:1', 'other:1', 'other:2']) admin.ask(`set ${key} x`);
  const bob = new FakeClient(dispatcher, serverContext);
  assert.equal(bob.ask('auth bob secret'), '+OK|');
  return { node, admin, bob, serverContext };
}

describe('a user with keys of one prefix', () => {
  it('sees no other keys in listings', () => {
    const { admin, bob } = setUp();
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

  it('gets keyspace and keyevent notifications only for their keys', () => {
    const { admin, bob } = setUp();
    bob.ask('psubscribe *');
    for (const key of ['app:2', 'other:3']) {
      admin.ask(`publish __keyspace@0__:${key} set`);
      admin.ask(`publish __keyevent@0__:set ${key}`);
    }
    admin.ask('publish news hello');
    const received = bob.messages.join('');
    assert.doesNotMatch(received, /other/);
    assert.equal(received.match(/app:2/g)?.length, 2, received);
    assert.match(received, /hello/);
  });

  it('gets invalidations only for their keys', () => {
    const { admin, bob } = setUp();
    bob.ask('hello 3');
    assert.equal(bob.ask('client tracking on bcast'), '+OK|');
    admin.ask('set app:1 y');
    admin.ask('set other:1 y');
    assert.match(bob.messages.join(''), /invalidate\|\*1\|\$5\|app:1/);
    assert.doesNotMatch(bob.messages.join(''), /other/);
  });

  it('cannot bypass the rules through DURE.WITH or DURE.TRANSACT', () => {
    const { bob, admin } = setUp();
    assert.match(bob.ask('dure.with PA/EL do get other:1'), /^-NOPERM/);
    assert.equal(bob.ask('dure.with PA/EL do get app:1'), '$1|x|');
    assert.match(bob.askArgs(['dure.transact', 'other:1', 'GET', '']), /^-NOPERM/);
    assert.match(bob.askArgs(['dure.transact', 'app:1', 'GET', '']), /\$1\|x/);
    admin.ask('acl setuser bob -set -dure.with');
    assert.match(bob.askArgs(['dure.transact', 'app:1', 'SET', 'y']), /^-NOPERM.*'set'/);
    assert.match(bob.ask('dure.with PA/EL do get app:1'), /^-NOPERM.*'dure.with'/);
  });

  for (const mutant of [undefined, 'pipeline-authorized-once']) {
    it(`is authorized for each command of a batch${mutant === undefined ? '' : `, but not with ${mutant}`}`, async () => {
      const mutated =
        mutant && (await loadMutant<typeof import('../../../src/commands/dispatcher.ts')>(mutant, file));
      const { node, bob, admin } = setUp(mutated ? mutated.Dispatcher : undefined);
      withoutLog(node).holdsReplies = true;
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
      assert.equal(replies[1]!.startsWith('NOPERM'), mutant === undefined, replies.join());
      assert.equal(admin.ask('get app:2'), mutant === undefined ? '$1|6|' : '$1|7|');
    });
  }

  it("gets no redirect for another user's key", () => {
    const { node, bob, serverContext } = setUp();
    serverContext.isDraining = true;
    bob.session.routing = 'cluster';
    const draining = (): CodedError => new CodedError('unavailable', 'fail', 'this node is draining');
    node.failures.push(draining());
    assert.match(bob.ask('get app:1'), /^-ASK \d+ /);
    assert.match(bob.ask('get other:1'), /^-NOPERM/);
    bob.ask('multi');
    assert.match(bob.ask('get other:1'), /^-NOPERM/);
  });

  it('sees only their own commands in the slow log', () => {
    const { node, admin, bob } = setUp();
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

describe('a revoked permission', () => {
  it('fails a blocked command when an element arrives', () => {
    const { admin, bob, serverContext, node } = setUp();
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

  it('closes subscribers of a forbidden channel, and the connections of a deleted user', () => {
    const { admin, bob } = setUp();
    bob.ask('subscribe news');
    admin.ask('acl setuser bob -get');
    assert.deepEqual(bob.closes, []);
    admin.ask('acl setuser bob resetchannels &app.*');
    assert.deepEqual(bob.closes, ['at-once']);
    const { admin: other, bob: carl } = setUp();
    assert.equal(other.ask('acl deluser bob'), ':1|');
    assert.deepEqual(carl.closes, ['after-replies']);
    assert.match(carl.ask('ping'), /^-NOPERM/);
  });
});

describe('a user whose rules cannot be read', () => {
  it('has no permissions until the rules are set again', () => {
    const { admin, bob, node } = setUp();
    node.setMetadata(new Map([['user bob', new Uint8Array([9, 9, 9])]]), () => {});
    assert.match(bob.ask('get app:1'), /^-NOPERM/);
    assert.match(admin.ask('acl list'), /user bob off/);
    assert.equal(admin.ask('acl setuser bob on +get ~app:*'), '+OK|');
    assert.equal(bob.ask('get app:1'), '$1|x|');
  });
});

describe('the default user', () => {
  it('accepts the configured password beside added ones, until an ACL rule removes it', () => {
    const { client, serverContext, dispatcher } = fakeServer(new FakeNode());
    serverContext.password = 'secret';
    assert.match(client.ask('acl list'), /user default on sanitize-payload #[0-9a-f]{64} ~\* &\* \+@all/);
    assert.equal(client.ask('acl setuser default >new'), '+OK|');
    const newClient = (): FakeClient => new FakeClient(dispatcher, serverContext);
    for (const password of ['secret', 'new', 'secret\n'])
      assert.equal(newClient().ask(`auth ${password}`), '+OK|');
    assert.match(newClient().ask('auth other'), /^-WRONGPASS/);
    serverContext.password = 'changed';
    assert.match(newClient().ask('auth secret'), /^-WRONGPASS/);
    assert.equal(newClient().ask('auth changed'), '+OK|');
    client.ask('acl setuser default <changed');
    assert.match(newClient().ask('auth changed'), /^-WRONGPASS/);
    assert.equal(newClient().ask('auth new'), '+OK|');
    client.ask('acl setuser default configpass');
    assert.equal(newClient().ask('auth changed'), '+OK|');
    assert.match(newClient().ask('auth new'), /^-WRONGPASS/);
  });

  it('requires a login by name when it is off', () => {
    const { client, serverContext, dispatcher } = fakeServer(new FakeNode());
    client.ask('acl setuser root on >secret ~* &* +@all');
    client.ask('acl setuser default off');
    const newClient = new FakeClient(dispatcher, serverContext);
    assert.match(newClient.ask('get a'), /^-NOAUTH/);
    assert.equal(newClient.ask('auth root secret'), '+OK|');
    assert.equal(newClient.ask('get a'), '$-1|');
  });
});

describe('a script of a restricted user', () => {
  it('learns from redis.acl_check_cmd what the user may do, and that logs nothing', () => {
    const { admin, bob } = setUp();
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
    const { admin, bob } = setUp();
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
    assert.equal(setUp().admin.ask('acl setuser bob -pfdebug -pfselftest'), '+OK|');
  });
});
