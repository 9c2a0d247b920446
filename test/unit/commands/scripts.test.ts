/** EVAL, EVALSHA and SCRIPT on a fake node. test/integration compares the replies of Lua with those of Redis. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { FakeNode, inSplitMode, withoutLog } from '../../support/fake-node.ts';
import { encoded, FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';

const crossSlot = /^-CROSSSLOT the keys of a script must be in one slot; give them a common \{tag\}/;

function evaluate(client: FakeClient, script: string, ...rest: string[]): string {
  return client.askArgs(['EVAL', script, ...(rest.length === 0 ? ['0'] : rest)]);
}

describe('a script', () => {
  it('is sent to the node as one request', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const script =
      'redis.call("SET", KEYS[1], ARGV[1]) return {redis.call("INCR", KEYS[2]), redis.call("GET", KEYS[1])}';
    assert.equal(evaluate(client, script, '2', '{a}s', '{a}n', 'x'), '*2|:1|$1|x|');
    assert.deepEqual(node.log, ['script {a}s']);
  });

  it('without declared keys is routed by the first key that it uses', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    assert.equal(evaluate(client, 'return {1, redis.call("PING")}'), '*2|:1|+PONG|');
    assert.deepEqual(node.log, []);
    assert.equal(evaluate(client, 'redis.call("INCR", "n") return redis.call("INCR", "n")'), ':2|');
    assert.deepEqual(node.log, ['script n'], 'the run that found the key has no effect');
  });

  it('runs twice for any number of undeclared keys, and once more for each key that depends on a read', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const fill =
      'for i = 1, 500 do redis.call("SET", KEYS[1] .. i, i + 1) end return redis.call("GET", KEYS[1] .. 9)';
    assert.equal(evaluate(client, fill, '1', '{a}'), '$2|10|');
    assert.equal(node.transactionRuns, 2);
    const follow = 'local at = 1 for i = 1, 4 do at = redis.call("GET", "{a}" .. at) end return at';
    assert.equal(evaluate(client, follow, '1', '{a}'), '$1|5|');
    assert.equal(node.transactionRuns, 7);
    const endless = 'local n = 0 repeat n = n + 1 until redis.call("GET", "{a}x") or n > 1e9 return n';
    client.ask('SET {a}x 1');
    assert.equal(evaluate(client, endless, '1', '{a}'), ':1|');
  });

  it('is limited to keys of one slot in the mode split', () => {
    const { client } = fakeServer(inSplitMode(new FakeNode()));
    assert.match(evaluate(client, 'return 1', '2', 'a', 'b'), crossSlot);
    assert.match(evaluate(client, 'return redis.call("MGET", "a", "b")'), crossSlot);
    assert.match(evaluate(client, 'return redis.call("GET", "b")', '1', 'a'), crossSlot);
    assert.match(
      evaluate(client, 'return redis.pcall("GET", "b")', '1', 'a'),
      /tag\}, as in \{user7\}:cart and \{user7\}:total, or use database 1 /,
    );
    assert.match(
      evaluate(client, 'return redis.call("RANDOMKEY")'),
      /^-ERR RANDOMKEY is not allowed from script: it operates on all keys/,
    );
  });

  describe('that waits behind another in a pipeline', () => {
    const count = 'return redis.call("INCRBY", KEYS[1], ARGV[1])';
    const sent = (
      node: FakeNode,
      commands: readonly (readonly string[])[],
    ): { client: FakeClient; replies: () => string[] } => {
      const { client } = fakeServer(node);
      const sha = client.askArgs(['SCRIPT', 'LOAD', count]).split('|')[1]!;
      node.log.length = 0;
      node.holdsReplies = true;
      const answers = commands.map((args) => client.send(args.map((arg) => (arg === 'SHA' ? sha : arg))));
      return {
        client,
        replies: () => {
          while (node.held.length > 0) node.release();
          return answers.map(({ reply }) => showReply(reply));
        },
      };
    };
    const scripts = [
      ['EVALSHA', 'SHA', '1', '{a}n', '1'],
      ['EVALSHA', 'SHA', '1', '{a}n', '2'],
      ['EVAL', count, '2', '{a}n', '{a}other', '3'],
      ['INCR', '{a}n'],
      ['GET', '{a}n'],
      ['EVALSHA', '0'.repeat(40), '1', '{a}n'],
      ['EVAL', 'return redis.call("LPOP", KEYS[1])', '1', '{a}n'],
    ];

    it('is batched in order with all waiting commands of its slot', () => {
      const node = withoutLog(new FakeNode());
      const { replies } = sent(node, [...scripts, ['GET', 'elsewhere']]);
      const [one, two, three, four, five, unknown, wrong, elsewhere] = replies();
      assert.deepEqual(
        [one, two, three, four, five, elsewhere],
        [':1|', ':3|', ':6|', ':7|', '$1|7|', '$-1|'],
      );
      assert.match(unknown!, /^-NOSCRIPT /);
      assert.match(wrong!, /^-WRONGTYPE /);
      assert.deepEqual(node.log, ['script {a}n', 'exec {a}n', 'read elsewhere']);
    });

    it('runs alone if its batch is refused', () => {
      const node = withoutLog(new FakeNode());
      const { replies } = sent(node, scripts.slice(0, 4));
      node.failures.push(new CodedError('invalid', 'fail', 'not these together'));
      assert.deepEqual(replies(), [':1|', ':3|', ':6|', ':7|']);
      assert.deepEqual(node.log, ['script {a}n', ...Array(4).fill('exec {a}n')]);
    });

    it('is batched with at most 16 scripts, to bound the time that the node is blocked', () => {
      const node = withoutLog(new FakeNode());
      const { replies } = sent(node, Array(40).fill(scripts[0]));
      assert.equal(replies().at(-1), ':40|');
      assert.equal(node.log.length, 4, '1, then up to 16 at a time');
    });
  });

  it("sees the node's clock in TIME", () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    node.now = 1_700_000_000_123;
    assert.equal(evaluate(client, 'return redis.call("TIME")'), '*2|$10|1700000000|$6|123000|');
  });

  it('obeys the flags of its shebang line', () => {
    const { client } = fakeServer(new FakeNode());
    const set = 'return redis.call("SET", KEYS[1], 1)';
    assert.match(
      evaluate(client, `#!lua flags=no-writes\n${set}`, '1', 'a'),
      /^-ERR Write commands are not allowed .*user_script:2/,
    );
    assert.equal(evaluate(client, `#!lua\n${set}`, '1', 'a'), '+OK|');
    assert.match(
      client.askArgs(['EVAL_RO', set, '1', 'a']),
      /^-ERR Write commands are not allowed from read-only scripts/,
    );
    assert.equal(
      evaluate(client, '#!python\nreturn 1'),
      '-ERR Unexpected engine in script shebang: #!python|',
    );
    assert.equal(
      evaluate(client, '#!lua flags=fast\nreturn 1'),
      '-ERR Unexpected flag in script shebang: fast|',
    );
  });

  it('is refused when it is too large', () => {
    const { client } = fakeServer(new FakeNode());
    assert.match(
      evaluate(client, 'return 1', '1', 'a', 'x'.repeat(20 * 1024 * 1024)),
      /^-ERR a script, its keys and arguments may/,
    );
    assert.match(
      evaluate(client, 'local s = ("x"):rep(6e6) return {s, s, s, s}', '1', 'a'),
      /^-ERR the reply would be more than 20971520 bytes/,
    );
    assert.equal(evaluate(client, 'return {ok = ("x"):rep(1e5)}', '1', 'a').length, 1e5 + 2);
  });

  it('is killed once its reply or its messages outgrow their limit, and writes nothing', () => {
    const { client } = fakeServer(new FakeNode());
    const scripts = [
      ['local t = {} for i = 1, 1e5 do t[i] = s end return t', /^-ERR the reply would be more than/],
      ['local t = {} for i = 1, 1e5 do t[i] = {ok = s} end return t', /^-ERR the reply would be more than/],
      [
        'local t = {1} for i = 1, 5 do local u = {} for j = 1, 99 do u[j] = t[1] end t = {u} end return t',
        /more than 1048576 values/,
      ],
      ['for i = 1, 1e5 do redis.call("PUBLISH", "c", s) end', /its messages take more than/],
    ] as const;
    for (const [script, error] of scripts)
      assert.match(
        evaluate(client, `redis.call("SET", "a", 1) local s = ("x"):rep(4e6) ${script}`, '1', 'a'),
        error,
      );
    assert.equal(client.ask('EXISTS a'), ':0|');
  });

  it('is part of a transaction', () => {
    const { client } = fakeServer(new FakeNode());
    for (const line of ['MULTI', 'SET a 5', 'GET a']) client.ask(line);
    client.askArgs(['EVAL', 'return redis.call("INCR", KEYS[1])', '1', 'a']);
    client.askArgs(['EVAL', 'return redis.call("INCR", "a")', '0']);
    client.askArgs(['EVAL', 'return redis.call("GET", "b")', '1', 'a']);
    assert.match(client.ask('EXEC'), /^\*5\|\+OK\|\$1\|5\|:6\|:7\|\$-1\|$/);
  });

  it('fails with TRYAGAIN if the quorum of its keys is unreachable', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    node.failures.push(new CodedError('quorum-unreachable', 'fail', 'only 1 of 3 nodes'));
    assert.equal(
      evaluate(client, 'return 1', '1', 'a'),
      '-TRYAGAIN only 1 of 3 nodes; nothing was written; try again|',
    );
  });
});

describe('EVALSHA', () => {
  const one = 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db';

  it('runs a script that was loaded or evaluated before', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('SCRIPT FLUSH');
    assert.equal(client.ask(`EVALSHA ${one} 0`), '-NOSCRIPT No matching script. Please use EVAL.|');
    assert.equal(client.askArgs(['SCRIPT', 'LOAD', 'return 1']), `$40|${one}|`);
    assert.equal(client.ask(`EVALSHA ${one.toUpperCase()} 0`), ':1|');
    assert.equal(client.ask(`EVALSHA_RO ${one} 1 a`), ':1|');
    assert.equal(client.ask(`SCRIPT EXISTS ${one} x`), '*2|:1|:0|');
    assert.equal(client.ask('SCRIPT FLUSH ASYNC'), '+OK|');
    assert.equal(client.ask(`SCRIPT EXISTS ${one}`), '*1|:0|');
    evaluate(client, 'return 1');
    assert.equal(client.ask(`EVALSHA ${one} 0`), ':1|');
  });

  it('fails with the errors of Redis', () => {
    const { client } = fakeServer(new FakeNode());
    const answers = {
      'EVALSHA abc x': '-NOSCRIPT No matching script. Please use EVAL.|',
      'EVAL x y': '-ERR value is not an integer or out of range|',
      'EVAL x -1': "-ERR Number of keys can't be negative|",
      'EVAL x 2 a': "-ERR Number of keys can't be greater than number of args|",
      'SCRIPT KILL': '-NOTBUSY No scripts in execution right now.|',
      'SCRIPT FLUSH NOW': '-ERR SCRIPT FLUSH only support SYNC|ASYNC option|',
      'SCRIPT DEBUG NO': '+OK|',
      'SCRIPT LOAD return+':
        "-ERR Error compiling script (new function): user_script:1: unexpected symbol near '+'|",
    };
    for (const [line, answer] of Object.entries(answers)) assert.equal(client.ask(line), answer, line);
  });
});

describe('a message that a script publishes', () => {
  const publish =
    'redis.call("INCR", KEYS[1]) return redis.call("PUBLISH", "news", redis.call("GET", KEYS[1]))';

  it('is delivered once, after the script has finished', () => {
    const node = new FakeNode();
    const { client, serverContext, dispatcher } = fakeServer(node);
    const subscriber = new FakeClient(dispatcher, serverContext);
    subscriber.ask('SUBSCRIBE news');
    assert.equal(evaluate(client, publish, '1', 'n'), ':0|');
    assert.equal(evaluate(client, 'return redis.call("PUBLISH", "news", "no keys")'), ':0|');
    client.ask('MULTI');
    client.askArgs(['EVAL', publish, '1', 'n']);
    client.askArgs(['EVAL', publish, '1', 'm']);
    assert.equal(client.ask('EXEC'), '*2|:0|:0|');
    const messages = ['1', 'no keys', '2', '1'];
    assert.deepEqual(
      subscriber.messages,
      messages.map((text) => `*3|$7|message|$4|news|$${text.length}|${text}|`),
    );
  });

  it('is not delivered if the script is killed or read-only', () => {
    const { client, serverContext, dispatcher } = fakeServer(new FakeNode());
    const subscriber = new FakeClient(dispatcher, serverContext);
    subscriber.ask('SUBSCRIBE news');
    assert.match(
      evaluate(client, `${publish.replace('return ', '')} while true do end`, '1', 'n'),
      /^-ERR Script killed/,
    );
    assert.match(
      client.askArgs(['EVAL_RO', 'return redis.call("PUBLISH", "news", "x")', '0']),
      /^-ERR Write commands/,
    );
    assert.deepEqual(subscriber.messages, []);
  });
});

describe('a script in another database', () => {
  it('uses the keys of that database, in any slot', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('SET a zero');
    client.ask('SELECT 3');
    const script =
      'redis.call("SET", KEYS[1], KEYS[2]) return {redis.call("GET", "a"), redis.call("GET", "b")}';
    assert.equal(evaluate(client, script, '2', 'a', 'b'), '*2|$1|b|$-1|');
    assert.equal(evaluate(client, 'return redis.call("GET", "a")'), '$1|b|');
    assert.equal(evaluate(client, 'return redis.call("SELECT", 3)'), '+OK|');
    assert.equal(evaluate(client, 'redis.call("SELECT", 0) return redis.call("GET", "a")'), '$4|zero|');
    assert.equal(client.ask('GET a'), '$1|b|');
    client.ask('SELECT 0');
    assert.equal(client.ask('GET a'), '$4|zero|');
  });
});

describe('values that cross between Lua and commands', () => {
  it('numbers are passed in their shortest form, and integers in full', () => {
    const { client } = fakeServer(new FakeNode());
    const numbers = { '19.99': '19.99', '1.7e18': '1700000000000000000', '-0.0': '0', '1e21': '1e+21' };
    for (const [number, text] of Object.entries(numbers))
      assert.equal(evaluate(client, `return redis.call("ECHO", ${number})`), `$${text.length}|${text}|`);
  });

  it('status and error replies keep bytes that are not UTF-8, also from another node and in EXEC', () => {
    const { client } = fakeServer(new FakeNode());
    const sent = (...args: string[]): string => byteString(encoded(client.send(args).reply!, 2));
    for (const [script, expected] of [
      ['return {ok = "a\\255\\r\\nb"}', '+a\xff  b\r\n'],
      ['return redis.error_reply("MY\\254 a\\255")', '-MY\xfe a\xff\r\n'],
      ['error("a\\255", 0)', '-ERR a\xff script: '],
      ['error({err = "MY a\\255"})', '-MY a\xff script: '],
      [
        'return redis.pcall("XPENDING", "k", "\\226\\130\\172")',
        "-NOGROUP No such key 'k' or consumer group '\xe2\x82\xac'",
      ],
    ] as const) {
      assert.equal(sent('EVAL', script, '1', 'k').slice(0, expected.length), expected);
      client.ask('MULTI');
      sent('EVAL', script, '1', 'k');
      assert.equal(sent('EXEC').slice(0, 4 + expected.length), `*1\r\n${expected}`);
    }
  });
});

describe('scripts written for Valkey', () => {
  it('have the table `redis` as `server`, read-only, and `os.clock`', () => {
    const { client } = fakeServer(new FakeNode());
    assert.equal(evaluate(client, 'return server.call("INCR", KEYS[1])', '1', 'n'), ':1|');
    assert.equal(evaluate(client, 'return server == redis'), ':1|');
    const about = 'return {server.SERVER_NAME, server.VALKEY_VERSION, server.VALKEY_VERSION_NUM}';
    assert.equal(evaluate(client, about), `*3|$4|dure|$5|7.2.4|:${0x07_02_04}|`);
    assert.equal(
      evaluate(client, 'local start = os.clock() while os.clock() == start do end return 1'),
      ':1|',
    );
    assert.equal(
      evaluate(client, 'local names = "" for name in pairs(os) do names = names .. name end return names'),
      '$5|clock|',
    );
    for (const change of ['server.call = 1', 'rawset(server, "call", 1)', 'os.clock = 1'])
      assert.match(evaluate(client, change), /Attempt to modify a readonly table/);
  });

  it('register and run functions through `server`', () => {
    const { client } = fakeServer(new FakeNode());
    const library = `#!lua name=valkey
      local name = server.SERVER_NAME
      server.register_function('hit', function(keys) return {name, server.call('INCR', keys[1])} end)`;
    assert.equal(client.askArgs(['FUNCTION', 'LOAD', library]), '$6|valkey|');
    assert.equal(client.ask('FCALL hit 1 n'), '*2|$4|dure|:1|');
  });
});

describe('commands without keys in a script', () => {
  it('are answered by the node that runs it', () => {
    const { client, dispatcher, serverContext } = fakeServer(new FakeNode());
    new FakeClient(dispatcher, serverContext).ask('SUBSCRIBE news');
    const called = (command: string): string =>
      evaluate(client, 'return redis.call(unpack(ARGV))', '1', 'k', ...command.split(' '));
    for (const command of [
      'COMMAND COUNT',
      'CLUSTER KEYSLOT a',
      'CLUSTER MYID',
      'PUBSUB NUMSUB news none',
      'PUBSUB CHANNELS',
      'XINFO HELP',
    ])
      assert.equal(called(command), client.ask(command), command);
    assert.match(called('INFO'), /redis_version:8\.4\.0/);
    assert.doesNotMatch(called('INFO everything'), /# Keyspace/);
    assert.equal(called('WAIT 1 0'), ':0|');
  });

  it('each get a reply, or a refusal that names them', () => {
    const { client, dispatcher } = fakeServer(new FakeNode());
    assert.match(
      evaluate(client, 'return redis.call("INFO", "keyspace")'),
      /^-ERR INFO KEYSPACE is not allowed/,
    );
    assert.match(
      evaluate(client, 'return redis.call("CLUSTER", "NODES")'),
      /^-ERR CLUSTER NODES is not allowed/,
    );
    for (const { fullName, spec } of dispatcher.context.table.all) {
      if (spec.keys !== undefined) continue;
      const args = fullName.split('|');
      while (args.length < Math.abs(spec.arity)) args.push('0');
      // A handler would throw if it replied asynchronously or used state that a transaction does not have.
      assert.match(
        evaluate(client, 'redis.pcall(unpack(ARGV)) return 1', '1', 'k', ...args),
        /^:1\|$/,
        fullName,
      );
    }
  });
});
