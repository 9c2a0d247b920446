/** Multi-key commands that do not fit one transaction: mixed policies and slots, large commands, and node failures. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LocalCommands } from '../../../embed/local-commands.ts';
import { COMMAND_KEYS_MAX, INDEPENDENT_KEYS_MAX } from '../../../src/commands/execution/transaction-scope.ts';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';
import { showReply } from '../../support/fake-server.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { CommandCluster, shown } from '../../support/pumped-commands.ts';
import { SCRIPTS } from '../../support/scripts.ts';

const strict = { prefix: 's', policy: POLICY_PRESETS['PC/EC'] };
const siblings = { prefix: 'v', policy: { ...POLICY_PRESETS['PA/EC'], conflicts: 'siblings' } } as const;

/** Starts a cluster with two clients, at the followers of its group. */
function setUp(options: PumpedOptions = {}) {
  const cluster = new CommandCluster(options);
  const [leader, second, third] = [...cluster.node('n1').groups.layout.groups.values()][0]!.candidates as [
    string,
    string,
    string,
  ];
  const [client, other] = [cluster.client(second), cluster.client(third)];
  return { cluster, leader, second, third, client, other };
}

/**
 * Runs a command, and calls `between` after each of its requests.
 * @returns its reply
 */
function interleaved(
  { cluster, client }: ReturnType<typeof setUp>,
  line: string,
  between: (count: number) => void,
): string {
  const held: (() => void)[] = [];
  client.held = held;
  const answer = client.send(line);
  for (let at = 0; at < held.length; at++) {
    held[at]!();
    cluster.pump();
    between(at + 1);
  }
  client.held = undefined;
  return shown(answer);
}

describe('keys of several slots or policies', () => {
  it('are read and written atomically for each hash tag and kind of policy', () => {
    const fixture = setUp({ rules: [strict] });
    const keys = ['a{t}', 's1{t}', 'a{u}', 'plain', 'b{t}', 's2{t}', 'b{u}'];
    const mset = (value: number): string => `mset ${keys.map((key) => `${key} ${value}`).join(' ')}`;
    const mget = `mget ${keys.join(' ')}`;
    const expectPairs = (reply: string): void => {
      const values = [...reply.matchAll(/\$1\|(\d)/g)].map(([, value]) => value);
      assert.equal(values.length, keys.length, reply);
      assert.deepEqual(values.slice(0, 3), values.slice(4), reply);
    };
    assert.equal(fixture.other.ask(mset(0)), '+OK|');
    expectPairs(interleaved(fixture, mget, (count) => fixture.other.ask(mset(count))));
    assert.equal(
      interleaved(fixture, mset(9), () => expectPairs(fixture.other.ask(mget))),
      '+OK|',
    );
    assert.equal(fixture.client.ask(`exists ${keys.join(' ')} a{t} none{t}`), ':8|');
    assert.equal(fixture.client.ask(`del ${keys.join(' ')} a{t} none{t}`), ':7|');
  });

  it('keep their order in MGET, and the last value of a key in MSET', () => {
    const { client } = setUp({ rules: [strict] });
    client.ask('mset a{t} 0 x 2 s{t} 3 b{t} 4 a{t} 1');
    assert.equal(client.ask('mget a{t} x s{t} none b{t} a{t}'), '*6|$1|1|$1|2|$1|3|$-1|$1|4|$1|1|');
    assert.equal(client.ask('incr a{t}', 'incr a{t}', 'mget a{t} s{t}'), '*2|$1|3|$1|3|');
  });

  it('are not written if one pair of MSET is invalid', () => {
    const { client } = setUp({ limits: { pairBytesMax: 100 } });
    assert.match(client.ask(`mset a{t} 1 b{t} 1 c ${'x'.repeat(100)}`), /^-ERR key and value/);
    assert.match(client.ask('mset a{t} 1 b{t} 1 c'), /^-ERR wrong number/);
    assert.equal(client.ask('exists a{t} b{t}'), ':0|');
  });

  it('give a snapshot of the linearizable ones, or an error while these keep changing', () => {
    const fixture = setUp({ rules: [strict, siblings] });
    const fill = (member: number): string =>
      fixture.other.ask('multi', 'del s1{t} s2{t}', `sadd s1{t} ${member}`, `sadd s2{t} ${member}`, 'exec');
    const sunion = 'sunion s1{t} s2{t} v{t}';
    for (let at = 1; at < 8; at++) {
      fill(0);
      assert.match(
        interleaved(fixture, sunion, (count) => count === at && fill(1)),
        /^\*1\|/,
      );
    }
    assert.match(interleaved(fixture, sunion, fill), /^-TRYAGAIN the keys kept changing/);
  });

  it('share a transaction, unless some are linearizable and others keep siblings', () => {
    const { client } = setUp({ rules: [strict, siblings] });
    assert.match(client.ask('dure.transact s{t} set 1 a{t} set 1'), /^\*4/);
    assert.equal(client.ask('msetnx a2{t} 1 s2{t} 1'), ':1|');
    for (const steps of ['s{t} set 2 v{t} set 2', 'v{t} set 2 s{t} set 2'])
      assert.match(client.ask(`dure.transact ${steps}`), /^-ERR a transaction cannot mix linearizable/);
    assert.equal(client.ask('mget s{t} a{t} v{t}'), '*3|$1|1|$1|1|$-1|');
    assert.match(client.ask('dure.with PC/EC LWW do dure.transact v{t} set 2 s{t} set 2'), /^\*4/);
  });

  it('stay LEADERLESS under an override, unless it is that of a lock', () => {
    const { client } = setUp();
    client.ask('dure.policy set l PA/EC LEADERLESS');
    const isLogged = (override: string): boolean => {
      assert.equal(client.ask(`dure.consistency ${override}`), '+OK|');
      return client.node.groupOf('lock', client.client.session.requestOptions) >= 0;
    };
    assert.deepEqual(['DEFAULT', 'PC/EC', 'PC/EC LWW LEADERLESS', 'PC/EC LWW TTL=0'].map(isLogged), [
      false,
      false,
      false,
      true,
    ]);
  });

  it('all follow the policy of DURE.WITH, and keep their own default TTL', () => {
    const expiring = { prefix: 'e', policy: { ...POLICY_PRESETS['PA/EC'], ttlMs: 9000 } };
    const { client } = setUp({ rules: [strict, expiring] });
    assert.equal(client.ask('dure.with PC/EC do msetnx s{t} 1 a{t} 1'), ':1|');
    assert.equal(client.ask('dure.with PC/EC do mset e{t} 1 b{t} 1'), '+OK|');
    assert.deepEqual([client.ask('ttl e{t}'), client.ask('ttl b{t}')], [':9|', ':-1|']);
    assert.equal(client.ask('dure.with PC/EC do mset c{t} 1 e2{t} 1', 'ttl e2{t}'), ':9|');
  });

  it('get a sibling from MSET under a policy with siblings', () => {
    const { client } = setUp({ policy: { ...POLICY_PRESETS['PA/EC'], conflicts: 'siblings' } });
    client.ask('mset a{t} first b{t} first', 'mset a{t} second b{t} second');
    assert.match(client.ask('dure.get b{t}'), /second.*first/s);
  });
});

describe('MGET of keys in one slot', () => {
  it('answers SIBLINGS, not UNKNOWN, if its second key has several values', () => {
    const policy = { ...POLICY_PRESETS['PA/EC'], conflicts: 'siblings', siblingsRead: 'error' } as const;
    const { client } = setUp({ policy });
    client.ask('set a{t} 1', 'set b{t} 1', 'set b{t} 2');
    assert.match(client.ask('mget a{t} b{t}'), /^-SIBLINGS /);
    assert.match(client.ask('multi', 'mget a{t} b{t}', 'exec'), /^\*1\|-SIBLINGS /);
  });

  it('counts hits and misses, and notifies a caching client of expiry', () => {
    const { cluster, client, other } = setUp();
    client.ask('hello 3', 'client tracking on');
    // Nodes that have just met invalidate everything.
    cluster.advance(3000, 50);
    other.ask('set a{t} 1 px 200');
    cluster.advance(50);
    client.client.messages.length = 0;
    client.ask('mget a{t} b{t}');
    assert.deepEqual(cluster.lookups(), { hits: 1, misses: 1 });
    cluster.advance(300);
    assert.deepEqual(client.client.messages, ['>2|$10|invalidate|*1|$4|a{t}|']);
  });
});

describe('an embedded node', () => {
  it('reads the union of sets of one slot in one request', () => {
    const { cluster, client, other } = setUp({ policy: 'PC/EC' });
    other.ask('sadd a{t} 1', 'sadd b{t} 2');
    const held: (() => void)[] = [];
    client.held = held;
    let shownReply = '';
    new LocalCommands(client.node, SCRIPTS, 0).run(['SUNION', 'a{t}', 'b{t}'], {}, 'none', (error, reply) => {
      shownReply = error?.message ?? showReply(reply);
    });
    held[0]!();
    cluster.pump();
    assert.equal(shownReply, '*2|$1|1|$1|2|');
  });
});

describe('MSET in a pipeline', () => {
  it('is not overtaken by a later SET', () => {
    const { client } = setUp();
    assert.equal(
      client.ask('set a{t} 1', 'mset a{t} 2 b{t} 2', 'set b{t} 3', 'mget a{t} b{t}'),
      '*2|$1|2|$1|3|',
    );
  });
});

describe('large commands', () => {
  const manyKeys = Array.from({ length: COMMAND_KEYS_MAX + 1 }, (_, at) => `k${at}`);
  const largeKeys = Array.from({ length: 102 }, (_, at) => `k${at}{t}`);
  const msetOf = (keys: readonly string[], value: string) => ['mset', ...keys.flatMap((key) => [key, value])];

  it('run key by key with more keys than fit one transaction, under PA/EC', () => {
    const { client } = setUp({ policy: 'PA/EC' });
    assert.equal(client.ask('select 1', msetOf(manyKeys, 'v')), '+OK|');
    assert.ok(client.ask(['mget', ...manyKeys]) === `*${manyKeys.length}|${'$1|v|'.repeat(manyKeys.length)}`);
    assert.equal(client.ask(['del', ...manyKeys]), `:${manyKeys.length}|`);
  });

  it('run key by key with more bytes than fit one transaction, under PA/EC', () => {
    const { client } = setUp({ policy: 'PA/EC' });
    assert.equal(client.ask(msetOf(largeKeys, 'v'.repeat(250_000))), '+OK|');
    assert.equal(client.ask(['exists', ...largeKeys]), ':102|');
  });

  it('are refused beyond the limits by default, and write nothing', () => {
    const { client } = setUp();
    client.ask('set k0 old');
    const keys = Array.from({ length: INDEPENDENT_KEYS_MAX + 1 }, (_, at) => `k${at}`);
    for (const command of [msetOf(keys, 'v'), ['mget', ...keys], ['del', ...keys]])
      assert.match(client.ask(command), /^-ERR this command may name at most 100000 keys; nothing was done/);
    assert.match(client.ask(['pfmerge', ...manyKeys]), /^-ERR this command may name at most 20000 keys/);
    assert.match(client.ask(msetOf(largeKeys, 'v'.repeat(250_000))), /^-ERR .* limit .*nothing was written/);
    assert.equal(client.ask('mget k0 k1 k0{t}'), '*3|$3|old|$-1|$-1|');
  });

  for (const policy of ['PA/EC', 'PC/EC'] as const) {
    it(`read more bytes than fit one reply of a leader, under ${policy}`, () => {
      const { cluster, client } = setUp({ policy });
      const keys = largeKeys.slice(0, 72);
      assert.equal(client.ask(msetOf(keys, 'v'.repeat(250_000))), '+OK|');
      const answer = client.send(['mget', ...keys, ...keys]);
      cluster.advance(500);
      assert.deepEqual(
        (answer.reply as Uint8Array[]).map(({ length }) => length),
        new Array(144).fill(250_000),
      );
    });
  }

  it('get more time than a request for one key', () => {
    const { cluster, leader, second, client } = setUp();
    const answer = client.send([
      'mset',
      ...Array.from({ length: 1000 }, (_, at) => [`k${at}{t}`, 'v']).flat(),
    ]);
    cluster.hold(leader, second);
    cluster.pump();
    const { clock, node } = cluster.machine(second);
    clock.monotonicMs += 1001;
    node.tick();
    cluster.releaseAll();
    cluster.pump();
    assert.equal(shown(answer), '+OK|');
  });
});

describe('when nodes fail', () => {
  for (const policy of ['PA/EC', 'PC/EC'] as const) {
    it(`MGET succeeds if the leader dies while it is in flight, under ${policy}`, () => {
      const { cluster, leader, client } = setUp({ policy });
      client.ask('mset a{t} 1 b{t} 2');
      const answer = client.send('mget a{t} b{t}');
      cluster.kill(leader);
      cluster.pump();
      assert.equal(shown(answer), '*2|$1|1|$1|2|');
    });
  }

  it('R=1 reads the local replica without a message, and W=1 writes on a lone node', () => {
    const { cluster, leader, third, client } = setUp({ policy: 'PA/EL' });
    client.ask('mset a{t} 1 b{t} 2', 'sadd c{t} x');
    assert.equal(shown(client.send('mget a{t} b{t}')), '*2|$1|1|$1|2|');
    assert.equal(shown(client.send('sunion c{t} d{t}')), '*1|$1|x|');
    for (const id of [leader, third]) cluster.kill(id);
    assert.equal(client.ask('mset a{t} 3 b{t} 4', 'mget a{t} b{t}'), '*2|$1|3|$1|4|');
  });

  it('MSET needs no read quorum', () => {
    const { cluster, third, client } = setUp({ policy: { r: 3, w: 1, strict: false } });
    cluster.kill(third);
    assert.equal(client.ask('mset a{t} 1 b{t} 2'), '+OK|');
  });
});

it('SET with an expiry adds a sibling in a pipeline too', () => {
  const { cluster, client } = setUp({ policy: { r: 2, w: 2, strict: false, conflicts: 'siblings' } });
  cluster.advance(500, 50);
  client.ask('SET k a');
  client.ask('GET k', 'SET k b PX 100000', 'EXISTS k', 'SET k c EX 100', 'TTL k');
  assert.ok(client.ask('DURE.GET k').endsWith('|values|*3|$1|c|$1|b|$1|a|'));
  cluster.finish();
});
