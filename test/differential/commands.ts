/**
 * The commands against the real thing: thousands of random commands, many of them wrong, go to a
 * `redis-server` and to the dispatcher over a one-map node, or to a cluster of three processes, and the
 * replies must be equal, texts of errors included. What may differ is listed here, with the reason, and in
 * docs/reference/commands.md.
 */

import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { byteString } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { fixedSetting, integerSetting, memoryBytesOf } from '../../src/commands/server/config-parameters.ts';
import type { Setting } from '../../src/commands/server/server-context.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import { ErrorReply, MapReply, type RespValue, SetReply, VerbatimReply } from '../../src/resp/value.ts';
import { FakeNode } from '../support/fake-node.ts';
import { encoded, FakeClient, fakeServer } from '../support/fake-server.ts';
import { RandomCommands } from '../support/random-commands.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';
import { seedsUpTo } from './seeds.ts';
import { withNodes } from './shared-cluster.ts';

const skip = skipWithout('redis-server');

const versioned = ['hello', 'client', 'command', 'memory', 'config'];

/** A reply made comparable: what may differ is replaced by a word. */
function comparable(args: readonly string[], reply: RespValue): string {
  const name = args[0]!.toLowerCase();
  const isError = reply instanceof ErrorReply;
  if (/^p?(ttl|expiretime)$/.test(name) && typeof reply === 'number' && reply > 0) {
    return `about ${reply / (name.startsWith('p') ? 1000 : 1)} s`;
  }
  // Order of keys is not defined.
  if (name === 'keys' && Array.isArray(reply)) return show(reply.map((key) => show(key)).sort());
  if (name === 'scan' && Array.isArray(reply)) {
    // Cursors are each one's own business: whole walks are compared, the others only for their errors.
    if ((args[1] !== '0' && args[1] !== '') || !args.includes('1000')) return 'a page';
    return show((reply[1] as readonly RespValue[]).map((key) => show(key)).sort());
  }
  // A string grown by APPEND stays `raw` in Redis, even `10`; Dure tells from the value alone.
  if (name === 'object' && reply instanceof Uint8Array) return 'an encoding';
  // Small integers are shared objects in Redis.
  if (name === 'object' && typeof reply === 'number') return 'a number';
  // What describes the server itself: only whether it is an error, and which.
  if (versioned.includes(name) && !isError && reply !== null && !isGetKeys(args)) return 'something';
  return show(reply);
}

/** Whether both say the same, or times that differ by less than any two that were set: the two are not asked at the same moment. */
function isSame(theirs: string, ours: string): boolean {
  const [one, other] = [theirs, ours].map((reply) => Number(/^about (\S+) s$/.exec(reply)?.[1]));
  return theirs === ours || Math.abs(one! - other!) < 20;
}

function isGetKeys(args: readonly string[]): boolean {
  return args[0]!.toLowerCase() === 'command' && args[1]!.toLowerCase() === 'getkeys';
}

/** Differences that are meant, each with its reason. */
const allowed: readonly {
  reason: string;
  test: (args: readonly string[], theirs: string, ours: string) => boolean;
}[] = [
  {
    reason: 'cluster commands work without switching anything on',
    test: (args, theirs) =>
      args[0]!.toLowerCase() === 'cluster' && theirs.includes('cluster support disabled'),
  },
  {
    reason: 'Redis takes a negative cursor for a large one',
    test: (args, _, ours) =>
      args[0]!.toLowerCase() === 'scan' && args[1] === '-1' && ours === '-ERR invalid cursor',
  },
  {
    reason: 'Redis counts expired keys until it has removed them',
    test: (args, theirs, ours) => args[0]!.toLowerCase() === 'dbsize' && Number(ours) < Number(theirs),
  },
  {
    reason: 'Redis measures expired keys until it has removed them',
    test: (args, _, ours) => args[0]!.toLowerCase() === 'memory' && ours === 'null',
  },
  {
    reason: 'the real server has no replicas',
    test: (args, theirs, ours) =>
      args[0]!.toLowerCase() === 'wait' && theirs === '0' && ['1', '2'].includes(ours),
  },
  {
    reason: 'a command that Redis has and Dure has not',
    test: (_, theirs, ours) =>
      ours.startsWith('-ERR unknown subcommand') && !theirs.startsWith('-ERR unknown'),
  },
];

/** Of what concerns all keys or users any node answers for all: no client is to ask every node and to add up. */
const wholeAnywhere = new Set([
  ...['scan', 'keys', 'randomkey', 'dbsize', 'flushdb', 'flushall'],
  ...['acl|setuser', 'acl|deluser', 'acl|save'],
  ...['script|exists', 'script|flush', 'script|kill', 'script|load'],
  ...['delete', 'flush', 'kill', 'load', 'restore', 'stats'].map((name) => `function|${name}`),
]);

/** The names of a command and its subcommands in COMMAND. */
function namesIn(info: RespValue): string[] {
  const [name, , , , , , , , , subcommands] = info as readonly RespValue[];
  const inner = subcommands instanceof SetReply ? subcommands.items : (subcommands as readonly RespValue[]);
  return [byteString(name as Uint8Array), ...inner.flatMap(namesIn)];
}

function tipsOf(info: RespValue): string {
  const [name, , , , , , , tips] = info as readonly RespValue[];
  const all = (tips as SetReply).items.map(show);
  const isWhole = wholeAnywhere.has(byteString(name as Uint8Array));
  return all.filter((tip) => !isWhole || !/re(quest|sponse)_policy/.test(tip)).join(' ');
}

/** What COMMAND INFO tells, without tips, notes and subcommands; the container's flags tell nothing. */
function showInfo(info: RespValue): string {
  const [name, arity, flags, first, last, step, categories, , specs] = info as readonly RespValue[];
  const uses = (specs as SetReply).items.map((spec) =>
    show(new MapReply((spec as MapReply).pairs.filter(([key]) => show(key) !== '"notes"'))),
  );
  return [name!, arity!, sorted(flags!), first!, last!, step!, sorted(categories!)]
    .map((part) => (typeof part === 'string' ? part : show(part)))
    .concat(uses)
    .join(' ');
}

function sorted(set: RespValue): string {
  return (set as SetReply).items.map(show).sort().join(' ');
}

/** Names, types, tokens and flags of all arguments in COMMAND DOCS. */
function shapeOf(docs: MapReply): string {
  const text: string[] = [];
  const visit = (value: RespValue): void => {
    if (value instanceof MapReply) {
      for (const [key, inner] of value.pairs) {
        const name = show(key);
        if (name === '"arguments"') (inner as readonly RespValue[]).forEach(visit);
        else if (['"name"', '"type"', '"token"', '"flags"'].includes(name))
          text.push(show(inner).replace(/^~\((.*)\)$/, '[$1]'));
      }
    }
  };
  for (const [, doc] of docs.pairs) visit(doc);
  return text.join(' ');
}

/** The types of a reply, without what it says: names stay only where they are keys of a map. */
function shape(reply: RespValue): string {
  if (reply instanceof MapReply)
    return `%{${reply.pairs.map(([key, value]) => `${show(key)}: ${shape(value)}`).join(', ')}}`;
  if (Array.isArray(reply)) return `[${reply.map(shape).join(', ')}]`;
  return reply instanceof Uint8Array ? 'string' : typeof reply;
}

/** The fields of `db0` in INFO; undefined without keys. */
function dbOf(info: RespValue): Readonly<Record<string, number>> | undefined {
  const { bytes } = info instanceof VerbatimReply ? info : { bytes: info as Uint8Array };
  const fields = /# Keyspace\r\n(?:db0:(\S+))?/.exec(byteString(bytes))!;
  const pairs = fields[1]?.split(',').map((field) => field.split('='));
  return pairs && Object.fromEntries(pairs.map(([name, value]) => [name, Number(value)]));
}

type Ask = (args: readonly string[]) => RespValue | Promise<RespValue>;

/** Gives `count` commands to both; fails with the differences. Answers which commands were compared. */
async function compare(redis: RedisClient, dure: Ask, seed: number, count: number): Promise<Set<string>> {
  const commands = new RandomCommands(new Prng(seed));
  const differences: string[] = [];
  const seen = new Set<string>();
  for (const clear of ['RESET', 'FLUSHALL']) {
    await redis.ask([clear]);
    await dure([clear]);
  }
  for (let i = 0; i < count; i++) {
    const args = commands.next();
    const theirs = comparable(args, await redis.ask(args));
    const ours = comparable(args, await dure(args));
    // Else it closes a connection that is idle, as this one is while the cluster starts.
    if (args[0]!.toLowerCase() === 'config') await redis.ask(['CONFIG', 'SET', 'timeout', '0']);
    seen.add(args[0]!.toLowerCase());
    if (!isSame(theirs, ours) && !allowed.some(({ test }) => test(args, theirs, ours))) {
      differences.push(`#${i} ${JSON.stringify(args)}\n  redis ${theirs}\n  dure  ${ours}`);
    }
  }
  const shown = differences.slice(0, 20).join('\n');
  assert.equal(differences.length, 0, `${differences.length} differences, seed ${seed}:\n${shown}`);
  return seen;
}

/** Asks again if the reply lacks `db0` and took so long that INFO may have given up counting. */
async function countedDb(dure: Ask, sections: readonly string[]): Promise<ReturnType<typeof dbOf>> {
  for (let attempt = 1; ; attempt++) {
    const startedAt = performance.now();
    const db = dbOf(await dure(['INFO', ...sections]));
    if (db !== undefined || performance.now() - startedAt < 250 || attempt === 10) return db;
  }
}

/** Both get the same keys, a third of which expire, and must tell of them alike in every form of INFO. */
async function compareKeyspace(redis: RedisClient, dure: Ask): Promise<void> {
  const both = async (args: readonly string[]): Promise<readonly RespValue[]> => [
    await redis.ask(args),
    await dure(args),
  ];
  const forms = [[], ['keyspace'], ['all'], ['everything'], ['default']];
  await both(['FLUSHALL']);
  for (const sections of forms) {
    const fields = (await both(['INFO', ...sections])).map(dbOf);
    assert.deepEqual(fields, [undefined, undefined], `no keys: INFO ${sections}`);
  }
  for (let i = 0; i < 150; i++) await both(['SET', `k${i}`, 'v', ...(i % 3 === 0 ? ['EX', '10000'] : [])]);
  for (const sections of forms) {
    const theirs = dbOf(await redis.ask(['INFO', ...sections]));
    const ours = await countedDb(dure, sections);
    // The mean is measured now and then in Redis. Exporters take fields by their place.
    const { avg_ttl: _, ...counted } = theirs!;
    const { avg_ttl: ttl, subexpiry, ...counts } = ours!;
    assert.deepEqual(counts, counted, `INFO ${sections}`);
    assert.deepEqual(counts, { keys: 150, expires: 50 });
    assert.deepEqual(Object.keys(ours!).slice(0, 3), Object.keys(theirs!).slice(0, 3));
    assert.ok(ttl! > 9_000_000 && ttl! <= 10_000_000 && subexpiry === 0, `${ttl} ms, ${subexpiry}`);
  }
}

/** The dispatcher over one map, on the clock of this machine. */
function onOneMap(): Ask {
  const node = new FakeNode(3, 1024 ** 3);
  node.idleSeconds = 0;
  const { client, serverContext } = fakeServer(node);
  serverContext.settings = [
    memorySetting(
      'auto-aof-rewrite-min-size',
      () => 0,
      () => undefined,
    ),
    integerSetting(
      'timeout',
      [0, 2 ** 31 - 1],
      () => 0,
      () => undefined,
    ),
    choiceSetting(
      'appendfsync',
      ['everysec', 'always', 'no'],
      () => 'no',
      () => undefined,
    ),
    fixedSetting('databases', () => '16'),
  ];
  return (args) => {
    node.now = Date.now();
    return oursOf(client, args);
  };
}

/** Commands that tell of the node itself, or change how it runs: not for nodes that are not all alike. */
const ofTheNode = ['hello', 'client', 'config', 'auth', 'select', 'memory'];

/** A cluster of processes, asked at another node each time. */
function onCluster(clients: readonly RedisClient[], redis: RedisClient, seed: number): Ask {
  const random = new Prng(seed);
  return async (args) => {
    if (args[0] === 'RESET') for (const client of clients) await client.ask(args);
    const name = args[0]!.toLowerCase();
    // A disk engine does not know when a row was used last; the limit of a pair is lower.
    const isOther = ofTheNode.includes(name) || (name === 'object' && args[1]?.toLowerCase() === 'idletime');
    return isOther ? redis.last : random.pick(clients).ask(args);
  };
}

/** Encoded and read back, so that both come through the same parser. */
function oursOf(client: FakeClient, args: readonly string[]): RespValue {
  const answer = client.send(args);
  assert.equal(answer.pending, false, `answered at once: ${args.join(' ')}`);
  // After a SELECT that was refused Redis goes on in the old database, and Dure refuses to.
  if (args[0]!.toLowerCase() === 'select') client.ask('select 0');
  const parser = new ReplyParser();
  parser.push(encoded(answer.reply!, client.session.protocol));
  return parser.next()!;
}

describe('random commands get the replies of redis-server', { skip }, () => {
  let server: RedisServer;
  let redis: RedisClient;

  before(async () => {
    server = await RedisServer.start();
    redis = new RedisClient(server.port);
  });

  after(async () => {
    redis?.end();
    await server?.end();
  });

  it('COMMAND says the same of every command that both have', async () => {
    const { client, dispatcher } = fakeServer(new FakeNode());
    await redis.ask(['HELLO', '3']);
    client.ask('HELLO 3');
    let compared = 0;
    const differences: string[] = [];
    const same = (name: string, ours: string, theirs: string): void => {
      if (ours !== theirs) differences.push(`${name}\n  redis ${theirs}\n  dure  ${ours}`);
    };
    for (const { fullName } of dispatcher.context.table.all) {
      const args = ['COMMAND', 'INFO', fullName];
      const [theirs = null] = (await redis.ask(args)) as readonly RespValue[];
      const [ours] = oursOf(client, args) as readonly RespValue[];
      const docs = ['COMMAND', 'DOCS', fullName];
      const theirArguments = shapeOf((await redis.ask(docs)) as MapReply);
      // MIGRATE is refused, so it declares no keys.
      if (fullName === 'migrate' || show(theirs) === 'null') continue;
      same(fullName, showInfo(ours!), showInfo(theirs));
      same(`tips of ${fullName}`, tipsOf(ours!), tipsOf(theirs));
      if (wholeAnywhere.has(fullName)) assert.doesNotMatch(show(ours!), /request_policy/);
      same(`arguments of ${fullName}`, shapeOf(oursOf(client, docs) as MapReply), theirArguments);
      compared++;
    }
    assert.deepEqual(differences, []);
    const names = ((await redis.ask(['COMMAND'])) as readonly RespValue[]).flatMap(namesIn);
    const missing = names.filter((name) => dispatcher.context.table.findFull(name) === undefined);
    assert.deepEqual(missing, []);
    await redis.ask(['RESET']);
    assert.ok(compared > 300, `${compared} commands were compared`);
  });

  it('CLUSTER SLOTS and SHARDS have the types that clients parse, in both protocols', async () => {
    const started = await RedisServer.start(['--cluster-enabled', 'yes']);
    const theirs = new RedisClient(started.port);
    try {
      const { client } = fakeServer(new FakeNode(1));
      await theirs.ask(['CLUSTER', 'ADDSLOTSRANGE', '0', '16383']);
      for (const protocol of ['2', '3']) {
        await theirs.ask(['HELLO', protocol]);
        client.ask(`HELLO ${protocol}`);
        for (const args of [
          ['CLUSTER', 'SLOTS'],
          ['CLUSTER', 'SHARDS'],
        ]) {
          assert.equal(shape(oursOf(client, args)), shape(await theirs.ask(args)), `${args} in ${protocol}`);
        }
      }
    } finally {
      theirs.end();
      await started.end();
    }
  });

  it('MONITOR quotes arguments alike', async () => {
    const { client, dispatcher, serverContext } = fakeServer(new FakeNode());
    const ours = new FakeClient(dispatcher, serverContext);
    const theirs = connect(server.port, '127.0.0.1').setEncoding('latin1');
    let received = '';
    theirs.on('data', (chunk) => {
      received += chunk;
    });
    try {
      theirs.write('MONITOR\r\n');
      ours.ask('MONITOR');
      await until(() => received !== '', 'Redis monitors');
      const args = ['echo', String.fromCharCode(...Array.from({ length: 300 }, (_, code) => code))];
      await redis.ask(args);
      client.send(args);
      await until(() => received.endsWith('"\r\n'), 'Redis shows the command');
      const argumentsOf = (line: string) => /\d+\.\d{6} \[0 127\.0\.0\.1:\d+\] (".*")/.exec(line)![1];
      assert.equal(argumentsOf(ours.messages[0]!), argumentsOf(received));
    } finally {
      theirs.destroy();
    }
  });

  it('INFO counts keys and those that expire, whatever section is asked for', () =>
    compareKeyspace(redis, onOneMap()));

  for (const seed of seedsUpTo(5)) {
    it(`over one map, seed ${seed}`, async () => {
      const seen = await compare(redis, onOneMap(), seed, 4000);
      assert.ok(seen.size > 40, 'many different commands were compared');
    });
  }

  it('over three processes, each command at any of them', () =>
    withNodes(async (clients) => {
      await compare(redis, onCluster(clients, redis, 1), 1, 2500);
      await compareKeyspace(redis, onCluster(clients, redis, 2));
    }));
});

/** Creates a parameter for a size in bytes. */
function memorySetting(name: string, get: () => number, set: (bytes: number) => void): Setting {
  return {
    name,
    get: () => String(get()),
    problem: (value) => (memoryBytesOf(value) === undefined ? 'argument must be a memory value' : undefined),
    set: (value, done) => {
      set(memoryBytesOf(value)!);
      done();
    },
  };
}

/** Creates a parameter whose value is one of `choices`. */
function choiceSetting(
  name: string,
  choices: readonly string[],
  get: () => string,
  set: (value: string) => void,
): Setting {
  return {
    name,
    get,
    problem: (value) =>
      choices.includes(value.toLowerCase())
        ? undefined
        : `argument(s) must be one of the following: ${choices.join(', ')}`,
    set: (value, done) => {
      set(value.toLowerCase());
      done();
    },
  };
}
