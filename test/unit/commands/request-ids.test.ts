/** `DURE.ONCE`: a command runs once although the client's node dies, or delivers its attempt late. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isKey } from '../../../src/adapters/storage/counted-rows.ts';
import { bytesOf } from '../../../src/base/bytes.ts';
import { recordKeyFor } from '../../../src/commands/once/idempotency-records.ts';
import { EVENTS_METADATA_KEY } from '../../../src/node/api/events.ts';
import { KeyAssembler, MemoryPartStore } from '../../../src/node/services/snapshots/key-assembler.ts';
import { POLICY_PRESETS, policyFor } from '../../../src/policy/policy.ts';
import { FlushMarks } from '../../../src/replica/flush-marks.ts';
import { idempotencyRecordKeyOf, isInternalKey } from '../../../src/ring/internal-keys.ts';
import { SLOT_COUNT, slotOf } from '../../../src/ring/slots.ts';
import { rowKeyUserKey } from '../../../src/rows/key.ts';
import type { SnapshotKey } from '../../../src/rows/snapshot-key.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { CommandCluster, type PumpedClient, shown } from '../../support/pumped-commands.ts';

type Words = string | readonly string[];

const startMs = 1_700_000_000_000;

function once(attempt: 'FIRST' | 'RETRY', command: Words, id = 'a', time = startMs * 1000): string[] {
  return [
    'DURE.ONCE',
    id,
    String(time),
    attempt,
    ...(typeof command === 'string' ? command.split(' ') : command),
  ];
}

/** A cluster, and clients of the three replicas of `{t}`, the leader first. */
function setUp(options: PumpedOptions = {}) {
  const cluster = new CommandCluster(options);
  const replicas = cluster.table.preferenceList(slotOf('{t}'));
  const groups = [...cluster.node('n1').groups.layout.groups.values()];
  const ids = groups.find(({ members }) => members.every((id) => replicas.includes(id)))!.candidates;
  const [leader, second, third] = ids.map((id) => cluster.client(id));
  /** Advances the clock until the command has a reply. */
  const ask = (client: PumpedClient, command: Words): string => {
    const answer = client.send(command);
    cluster.pump();
    for (let ms = 0; answer.pending && ms < 5000; ms += 50) cluster.advance(50, 50);
    return shown(answer);
  };
  return { cluster, ids, ask, leader: leader!, second: second!, third: third! };
}

function idempotencyRecordsOf(cluster: CommandCluster, id: string): string[] {
  return [...cluster.machine(id).storage.entries.keys()].filter((key) => isInternalKey(key, 2));
}

const script = "redis.call('rpush', KEYS[1], 'x') return {redis.call('llen', KEYS[1]), 'done'}";
/** A command, its reply, and a read that shows whether it ran once. */
const cases: readonly (readonly [Words, string, string, string])[] = [
  ['INCR {t}n', ':1|', 'GET {t}n', '$1|1|'],
  ['LPOP {t}l', '$1|a|', 'LLEN {t}l', ':2|'],
  ['BLPOP {t}l 0', '*2|$4|{t}l|$1|a|', 'LLEN {t}l', ':2|'],
  ['BLMOVE {t}l {t}m LEFT LEFT 0', '$1|a|', 'LLEN {t}m', ':1|'],
  ['SET {t}n 1 NX', '+OK|', 'GET {t}n', '$1|1|'],
  ['DEL {t}l {t}n', ':1|', 'LLEN {t}l', ':0|'],
  [['EVAL', script, '1', '{t}l'], '*2|:4|$4|done|', 'LLEN {t}l', ':4|'],
  ['DURE.TRANSACT {t}n INCRBY 5', '*4|$6|failed|*0|$7|results|*1|:5|', 'GET {t}n', '$1|5|'],
  [
    'XREADGROUP GROUP g c COUNT 1 STREAMS {t}s >',
    '*1|*2|$4|{t}s|*1|*2|$3|1-1|*2|$1|f|$1|v|',
    'XACK {t}s g 1-1 1-2',
    ':1|',
  ],
];
const fill = ['RPUSH {t}l a b c', 'XADD {t}s 1-1 f v', 'XADD {t}s 1-2 f v', 'XGROUP CREATE {t}s g 0'];

describe('a request id', () => {
  for (const policy of ['PC/EC', 'PA/EC'] as const) {
    it(`returns the true reply after the client's node dies between commit and reply, under ${policy}`, () => {
      const { cluster, ids, ask, second, third } = setUp({ policy });
      // Each case has a hash tag of its own.
      const tags = cases.map((_, at) => `{${at}}`);
      const tagged = (words: Words, at: number): string[] =>
        (typeof words === 'string' ? words.split(' ') : words).map((word) => word.replace('{t}', tags[at]!));
      for (const at of cases.keys()) for (const command of fill) ask(second, tagged(command, at));
      const clients = cases.map(() => cluster.client(ids[1]!));
      const firsts = cases.map(([command], at) => clients[at]!.send(once('FIRST', tagged(command, at))));
      cluster.hold(ids[0]!, ids[1]!);
      cluster.advance(100, 50);
      assert.ok(firsts.every(({ pending }) => pending));
      assert.equal(ask(third, tagged('GET {t}n', 0)), '$1|1|', 'the first attempt has committed');
      cluster.kill(ids[1]!);
      for (const [at, [command, reply, read, state]] of cases.entries()) {
        const expected = reply.replace(/\$4\|\{t\}/, `$${tags[at]!.length + 1}|${tags[at]}`);
        assert.equal(ask(third, once('RETRY', tagged(command, at))), expected, String(command));
        assert.equal(ask(third, tagged(read, at)), state, String(command));
      }
    });
  }

  it('finds the record of a default policy that the user has named, in the row of linearizable keys', () => {
    const { ask, second, cluster } = setUp();
    for (const id of cluster.ids)
      Object.defineProperty(cluster.node(id), 'builtInPolicy', { value: undefined });
    assert.equal(ask(second, once('FIRST', 'DURE.WITH PC/EC DO INCR {t}n')), ':1|');
    assert.equal(ask(second, once('RETRY', 'INCR {t}n')), ':1|');
  });

  it('finds the record of an attempt at a node whose default policy is PA/EC, as in a rolling upgrade', () => {
    const { ask, second, third, cluster, ids } = setUp();
    Object.assign(cluster.node(ids[1]!), { policyOf: () => POLICY_PRESETS['PA/EC'] });
    assert.equal(ask(second, once('FIRST', 'INCR {t}n')), ':1|');
    assert.equal(ask(third, once('RETRY', 'INCR {t}n')), ':1|');
  });

  const changesOfKind: Record<string, (cluster: CommandCluster) => void> = {
    'the cluster gets its first site': (cluster) =>
      cluster.node('n2').changeTopology({ kind: 'site', name: 'eu', role: 'full' }, assert.ifError),
    'the key gets a policy of its own': (cluster) => cluster.client('n2').send('DURE.POLICY SET {t} PC/EC'),
  };
  for (const [name, change] of Object.entries(changesOfKind)) {
    it(`runs a command once if ${name} between two attempts`, () => {
      const { ask, second, third, cluster } = setUp();
      const recordKey = (): string =>
        recordKeyFor(cluster.node('n1'), '{t}', cluster.node('n1').policyOf('{t}'), 'a');
      const commands = ['INCR {t}n', 'DURE.TRANSACT {t}m INCRBY 1'];
      const replies = commands.map((command) => ask(second, once('FIRST', command, command)));
      const keyBefore = recordKey();
      change(cluster);
      cluster.advance(3000, 50);
      assert.notEqual(recordKey(), keyBefore);
      for (const [at, command] of commands.entries())
        assert.equal(ask(third, once('RETRY', command, command)), replies[at]);
      assert.equal(ask(third, 'MGET {t}n {t}m'), '*2|$1|1|$1|1|');
    });
  }

  it("runs a command once, wherever the leader dies in it as the client's node", () => {
    const outcomes = new Set<string>();
    for (let steps = 0, isAnswered = false; !isAnswered; steps++) {
      const { cluster, ids, ask, leader, second } = setUp();
      ask(leader, 'RPUSH {t}l a b c');
      const first = leader.send(once('FIRST', 'LPOP {t}l'));
      for (let step = 0; step < steps; step++) {
        if (step % 2 === 0) cluster.endIterations();
        else
          for (const from of ids)
            for (const to of ids)
              if (from !== to && cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
      }
      isAnswered = !first.pending;
      cluster.kill(ids[0]!);
      outcomes.add(ask(second, 'LLEN {t}l'));
      assert.equal(ask(second, once('RETRY', 'LPOP {t}l')), '$1|a|', `after ${steps} steps`);
      assert.equal(ask(second, 'LLEN {t}l'), ':2|', `after ${steps} steps`);
    }
    assert.deepEqual([...outcomes], [':3|', ':2|'], 'the leader died both before and after the commit');
  });

  it('does not let a retry run without a majority, as a first attempt may', () => {
    const { cluster, ids, ask, leader, third } = setUp({ nodes: 5, policy: 'PA/EC' });
    cluster.disableDetours();
    for (const id of ids.slice(0, 2)) {
      cluster.cut(id, ids[2]!);
      cluster.cut(ids[2]!, id);
    }
    assert.equal(ask(leader, once('FIRST', 'RPUSH {t}l a')), ':1|');
    for (const id of ids.slice(0, 2)) cluster.kill(id);
    assert.match(ask(third, once('RETRY', 'RPUSH {t}l a')), /^-TRYAGAIN/);
    assert.equal(ask(third, once('FIRST', 'RPUSH {t}m a', 'b')), ':1|');
  });

  it('keeps a late first attempt from taking an element after its retry found none', () => {
    for (const [command, nothing] of [
      ['LPOP {t}l', '$-1|'],
      ['BLPOP {t}l 1', '*-1|'],
    ] as const) {
      const { cluster, ask, second, third } = setUp();
      assert.equal(ask(third, once('RETRY', command)), nothing);
      ask(third, 'RPUSH {t}l a');
      second.send(once('FIRST', command));
      cluster.advance(100, 50);
      assert.equal(ask(third, 'LLEN {t}l'), ':1|', command);
    }
  });

  it('lets a blocked pop write nothing until it takes an element, which is not put back for a closed client', () => {
    const { cluster, ids, ask, second, third } = setUp();
    const first = second.send(once('FIRST', 'BLPOP {t}l 0'));
    cluster.advance(100, 50);
    assert.deepEqual([first.pending, idempotencyRecordsOf(cluster, ids[0]!)], [true, []]);
    second.held = [];
    ask(third, 'RPUSH {t}l a');
    cluster.advance(100, 50);
    second.client.session.end();
    const polls = second.held;
    second.held = undefined;
    for (const poll of polls) poll();
    cluster.advance(100, 50);
    assert.equal(ask(third, 'LLEN {t}l'), ':0|');
    assert.equal(ask(third, once('RETRY', 'BLPOP {t}l 0')), '*2|$4|{t}l|$1|a|');
  });

  it('does not bring back the value of a repeated SET', () => {
    const { ask, second, third } = setUp({ policy: 'PA/EC' });
    const context = /context\|\$\d+\|([^|]+)/.exec(ask(second, 'DURE.GET {t}k'))![1];
    const writes = [
      'SET {t}k old',
      `DURE.SET {t}k old CONTEXT ${context} EX 100`,
      `DURE.DEL {t}k CONTEXT ${context}`,
    ];
    for (const [at, command] of writes.entries()) {
      assert.equal(ask(second, once('FIRST', command, `id${at}`)), '+OK|');
      assert.equal(ask(third, 'GET {t}k'), at < 2 ? '$3|old|' : '$-1|');
      ask(third, 'SET {t}k new');
      assert.equal(ask(third, once('RETRY', command, `id${at}`)), '+OK|');
      assert.equal(ask(third, 'GET {t}k'), '$3|new|', command);
    }
  });

  it('shares one transaction among pipelined commands under PC/EL, and retries them one by one', () => {
    const { cluster, ask, leader, third } = setUp({ policy: 'PC/EL' });
    const { session } = leader.client;
    const before = leader.node.stats().updates;
    session.hasMoreInput = true;
    const answers = ['a', 'b', 'c'].map((id) => leader.send(once('FIRST', 'INCR {t}n', id)));
    session.inputEnded();
    cluster.pump();
    assert.deepEqual(answers.map(shown), [':1|', ':2|', ':3|']);
    assert.equal(leader.node.stats().updates, before + 1);
    assert.equal(ask(third, once('RETRY', 'INCR {t}n', 'b')), ':2|');
  });

  it('needs one row however often it is reused, and rejects its earlier requests', () => {
    const { cluster, ids, ask, leader } = setUp();
    const incr = (at: number): string => ask(leader, once('FIRST', 'INCR {t}n', 'a', startMs * 1000 + at));
    assert.deepEqual([1, 2, 3].map(incr), [':1|', ':2|', ':3|']);
    assert.match(incr(2), /^-NOID a later request/);
    cluster.advance(200, 50);
    assert.equal(idempotencyRecordsOf(cluster, ids[0]!).length, 1);
  });

  it('follows the policy and the database of its key', () => {
    const rules = [{ prefix: '{t}', policy: policyFor('PC/EC', 3) }];
    const { ask, second, third } = setUp({ policy: 'PA/EL', rules });
    for (const attempt of ['FIRST', 'RETRY'] as const)
      assert.equal(ask(second, once(attempt, 'INCR {t}n')), ':1|');
    ask(third, 'SELECT 3');
    const incr = 'DURE.WITH PC/EC DO INCR n';
    assert.equal(ask(third, once('FIRST', incr)), ':1|');
    assert.equal(ask(second, 'FLUSHDB'), '+OK|');
    assert.equal(ask(third, once('RETRY', incr)), ':1|');
    assert.equal(ask(third, 'DBSIZE'), ':1|');
  });

  it('leaves rows that no client sees', () => {
    const { cluster, ids, ask, leader, second, third } = setUp();
    leader.node.setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('KEAn')]]), () => {});
    ask(second, 'PSUBSCRIBE __key*');
    ask(third, 'HELLO 3');
    ask(third, 'CLIENT TRACKING ON BCAST');
    cluster.advance(200, 50);
    assert.equal(ask(leader, once('FIRST', 'LPOP {t}l')), '$-1|');
    cluster.advance(200, 50);
    const [rowKey] = idempotencyRecordsOf(cluster, ids[0]!);
    const row = cluster.machine(ids[0]!).storage.entries.get(rowKey!)!;
    assert.equal(isKey(rowKey!, row), false);
    const exported: SnapshotKey[] = [];
    new KeyAssembler(startMs, new FlushMarks(), new MemoryPartStore(0)).add(rowKey!, row, exported);
    assert.deepEqual(exported, []);
    const replies = ['KEYS *', 'DBSIZE', 'RANDOMKEY'].map((command) => ask(leader, command));
    assert.deepEqual(replies, ['*0|', ':0|', '$-1|']);
    assert.deepEqual(cluster.mustScan(ids[0]!, 100), []);
    const key = bytesOf(rowKeyUserKey(rowKey!));
    for (const args of [
      ['GET', key],
      ['EVAL', "return redis.call('GET', ARGV[1])", '0', key],
    ])
      assert.match(leader.client.askArgs(args), /reserved/);
    ask(leader, 'SET {t}k v EX 360');
    for (const { clock } of cluster.machines.values()) {
      clock.wallMs += 359_000;
      clock.monotonicMs += 359_000;
    }
    cluster.advance(3000, 100);
    assert.match(second.client.messages.join(), /expired/);
    assert.match(third.client.messages.join(), /invalidate/);
    assert.doesNotMatch([...second.client.messages, ...third.client.messages].join(), /receipt/);
  });

  it('finds an idempotency record key for every slot', () => {
    const slots = new Set<number>();
    for (let at = 0; slots.size < SLOT_COUNT; at++) {
      const slot = slotOf(String(at));
      if (!slots.has(slot)) assert.equal(slotOf(idempotencyRecordKeyOf(String(at), '}{x}')), slot);
      slots.add(slot);
    }
  });
});

describe('DURE.ONCE', () => {
  const serve = () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const ask = (attempt: 'FIRST' | 'RETRY', command: Words, time = startedAt): string =>
      client.askArgs(once(attempt, command, 'a', time));
    const startedAt = node.wall() * 1000;
    return { node, client, ask, startedAt };
  };

  it('keeps the ids of users apart, and needs no permission', () => {
    const { client, ask } = serve();
    client.ask('RPUSH l secret other');
    client.ask('ACL SETUSER ann on >pw ~l +lpop');
    assert.equal(ask('FIRST', 'LPOP l'), '$6|secret|');
    client.ask('AUTH ann pw');
    assert.equal(ask('RETRY', 'LPOP l'), '$5|other|');
    assert.match(ask('RETRY', 'LPOP m'), /^-NOPERM/);
  });

  it('runs only the first attempt of a command that cannot keep an idempotency record', () => {
    const { client, ask } = serve();
    const weak = ['PA/EL', 'PA/EC SIBLINGS'].map((policy) => `DURE.WITH ${policy} DO INCR n`);
    for (const command of [...weak, 'MSET a 1 b 2', 'GET a']) {
      assert.doesNotMatch(ask('FIRST', command), /^-/, command);
      assert.match(ask('RETRY', command), /^-NOID .* not executed/, command);
    }
    assert.equal(client.ask('GET n'), '$1|2|');
  });

  it('runs nothing when the idempotency record could have expired', () => {
    const { node, client, ask, startedAt } = serve();
    assert.match(ask('FIRST', 'INCR n', startedAt + 301e6), /^-NOID the time/);
    assert.equal(ask('FIRST', 'INCR n'), ':1|');
    node.now += 359_000;
    assert.equal(ask('RETRY', 'INCR n'), ':1|');
    node.now += 2000;
    assert.match(ask('FIRST', 'INCR n'), /^-NOID the time/);
    assert.equal(client.ask('GET n'), '$1|1|');
  });

  it('answers the retry of a pop at another node with an element of several megabytes', () => {
    const { ask, second, third } = setUp();
    const large = 'x'.repeat(3_000_000);
    const time = second.node.wall() * 1000;
    ask(second, ['RPUSH', '{t}l', large, 'b']);
    const reply = ask(second, once('FIRST', 'LPOP {t}l', 'a', time));
    assert.match(reply, /^\$3000000\|x/);
    assert.ok(ask(third, once('RETRY', 'LPOP {t}l', 'a', time)) === reply, 'the element is lost');
    assert.equal(ask(third, 'LLEN {t}l'), ':1|');
  });

  it('does not repeat a command whose reply was too large to record', () => {
    const { node, client, ask } = serve();
    const large = 'x'.repeat(Math.min(node.pairBytesMax, 2 ** 20 + 20) - 20);
    client.askArgs(['RPUSH', 'l', large, 'b']);
    assert.ok(ask('FIRST', 'LPOP l').includes(large));
    assert.match(ask('RETRY', 'LPOP l'), /^-UNKNOWN an earlier attempt/);
    assert.equal(client.ask('LLEN l'), ':1|');
  });

  it('rejects malformed prefixes, and use inside MULTI', () => {
    const { client, ask } = serve();
    for (const words of [
      'a 1 FIRST',
      'a 0 FIRST INCR n',
      'a x FIRST INCR n',
      'a 1 AGAIN INCR n',
      `${'a'.repeat(65)} 1 FIRST INCR n`,
    ])
      assert.match(client.ask(`DURE.ONCE ${words}`), /^-ERR/, words);
    assert.match(ask('FIRST', once('FIRST', 'INCR n')), /has no keys/);
    assert.equal(client.ask('COMMAND GETKEYS DURE.ONCE a 1 FIRST DURE.WITH PC/EC DO INCR n'), '*1|$1|n|');
    client.ask('MULTI');
    assert.match(ask('FIRST', 'INCR n'), /not allowed inside a transaction/);
    assert.match(client.ask('EXEC'), /^-EXECABORT/);
    assert.equal(client.ask('GET n'), '$-1|');
  });
});
