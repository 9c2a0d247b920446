import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { utf8Bytes } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import type { Command } from '../../../src/commands/table/command.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { encoded, FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';
import { invocationsOf, mutationsOf, optionsOf, prefixesOf, type Words } from '../../support/invocations.ts';
import { seed } from '../../support/seed.ts';

const words = [
  ...['', '0', '-1', '1', '9223372036854775807', '-9223372036854775808', '1e400', 'nan', 'x'.repeat(3000)],
  ...[
    'NX',
    'XX',
    'GET',
    'EX',
    'PX',
    'MATCH',
    'COUNT',
    'TYPE',
    'ID',
    'AUTH',
    'SETNAME',
    'DB',
    'REPLACE',
    'yes',
  ],
  ...[
    'FILTERBY',
    'ACLCAT',
    'PATTERN',
    'get',
    'client',
    '[',
    '*?[^',
    '\r\n',
    '\0',
    'everything',
    'on',
    'ADDR',
  ],
];

describe('garbage', () => {
  it('is always answered once, and never throws, whatever the node does', () => {
    const random = new Prng(7);
    for (let round = 0; round < 40; round++) {
      const node = new FakeNode(random.between(1, 5), 5000);
      const { dispatcher, serverContext } = fakeServer(node);
      for (const command of dispatcher.context.table.all) {
        const client = new FakeClient(dispatcher, serverContext);
        const args = [
          ...command.fullName.split('|'),
          ...Array.from({ length: random.below(8) }, () => word(random)),
        ];
        if (random.chance(0.3)) {
          node.failures.push(
            new CodedError('quorum-unreachable', random.pick(['fail', 'unknown', 'none']), 'x'),
          );
        }
        const answer = client.send(args);
        while (serverContext.checks.length > 0) {
          node.now += 1_000_000_000_000;
          client.session.closed = true;
          serverContext.tick();
        }
        assert.equal(answer.pending, false, args.join(' '));
        for (const protocol of [2, 3] as const) assert.ok(showReply(answer.reply, protocol).length > 0);
        serverContext.open.length = 0;
        node.failures.length = 0;
        node.now = 1_700_000_000_000;
      }
    }
  });

  it('that is nearly a command never throws, whatever its keys hold, alone or in a transaction', () => {
    const random = new Prng(seed);
    const faults: string[] = [];
    for (const command of fakeServer(new FakeNode()).dispatcher.context.table.all) {
      const fault = faultOf(command, random);
      if (fault !== undefined) faults.push(fault);
    }
    assert.deepEqual(faults, []);
  });
});

/** What makes a key, by the group of commands that work on it. Names are those that `invocationsOf` says. */
const contents: Readonly<Record<string, Words>> = {
  missing: [],
  string: ['SET # 10'],
  hyperloglog: ['PFADD # a b'],
  hash: ['HSET # a 1 b x', 'HEXPIRE # 1000 FIELDS 1 b'],
  list: ['RPUSH # a 1 a'],
  set: ['SADD # a 1'],
  'sorted-set': ['ZADD # 1 a inf b'],
  geo: ['GEOADD # 1 1 a 1.001 1 b'],
  stream: [
    'XADD # 1-1 a 1',
    'XADD # 2-1 a 2',
    'XGROUP CREATE # a 0',
    'XREADGROUP GROUP a a COUNT 1 STREAMS # >',
  ],
};
const kinds = Object.keys(contents);

/** A server whose keys are put back before each command. @returns what sends one, and throws if that goes wrong */
function bench(): (words: Words, kind: string, isQueued: boolean) => void {
  const node = new FakeNode(1);
  const { dispatcher, serverContext, client: first } = fakeServer(node);
  const held = new Map<string, FakeNode['rows']>();
  for (const kind of kinds) {
    node.rows.clear();
    for (const key of ['{k}1', '{k}2'])
      for (const line of contents[kind]!) assert.doesNotMatch(first.ask(line.replace('#', key)), /^-/);
    held.set(kind, new Map(node.rows));
  }
  const { now } = node;
  // A refusal that is thrown when the node answers is caught only while the answer comes at once; that of a real node comes later.
  node.holdsReplies = true;
  return (words, kind, isQueued) => {
    node.rows.clear();
    for (const [key, row] of held.get(kind)!) node.rows.set(key, row);
    node.now = now;
    node.log.length = 0;
    serverContext.open.length = 0;
    const client = new FakeClient(dispatcher, serverContext);
    const answers = (isQueued ? [['MULTI'], words, ['EXEC']] : [words]).map((each) => client.send(each));
    while (node.held.length > 0 || serverContext.checks.length > 0) {
      if (node.held.length > 0) {
        node.release();
        continue;
      }
      node.now += 1_000_000_000_000;
      client.session.closed = true;
      serverContext.tick();
    }
    for (const { pending, reply } of answers) {
      assert.equal(pending, false, 'no answer');
      if (reply !== undefined) for (const protocol of [2, 3] as const) encoded(reply, protocol);
    }
  };
}

/** The first way to give a command that throws or is not answered, if there is one. */
function faultOf(command: Command, random: Prng): string | undefined {
  const send = bench();
  const { group, keys } = command.spec;
  const own = group === 'bitmap' ? 'string' : group;
  const all = keys === undefined ? ['missing'] : kinds;
  const tried = new Set<string>();
  for (const whole of invocationsOf(command, random)) {
    const cuts = prefixesOf(whole);
    for (const rest of [...cuts, ...mutationsOf(whole, optionsOf(command), random)]) {
      const words = [...command.fullName.split('|'), ...rest];
      const line = JSON.stringify(words);
      if (tried.has(line)) continue;
      tried.add(line);
      // Slips are too many for every kind of key: they meet the command's own, and one by lot.
      const met = cuts.includes(rest)
        ? all
        : new Set([all.includes(own) ? own : random.pick(all), random.pick(all)]);
      for (const kind of met) {
        for (const isQueued of [false, true]) {
          try {
            send(words, kind, isQueued);
          } catch (error) {
            return `${line}, key: ${kind}${isQueued ? ', in MULTI' : ''}: ${(error as Error).stack}`;
          }
        }
      }
    }
  }
  return undefined;
}

function word(random: Prng): Uint8Array {
  if (random.chance(0.2)) return Uint8Array.from({ length: random.below(20) }, () => random.below(256));
  return utf8Bytes(random.pick(words));
}
