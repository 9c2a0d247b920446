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

describe('fuzzed input', () => {
  it('with random arguments always gets a reply and never throws, even if the node fails', () => {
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

  it('that is almost a valid command never throws, on keys of any type, alone or in a transaction', () => {
    const random = new Prng(seed);
    const faults: string[] = [];
    for (const command of fakeServer(new FakeNode()).dispatcher.context.table.all) {
      const fault = faultOf(command, random);
      if (fault !== undefined) faults.push(fault);
    }
    assert.deepEqual(faults, []);
  });
});

/** The commands that create a key of each type, by command family. The element names are those of `invocationsOf`. */
const contents: Readonly<Record<string, Words>> = {
  missing: [],
  string: ['SET # 10'],
  hyperloglog: ['PFADD # a b'],
  hash: ['HSET # a 1 b x', 'HEXPIRE # 1000 FIELDS 1 b'],
  list: ['RPUSH # a 1 a'],
  set: ['SADD # a 1'],
  'sorted-set': ['ZADD # 1 a inf b'],
  geo: ['GEOADD # 1 1 a 1.001 1 b'],
  json: ['JSON.SET # $ {"a":[1,"a",true,{"a":1.5}]}'],
  stream: [
    'XADD # 1-1 a 1',
    'XADD # 2-1 a 2',
    'XGROUP CREATE # a 0',
    'XREADGROUP GROUP a a COUNT 1 STREAMS # >',
  ],
};
const kinds = Object.keys(contents);

/**
 * Starts a server whose keys are reset before each command.
 * @returns a function that sends a command, and throws if it gets no valid reply
 */
function makeSender(): (words: Words, kind: string, isQueued: boolean) => void {
  const node = new FakeNode(1);
  // With new routes for each call, every client would compute the slot map again, which takes longer than its command.
  const routes = node.routesOf(node.table);
  node.routesOf = () => routes;
  const { dispatcher, serverContext, client: first } = fakeServer(node);
  const savedRows = new Map<string, FakeNode['rows']>();
  for (const kind of kinds) {
    node.rows.clear();
    for (const key of ['{k}1', '{k}2'])
      for (const line of contents[kind]!) assert.doesNotMatch(first.ask(line.replace('#', key)), /^-/);
    savedRows.set(kind, new Map(node.rows));
  }
  const { now } = node;
  // An exception in a reply callback is caught only if the node replies synchronously, and a real node replies later.
  node.holdsReplies = true;
  return (words, kind, isQueued) => {
    node.rows.clear();
    for (const [key, row] of savedRows.get(kind)!) node.rows.set(key, row);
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
      assert.equal(pending, false, 'the command has no reply');
      if (reply !== undefined) for (const protocol of [2, 3] as const) encoded(reply, protocol);
    }
  };
}

/** Describes the first invocation of the command that throws or gets no reply, if there is one. */
function faultOf(command: Command, random: Prng): string | undefined {
  const send = makeSender();
  const { family, keys } = command.spec;
  const ownKind = family === 'bitmap' ? 'string' : family;
  const all = keys === undefined ? ['missing'] : kinds;
  const tried = new Set<string>();
  for (const whole of invocationsOf(command, random)) {
    const prefixes = prefixesOf(whole);
    for (const rest of [...prefixes, ...mutationsOf(whole, optionsOf(command), random)]) {
      const words = [...command.fullName.split('|'), ...rest];
      const line = JSON.stringify(words);
      if (tried.has(line)) continue;
      tried.add(line);
      // Mutations are too many to try on every key type, so they get the command's own type and a random one.
      const keyKinds = prefixes.includes(rest)
        ? all
        : new Set([all.includes(ownKind) ? ownKind : random.pick(all), random.pick(all)]);
      for (const kind of keyKinds) {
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
