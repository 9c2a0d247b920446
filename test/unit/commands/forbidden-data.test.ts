/**
 * Sends every command of the table as each restricted user, to real nodes: by itself, in a transaction and from a script. No reply
 * and no pushed message may contain a name or value that the user may not read.
 *
 * The arguments of a command with keys derive from its syntax. A new command without keys fails this test until it is listed.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { logSettings } from '../../../src/commands/monitoring/log-settings.ts';
import type { Command } from '../../../src/commands/table/command.ts';
import { EVENTS_METADATA_KEY } from '../../../src/node/api/events.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import { hasKeys } from '../../../src/users/key-access.ts';
import { FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';
import {
  ANY_MARKER,
  GUESSED,
  GUESSED_DATA,
  OTHER_DATABASE,
  PASSWORD,
  RESTRICTED_USERS,
  SERVER_SETUP,
  TRAFFIC,
  UNRESTRICTED,
  USER_SETUP,
  type Words,
} from '../../support/forbidden-data.ts';
import { invocationsOf } from '../../support/invocations.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';
import { OPERATIONS } from '../../support/scripts.ts';
import { TopologyCluster } from '../../support/topology-cluster.ts';

/**
 * The commands that can show data which they do not name. Each line is one connection, whose commands are separated by semicolons.
 * It must show the unrestricted user a marker.
 */
const revealing: Readonly<Record<string, Words>> = {
  scan: ['SCAN 0 COUNT 1000'],
  keys: ['KEYS *'],
  randomkey: [Array(30).fill('RANDOMKEY').join(';')],
  'cluster|getkeysinslot': [`CLUSTER GETKEYSINSLOT ${slotOf('db0name:1')} 10`],
  sort: ['DEL own:l;RPUSH own:l string;SORT own:l BY nosort GET {guess}*'],
  sort_ro: ['DEL own:l;RPUSH own:l hash;SORT_RO own:l BY nosort GET {guess}*->a'],
  eval: [
    "EVAL return(redis.call('KEYS','*')) 0",
    "EVAL redis.call('SELECT',5)return(redis.call('GET','{guess}string')) 0",
  ],
  fcall: ['FCALL peek 0'],
  exec: ['MULTI;SELECT 5;GET {guess}string;EXEC', 'MULTI;KEYS *;EXEC'],
  'dure.with': ['DURE.WITH PA/EL DO GET {guess}string'],
  // The unrestricted user has sent the same id before.
  'dure.once': ['DURE.ONCE id 1700000000000000 RETRY GETEX {guess}string'],
  'dure.transact': ['DURE.TRANSACT {guess}string GET '],
  info: ['INFO everything'],
  'slowlog|get': ['SLOWLOG GET -1'],
  'commandlog|get': ['slow', 'large-request', 'large-reply'].map((log) => `COMMANDLOG GET -1 ${log}`),
  'hotkeys|get': ['HOTKEYS GET'],
  'acl|log': ['ACL LOG 128'],
  monitor: ['MONITOR'],
  subscribe: ['SUBSCRIBE __keyevent@0__:set __keyevent@5__:set'],
  psubscribe: ['PSUBSCRIBE *', 'PSUBSCRIBE __key*'],
  'pubsub|channels': ['PUBSUB CHANNELS'],
  'pubsub|shardchannels': ['PUBSUB SHARDCHANNELS'],
  'client|tracking': ['HELLO 3;CLIENT TRACKING ON BCAST'],
  'dure.policy|list': ['DURE.POLICY LIST'],
  'dure.policy|visible': ['DURE.POLICY VISIBLE'],
  'dure.changes|read': ['DURE.CHANGES READ OLDEST'],
  'dure.changes|info': ['DURE.CHANGES INFO'],
  'dure.backup|feed': ['DURE.BACKUP FEED'],
  xread: ['XREAD STREAMS __changes__ 0'],
  xrange: ['XRANGE __changes__ - +'],
  sync: ['REPLCONF capa eof;REPLCONF rdb-only 1;SYNC'],
};

/** These transfer all data in a binary dialogue. A test below checks who may begin one. */
const copying: Words = ['psync', 'dure.snapshot'];

/** The other commands without keys, by container. Their replies hold nothing of other users' data. */
const silent: Readonly<Record<string, string>> = {
  '': `pfselftest wait waitaof migrate multi discard unwatch unsubscribe punsubscribe publish
    ssubscribe sunsubscribe spublish hello auth ping echo reset select quit command dbsize flushdb
    swapdb flushall lastsave time role replconf dure.waitreplicas debug lolwut save bgsave
    bgrewriteaof replicaof slaveof failover shutdown readonly readwrite asking dure.consistency
    dure.unblock dure.topology`,
  object: 'help',
  'dure.load': 'isempty limits',
  xinfo: 'help',
  xgroup: 'help',
  'json.debug': 'help',
  pubsub: 'numsub numpat shardnumsub help',
  script: 'debug exists show flush help kill load',
  function: 'delete dump flush help kill list load restore stats',
  client: `id getname setname setinfo capa info list reply no-evict no-touch caching trackinginfo getredir
    unblock kill pause unpause help`,
  command: 'count docs info list getkeys getkeysandflags help',
  config: 'get set resetstat rewrite help',
  memory: 'doctor malloc-stats purge stats help',
  acl: 'cat whoami genpass list users getuser setuser deluser save dryrun load help',
  module: 'list load loadex unload help',
  latency: 'latest history graph histogram reset doctor help',
  slowlog: 'len reset help',
  commandlog: 'len reset help',
  hotkeys: 'start stop reset help',
  cluster: `slots shards nodes info myid myshardid keyslot countkeysinslot replicas slaves
    count-failure-reports links addslots addslotsrange bumpepoch delslots delslotsrange failover
    flushslots forget meet replicate reset saveconfig set-config-epoch setslot help`,
  sentinel: 'get-master-addr-by-name masters master sentinels replicas slaves ckquorum myid help',
  'dure.backup': 'record archived last help',
  'dure.policy': 'get set unset help',
  'dure.changes': 'enable disable help',
};

/** These would end the walk: they remove users, connections, data or logs. Their replies are a status or a number. */
const disruptive =
  /^(flush|acl\|(set|del)user|client\|(kill|pause)|dure\.(changes\|(en|dis)able|policy\|(un)?set)|config\|set|function\|(flush|delete|restore)|(slowlog|commandlog|hotkeys)\|(reset|stop))/;

const typeOfFamily: Readonly<Record<string, string>> = {
  json: 'json',
  hash: 'hash',
  list: 'list',
  set: '}set',
  'sorted-set': 'zset',
  stream: 'stream',
};

class World {
  readonly #cluster = new TopologyCluster({ updates: OPERATIONS });
  readonly #server = fakeServer(this.#cluster.node('n1'));
  readonly commands: readonly Command[] = this.#server.dispatcher.context.table.all.filter(
    ({ handler }) => handler !== undefined,
  );

  constructor() {
    this.#cluster.allowGaps();
    this.#server.serverContext.settings = logSettings(this.#server.dispatcher.statistics);
    this.#cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('KEA')]]), assert.ifError);
    this.#cluster.pump();
    const library = `#!lua name=peek\nredis.register_function('peek', function() return redis.call('GET', '{guess}string') end)`;
    this.administer([...USER_SETUP, ...SERVER_SETUP, ['FUNCTION', 'LOAD', library]]);
    this.administer([
      ['HOTKEYS', 'START', 'METRICS', '1', 'NET', 'COUNT', '64'],
      ...GUESSED_DATA,
      ...TRAFFIC,
    ]);
    this.administer([['ACL', 'SETUSER', 'denied', 'on', `>${PASSWORD}`, '+@all']]);
    for (const line of [
      'SUBSCRIBE channelname __keyspace@0__:db0name:1 __keyspace@5__:db5name:1',
      'SSUBSCRIBE channelname',
    ])
      this.#ask(this.#connect(UNRESTRICTED), line.split(' '));
  }

  administer(commands: readonly Words[]): void {
    for (const words of commands) {
      const answer = this.#server.client.send(words);
      advanceUntil(this.#cluster, () => !answer.pending);
      assert.doesNotMatch(showReply(answer.reply), /^-/, words.join(' '));
    }
  }

  /** Fills the logs with the commands and denials of other users. */
  work(): void {
    this.administer(TRAFFIC);
    this.talk('denied', wordsOf('GET db0name:1;PUBLISH channelname x;SELECT 5;GET db5name:1'));
  }

  #connect(user: string): FakeClient {
    const { dispatcher, serverContext } = this.#server;
    const client = new FakeClient(dispatcher, serverContext);
    // SYNC needs a connection that can be dropped.
    Object.assign(client.session.link, { disconnect: (): void => {} });
    assert.equal(client.ask(`AUTH ${user} ${PASSWORD}`), '+OK|');
    return client;
  }

  #ask(client: FakeClient, words: Words): string {
    const answer = client.send(words);
    this.#cluster.pump();
    for (let round = 0; answer.pending && !client.session.blocked && round < 200; round++) this.#pass();
    return answer.pending ? 'pending' : showReply(answer.reply, client.session.protocol);
  }

  #pass(): void {
    this.#cluster.advance(10);
    this.#server.serverContext.tick();
  }

  /** Returns all that a new connection of the user receives. @param listens it stays open while other users work */
  talk(user: string, commands: readonly Words[], listens = false): string {
    // SYNC refuses a key with siblings.
    if (commands.at(-1)![0] === 'SYNC')
      this.administer(wordsOf(`SELECT ${OTHER_DATABASE};DEL db5name-siblings:1;SELECT 0`));
    const client = this.#connect(user);
    const replies = commands.map((words) => this.#ask(client, words));
    if (listens) {
      this.administer(TRAFFIC);
      for (let round = 0; round < 10; round++) this.#pass();
    }
    client.session.end();
    this.#server.serverContext.open.pop();
    return [...replies, ...client.messages].join(' ');
  }

  /** Fails if a restricted user receives forbidden data, in either database. Returns what the unrestricted user receives. */
  walk(commands: readonly Words[], listens = false): string {
    const inBoth = (user: string): string =>
      this.talk(user, commands, listens) +
      this.talk(user, [['SELECT', OTHER_DATABASE], ...commands], listens);
    const all = inBoth(UNRESTRICTED);
    for (const [user, { forbidden }] of Object.entries(RESTRICTED_USERS))
      assert.doesNotMatch(
        inBoth(user),
        forbidden,
        `${commands.map((words) => words.join(' ')).join('; ')} by ${user}`,
      );
    return all;
  }
}

function wordsOf(line: string): readonly Words[] {
  return line.split(';').map((command) => command.split(' '));
}

/** Returns the shortest and the longest form of a command. */
function formsOf(command: Command): readonly Words[] {
  const all = invocationsOf(command, new Prng(1));
  return [...new Set([all[0]!, all.at(-1)!])].map((words) => [...command.fullName.split('|'), ...words]);
}

const world = new World();

test('every command without keys is listed', () => {
  const listed = Object.entries(silent).flatMap(([container, names]) =>
    names.split(/\s+/).map((name) => (container === '' ? name : `${container}|${name}`)),
  );
  const keyless = world.commands.filter((command) => !hasKeys(command)).map(({ fullName }) => fullName);
  const others = keyless.filter((name) => !(name in revealing) && !copying.includes(name));
  assert.deepEqual(others.toSorted(), listed.toSorted());
});

for (const [name, lines] of Object.entries(revealing)) {
  test(`${name} shows each user only what it may read`, () => {
    const listens = /monitor|subscribe|tracking|sync/.test(name);
    for (const line of lines) {
      world.work();
      assert.match(world.walk(wordsOf(line), listens), ANY_MARKER, `${line} can show data`);
    }
  });
}

test('the other commands without keys show no data to anyone', () => {
  for (const command of world.commands) {
    const { fullName } = command;
    if (hasKeys(command) || fullName in revealing || disruptive.test(fullName)) continue;
    for (const words of formsOf(command))
      assert.doesNotMatch(world.walk([words]), ANY_MARKER, words.join(' '));
  }
});

test('a command on a forbidden key shows nothing, by itself, in a transaction or in a script', () => {
  const showing = new Set<string>();
  for (const command of world.commands.filter(hasKeys)) {
    for (const form of formsOf(command)) {
      const key = GUESSED.find((each) => each.endsWith(typeOfFamily[command.spec.family] ?? 'string'))!;
      const words = form.map((word) => (word === '{k}1' ? key : word === '{k}2' ? '{guess}copy' : word));
      const ways = [
        [words],
        [['MULTI'], words, ['EXEC']],
        [['EVAL', 'return redis.call(unpack(ARGV))', '0', ...words]],
      ];
      const restore = (): void => {
        if (command.flags.has('write'))
          world.administer(
            GUESSED_DATA.filter((each) => each[0] === 'SELECT' || each.includes(key)).map((each) =>
              each[0] === 'DEL' ? ['DEL', key] : each,
            ),
          );
      };
      for (const [user, { forbidden }] of Object.entries(RESTRICTED_USERS)) {
        // The others may read the key in database 0, and cannot reach it in another.
        if (!forbidden.test('db0value')) continue;
        const text = world.talk(user, ways.flat());
        assert.doesNotMatch(text, forbidden, `${words.join(' ')} by ${user}`);
      }
      restore();
      if (ANY_MARKER.test(world.talk(UNRESTRICTED, [words]))) showing.add(command.fullName);
      restore();
    }
  }
  assert.ok(showing.size >= 40, `${[...showing]}`);
});

test('a connection that is in a database when SELECT is taken away loses that database', () => {
  const revoke = 'ACL SETUSER moved -select';
  for (const line of ['GET {guess}string', 'KEYS *', "EVAL return(redis.call('GET','{guess}string')) 0"]) {
    world.administer([['ACL', 'SETUSER', 'moved', 'on', `>${PASSWORD}`, '~*', '+@all']]);
    assert.match(world.talk('moved', wordsOf(`SELECT 5;${line}`)), /db5/);
    assert.match(
      world.talk('moved', wordsOf(`SELECT 5;${revoke};${line}`)),
      /^\+OK\| \+OK\| -NOPERM .* 'select\|5' command\|$/,
    );
  }
});

test('a command that names its databases reaches them, unless a rule takes SELECT away', () => {
  const lines = [
    'MOVE own:missing 5',
    'COPY own:missing own:copy DB 5',
    'DURE.LOAD EXISTS 5 own:missing',
    'DURE.LOAD SIBLINGS 5 own:missing',
    'DURE.LOAD ISEMPTY 5',
    'DURE.LOAD STEPS 0 own:a \0\0 own:b \0\x05',
    'DURE.LOAD OVERFILL 0 0 own:a \0\x05 own:b \0\0',
    'DURE.SNAPSHOT n1 request',
    'DURE.BACKUP FEED',
    'REPLCONF capa eof;REPLCONF rdb-only 1;SYNC',
    'REPLCONF listening-port 1 capa eof capa psync2;PSYNC ? -1',
  ];
  const granted =
    '~* +move +copy +dure.load +dure.snapshot +dure.backup +dure.changes|read +replconf +sync +psync';
  for (const rule of ['', '+select', '-select', '+select|3', '-@connection']) {
    world.administer([`ACL SETUSER copier reset on >${PASSWORD} ${granted} ${rule}`.trim().split(' ')]);
    const isRevoked = rule !== '' && rule !== '+select';
    for (const line of lines)
      assert.equal(
        world.talk('copier', wordsOf(line)).includes('-NOPERM'),
        isRevoked,
        `${line} with ${rule}`,
      );
    // An archive must be complete.
    assert.equal(
      /db5value/.test(world.talk('copier', wordsOf('DURE.CHANGES READ OLDEST'))),
      !isRevoked,
      rule,
    );
  }
});

test('a user still sees the data of its own keys, databases and channels', () => {
  world.administer([`ACL SETUSER mixed reset on >${PASSWORD} ~* &__key* +@all -select +select|5`.split(' ')]);
  world.work();
  for (const line of [
    'SLOWLOG GET -1',
    'MONITOR',
    'PSUBSCRIBE __key*',
    'DURE.CHANGES READ OLDEST',
    'HOTKEYS GET',
    'ACL LOG 128',
  ]) {
    const text = world.talk('mixed', wordsOf(line), true);
    assert.ok(text.includes('db0name') && text.includes('db5name'), line);
  }
});
