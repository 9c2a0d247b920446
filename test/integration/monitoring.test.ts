/**
 * The requests of monitoring tools to a real node. node-redis parses the replies of LATENCY, HOTKEYS and SLOWLOG, and
 * INFO, CLIENT LIST and CLUSTER have the fields that Redis Insight shows, in the format that it expects.
 */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { createClient } from 'redis';
import { TestCluster } from '../support/cluster.ts';
import { until } from '../support/wait.ts';

/** Parses INFO into its sections and their fields. */
function sectionsOf(info: string): Map<string, Map<string, string>> {
  const sections = new Map<string, Map<string, string>>();
  let fields = new Map<string, string>();
  for (const line of info.split('\r\n')) {
    const colon = line.indexOf(':');
    if (colon > 0) fields.set(line.slice(0, colon), line.slice(colon + 1));
    if (!line.startsWith('# ')) continue;
    fields = new Map();
    sections.set(line.slice(2).toLowerCase(), fields);
  }
  return sections;
}

/** The numeric fields that Redis Insight displays, by section. */
const shownNumbers: Readonly<Record<string, readonly string[]>> = {
  server: ['uptime_in_seconds', 'uptime_in_days'],
  memory: ['used_memory'],
  clients: ['connected_clients'],
  stats: [
    ...['instantaneous_ops_per_sec', 'instantaneous_input_kbps', 'instantaneous_output_kbps'],
    ...['total_connections_received', 'total_commands_processed', 'keyspace_hits', 'keyspace_misses'],
  ],
  replication: ['master_repl_offset'],
  cpu: ['used_cpu_sys', 'used_cpu_user'],
};

/** What Redis Insight 2.70 sends: on connecting, in its browser, in its analysis and workbench, and for its slow log. */
const insightCommands = `
  info | hello | module list | config get databases | client list | dbsize | command info json.get
  scan 0 MATCH * COUNT 10000 | scan 0 MATCH * COUNT 500 TYPE hash
  ttl str | memory usage str samples 0 | type str | exists str | strlen str | getrange str 0 4999 | set str v XX
  hlen hash | hscan hash 0 MATCH * COUNT 500 | hset hash b 2 | hdel hash b | hget hash a
  llen list | lrange list 0 499 | lindex list 0 | lset list 0 b | lpushx list a | rpushx list a | lpop list 1 | rpop list 1
  scard set | sscan set 0 MATCH * COUNT 500 | sismember set a | sadd set b | srem set b
  zcard zset | zrange zset 0 499 WITHSCORES | zrevrange zset 0 499 WITHSCORES | zscan zset 0 MATCH * COUNT 500
  zscore zset a | zadd zset XX CH 2 a | zrem zset b
  xlen stream | xinfo stream stream | xrevrange stream + - COUNT 500 | xrange stream - + COUNT 500
  xgroup create stream g 0 | xinfo groups stream | xinfo consumers stream g | xpending stream g
  xpending stream g - + 500 nobody | xgroup setid stream g $ | xgroup delconsumer stream g c | xgroup destroy stream g
  expire str 100 | persist str | rename str other | renamenx other str | del other
  command | acl cat dangerous | acl cat blocking
  slowlog get 10 | slowlog reset | config get slowlog* | config set slowlog-max-len 128
`;

describe('monitoring tools', () => {
  let cluster: TestCluster;
  let client: ReturnType<typeof createClient>;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1 });
    client = createClient({ url: `redis://127.0.0.1:${cluster.respPort(0)}` });
    await client.connect();
  });
  after(async () => {
    client?.destroy();
    await cluster?.close();
  });

  test('find the fields that they display', async () => {
    await client.set('cart:7', 'milk');
    let sections = sectionsOf(await client.info());
    await until(async () => {
      await client.get('cart:7');
      sections = sectionsOf(await client.info());
      return Number(sections.get('stats')!.get('instantaneous_input_kbps')) > 0;
    }, 'the input rate is measured');
    for (const [section, names] of Object.entries(shownNumbers)) {
      for (const name of names) {
        assert.match(sections.get(section)!.get(name) ?? '', /^\d+(\.\d+)?$/, `${section}: ${name}`);
      }
    }
    assert.match(sections.get('server')!.get('redis_version')!, /^\d+\.\d+\.\d+$/);
    assert.equal(sections.get('replication')!.get('role'), 'master');
    assert.match(sections.get('keyspace')!.get('db0')!, /^keys=1,/);
    assert.match(sections.get('memory')!.get('maxmemory_policy')!, /^noeviction$/);

    const [self] = await client.clientList();
    assert.match(self!.addr, /^127\.0\.0\.1:\d+$/);
    assert.ok(Number((await client.configGet('databases')).databases) > 1);
    assert.ok(Number(await client.sendCommand(['MEMORY', 'USAGE', 'cart:7', 'SAMPLES', '0'])) > 0);
    assert.match(await client.clusterInfo(), /cluster_state:ok[\s\S]*cluster_slots_assigned:16384/);
    const [shard] = (await client.sendCommand(['CLUSTER', 'SHARDS'])) as unknown as [object];
    assert.deepEqual(Object.keys(shard), ['slots', 'nodes']);
  });

  test('get no error for any command that Redis Insight sends', async () => {
    await client.set('str', 'v');
    await client.hSet('hash', 'a', '1');
    await client.rPush('list', ['a', 'b', 'c']);
    await client.sAdd('set', 'a');
    await client.zAdd('zset', { score: 1, value: 'a' });
    await client.xAdd('stream', '*', { a: '1' });
    for (const words of insightCommands.split(/[|\n]/)) {
      if (words.trim() === '') continue;
      await assert.doesNotReject(client.sendCommand(words.trim().split(' ')), words);
    }
  });

  test('get Sentinel replies, or NOPERM as a user that makes Redis Insight treat the node as a plain Redis', async () => {
    const [master] = (await client.sendCommand(['SENTINEL', 'MASTERS'])) as unknown as [object];
    const fields = new Map(Object.entries(master));
    for (const name of ['name', 'ip', 'port', 'flags', 'num-slaves']) assert.ok(fields.has(name), name);
    await client.sendCommand(['SENTINEL', 'SENTINELS', String(fields.get('name'))]);

    const rules = 'on >secret ~* &* +@all -sentinel -cluster'.split(' ');
    await client.sendCommand(['ACL', 'SETUSER', 'insight', ...rules]);
    const plain = createClient({
      url: `redis://insight:secret@127.0.0.1:${cluster.respPort(0)}`,
    });
    await plain.connect();
    await assert.rejects(plain.sendCommand(['SENTINEL', 'MASTERS']), /NOPERM/);
    await assert.rejects(plain.sendCommand(['CLUSTER', 'INFO']), /NOPERM/);
    assert.equal(await plain.get('cart:7'), 'milk');
    plain.destroy();
  });

  test('get slow commands, latency events and large requests', async () => {
    await client.configSet({ 'slowlog-log-slower-than': '0', 'latency-monitor-threshold': '1' });
    for (let i = 0; i < 200; i++) await client.get('cart:7');
    const slow = (await client.sendCommand(['SLOWLOG', 'GET', '5'])) as unknown as [
      number,
      number,
      number,
      string[],
      string,
      string,
    ][];
    assert.equal(slow.length, 5);
    for (const [id, time, duration, args, source, name] of slow) {
      assert.deepEqual([typeof id, typeof time, typeof duration], ['number', 'number', 'number']);
      assert.ok(args.join(' ').length > 0 && source.startsWith('127.0.0.1:') && name === '');
    }
    const histogram = await client.latencyHistogram('GET');
    assert.ok(histogram.get!.calls >= 200);
    assert.equal(Object.values(histogram.get!.histogram_usec).at(-1), histogram.get!.calls);
    // A pause of the process is a latency event, whether it was frozen or busy.
    const { pid } = cluster.node(0);
    process.kill(pid, 'SIGSTOP');
    setTimeout(() => process.kill(pid, 'SIGCONT'), 300);
    await client.get('cart:7');
    await until(
      async () => (await client.latencyHistory('event-loop' as 'command')).length > 0,
      'the pause is recorded',
    );
    const latest = await client.latencyLatest();
    const frozen = latest.find(([name]) => String(name) === 'event-loop')!;
    assert.ok(Number(frozen[3]) >= 200, `the longest recorded pause is ${frozen[3]} ms`);
    assert.match(await client.latencyDoctor(), /event-loop/);
    assert.ok((await client.latencyReset()) >= 1);

    await client.set('large', 'x'.repeat(200_000));
    const [large] = (await client.sendCommand(['COMMANDLOG', 'GET', '1', 'large-request'])) as unknown as [
      unknown[],
    ];
    assert.ok(Number(large[2]) >= 200_000);
  });

  test('get the keys that use the most CPU time and bandwidth', async () => {
    await client.hotkeysStart({ METRICS: { count: 2, CPU: true, NET: true }, COUNT: 3 });
    for (let i = 0; i < 300; i++) await client.get(i % 3 === 0 ? `other:${i}` : 'cart:7');
    await client.get('large');
    await client.hotkeysStop();
    const hotKeys = (await client.hotkeysGet())!;
    assert.deepEqual([hotKeys.trackingActive, hotKeys.sampleRatio], [0, 1]);
    assert.deepEqual(hotKeys.selectedSlots, [{ start: 0, end: 16_383 }]);
    assert.equal(hotKeys.byNetBytes![0]!.key, 'large');
    assert.equal(hotKeys.byNetBytes!.length, 3);
    assert.ok(hotKeys.byCpuTimeUs!.some(({ key }) => key === 'cart:7'));
    await client.hotkeysReset();
    assert.equal(await client.hotkeysGet(), null);
  });
});
