/**
 * Sends thousands of random commands, many of them invalid, to `redis-server` and to a fake node or three processes. The
 * replies must be equal, including error texts. The allowed differences are listed here with their reasons, and in
 * docs/reference/commands.md.
 */

import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { byteString } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { fixedSetting, integerSetting, memoryBytesOf } from '../../src/commands/server/config-parameters.ts';
import type { Setting } from '../../src/commands/server/server-context.ts';
import { ErrorReply, MapReply, type RespValue, SetReply, VerbatimReply } from '../../src/resp/value.ts';
import { FakeNode } from '../support/fake-node.ts';
import { FakeClient, fakeServer, parsedReply } from '../support/fake-server.ts';
import { RandomCommands } from '../support/random-commands.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';
import { seedsUpTo } from './seeds.ts';
import { withNodes } from './shared-cluster.ts';

const skip = skipWithout('redis-server');

const versioned = ['hello', 'client', 'command', 'memory', 'config'];

/** Replaces the parts of a reply that may differ by a placeholder. */
function comparable(args: readonly string[], reply: RespValue): string {
  const name = args[0]!.toLowerCase();
  const isError = reply instanceof ErrorReply;
  if (/^p?(ttl|expiretime)$/.test(name) && typeof reply === 'number' && reply > 0) {
    return `about ${reply / (name.startsWith('p') ? 1000 : 1)} s`;
  }
  // The order of keys is undefined.
  if (name === 'keys' && Array.isArray(reply)) return show(reply.map((key) => show(key)).sort());
  if (name === 'scan' && Array.isArray(reply)) {
    // Cursors are implementation-specific. Only complete scans are compared; of the others, only errors are.
    if ((args[1] !== '0' && args[1] !== '') || !args.includes('1000')) return 'a page';
    return show((reply[1] as readonly RespValue[]).map((key) => show(key)).sort());
  }
  // In Redis, a string that APPEND has grown stays `raw`, even `10`. Dure derives the encoding from the value.
  if (name === 'object' && reply instanceof Uint8Array) return 'an encoding';
  // Small integers are shared objects in Redis.
  if (name === 'object' && typeof reply === 'number') return 'a number';
  // Of the commands that describe the server itself, only errors are compared.
  if (versioned.includes(name) && !isError && reply !== null && !isGetKeys(args)) return 'something';
  return show(reply);
}

/**
 * Returns true if the replies are equal. The servers are not asked at the same instant, so times may differ by less than
 * the distance between two generated TTLs.
 */
function isSame(theirs: string, ours: string): boolean {
  const [one, other] = [theirs, ours].map((reply) => Number(/^about (\S+) s$/.exec(reply)?.[1]));
  return theirs === ours || Math.abs(one! - other!) < 20;
}

function isGetKeys(args: readonly string[]): boolean {
  return args[0]!.toLowerCase() === 'command' && args[1]!.toLowerCase() === 'getkeys';
}

/** The intended differences. */
const allowed: readonly {
  reason: string;
  test: (args: readonly string[], theirs: string, ours: string) => boolean;
}[] = [
  {
    reason: 'cluster commands are always enabled',
    test: (args, theirs) =>
      args[0]!.toLowerCase() === 'cluster' && theirs.includes('cluster support disabled'),
  },
  {
    reason: 'Redis treats a negative cursor as a large one',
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
    reason: 'Dure lacks the subcommand',
    test: (_, theirs, ours) =>
      ours.startsWith('-ERR unknown subcommand') && !theirs.startsWith('-ERR unknown'),
  },
];

/** Any node executes these for the whole cluster, so they lack the tips that make a client send them to every node. */
const clusterWide = new Set([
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
  const isClusterWide = clusterWide.has(byteString(name as Uint8Array));
  return all.filter((tip) => !isClusterWide || !/re(quest|sponse)_policy/.test(tip)).join(' ');
}

/** Formats a reply to COMMAND INFO without tips, notes and subcommands. */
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

/** Formats the types in a reply without their values, except for the keys of maps. */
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

/** Sends `count` commands to both, and fails with the differences. Returns the names of the commands. */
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
    // Otherwise Redis would close this connection, which is idle while the cluster starts.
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

/** Writes the same keys to both, a third of them with a TTL, and compares the counts in every form of INFO. */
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
    // Redis only samples the mean TTL. Exporters read the fields by position.
    const { avg_ttl: _, ...counted } = theirs!;
    const { avg_ttl: ttl, subexpiry, ...counts } = ours!;
    assert.deepEqual(counts, counted, `INFO ${sections}`);
    assert.deepEqual(counts, { keys: 150, expires: 50 });
    assert.deepEqual(Object.keys(ours!).slice(0, 3), Object.keys(theirs!).slice(0, 3));
    assert.ok(ttl! > 9_000_000 && ttl! <= 10_000_000 && subexpiry === 0, `${ttl} ms, ${subexpiry}`);
  }
}

/** Returns a client of a fake node that has this machine's clock. */
function onFakeNode(): Ask {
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

/** These describe or configure one node or connection, so they are not sent to random nodes. */
const nodeLocal = ['hello', 'client', 'config', 'auth', 'select', 'memory'];

/** Sends each command to a random node. */
function onCluster(clients: readonly RedisClient[], redis: RedisClient, seed: number): Ask {
  const random = new Prng(seed);
  return async (args) => {
    if (args[0] === 'RESET') for (const client of clients) await client.ask(args);
    const name = args[0]!.toLowerCase();
    // The disk engine does not track a row's last access, and its limit on a key and value is lower.
    const isOther = nodeLocal.includes(name) || (name === 'object' && args[1]?.toLowerCase() === 'idletime');
    return isOther ? redis.last : random.pick(clients).ask(args);
  };
}

/** Runs a command, and returns its parsed reply. */
function oursOf(client: FakeClient, args: readonly string[]): RespValue {
  const reply = parsedReply(client, args);
  // After a refused SELECT, Redis stays in the old database, while Dure refuses further commands.
  if (args[0]!.toLowerCase() === 'select') client.ask('select 0');
  return reply;
}

/** The commands with options that Redis 7.2 lacks. `newer-keywords.ts` compares their keywords with later servers. */
const extendedSince72: ReadonlySet<string> = new Set([
  'set',
  'bitop',
  'hscan',
  'zscan',
  'xadd',
  'xtrim',
  'xreadgroup',
  'geosearch',
  'geosearchstore',
  'client|list',
  'client|kill',
]);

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

  it('COMMAND describes every common command as Redis does', async () => {
    const { client, dispatcher } = fakeServer(new FakeNode());
    await redis.ask(['HELLO', '3']);
    client.ask('HELLO 3');
    let compared = 0;
    const differences: string[] = [];
    const compareField = (name: string, ours: string, theirs: string): void => {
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
      compareField(fullName, showInfo(ours!), showInfo(theirs));
      compareField(`tips of ${fullName}`, tipsOf(ours!), tipsOf(theirs));
      if (clusterWide.has(fullName)) assert.doesNotMatch(show(ours!), /request_policy/);
      if (!extendedSince72.has(fullName))
        compareField(`arguments of ${fullName}`, shapeOf(oursOf(client, docs) as MapReply), theirArguments);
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

  it('MONITOR quotes arguments as Redis does', async () => {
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
    compareKeyspace(redis, onFakeNode()));

  for (const seed of seedsUpTo(5)) {
    it(`on a fake node, seed ${seed}`, async () => {
      const seen = await compare(redis, onFakeNode(), seed, 4000);
      assert.ok(seen.size > 40, 'many different commands were compared');
    });
  }

  it('on three processes, each command at a random node', () =>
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
