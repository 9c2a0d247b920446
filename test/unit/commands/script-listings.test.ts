/** KEYS, SCAN and DBSIZE in scripts, on five nodes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { WIDE_SLOT } from '../../../src/ring/slots.ts';
import { awaitReply, clusterWithClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';

const clearByKeys =
  "local all = redis.call('KEYS', ARGV[1]) for i = 1, #all do redis.call('DEL', all[i]) end return #all";
const clearByScan = `local at, n = '0', 0
repeat
  local page = redis.call('SCAN', at, 'MATCH', ARGV[1])
  at = page[1]
  if #page[2] > 0 then n = n + redis.call('DEL', unpack(page[2])) end
until at == '0'
return n`;

function setUp(database = 0, count = 20) {
  const { cluster, client } = clusterWithClient('n2', { nodes: 5 });
  client.askAndWait(`SELECT ${database}`, 'SET other 1');
  const pairs = Array.from({ length: count }, (_, at) => [`page:${at}`, 'x']);
  assert.equal(client.askAndWait(['MSET', ...pairs.flat()]), '+OK|');
  const run = (script: string, ...rest: string[]) => client.askAndWait(['EVAL', script, ...rest]);
  return { cluster, client, run };
}

describe('a script that lists keys', () => {
  for (const database of [0, 1]) {
    for (const [name, script] of Object.entries({ KEYS: clearByKeys, SCAN: clearByScan })) {
      it(`clears a namespace of several pages by ${name} in database ${database}`, () => {
        const { cluster, client, run } = setUp(database, 2500);
        assert.equal(run(script, '0', 'page:*'), ':2500|');
        assert.equal(client.askAndWait('KEYS *'), '*1|$5|other|');
        cluster.finish();
      });
    }
  }

  it('sees its own writes', () => {
    const { run } = setUp(0, 2);
    const script = `redis.call('DEL', 'page:0') redis.call('HSET', 'page:new', 'f', 'v') redis.call('SET', 'page:1', 'y')
      local keys = redis.call('KEYS', 'page:*') table.sort(keys)
      return {keys, redis.call('SCAN', '0', 'TYPE', 'hash')[2], redis.call('DBSIZE')}`;
    assert.equal(run(script, '0'), '*3|*2|$6|page:1|$8|page:new|*1|$8|page:new|:3|');
  });

  it('sees the earlier writes of its transaction', () => {
    const { client } = setUp(0, 1);
    const count = ['EVAL', "return #redis.call('KEYS', '*')", '0'];
    assert.equal(
      client.askAndWait('MULTI', 'SADD set a', count, 'SREM set a', count, 'EXEC'),
      '*4|:1|:3|:1|:2|',
    );
  });

  it('sees the earlier writes of its pipeline', () => {
    const { cluster, client } = setUp(1, 1);
    const count = ['EVAL', "return redis.call('DBSIZE')", '1', 'other'];
    const answers = client.sendAll(['INCR other', 'INCR a', count]);
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
    assert.equal(answers.map(shown).join(''), ':2|:1|:3|');
  });

  it('counts without writes, and reports wrong arguments as the command does', () => {
    const { run } = setUp();
    assert.equal(run("return redis.call('DBSIZE')", '0'), ':21|');
    assert.equal(run("return redis.pcall('SCAN', 'x')", '0'), '-ERR invalid cursor|');
  });

  it("sees only its user's keys", () => {
    const { client, run } = setUp(0, 1);
    client.askAndWait('ACL SETUSER bob on nopass +@all ~page:*');
    client.askAndWait('AUTH bob x');
    assert.equal(run("return redis.call('KEYS', '*')", '0'), '*1|$6|page:0|');
  });

  it('runs once if the wide leader dies while it lists', () => {
    const { cluster } = setUp();
    const [wide, ...others] = cluster.table.preferenceList(WIDE_SLOT) as [string, ...string[]];
    const origin = others[0]!;
    const client = cluster.client(origin);
    client.askAndWait('MGET a b');
    client.askAndWait('RENAME a b');
    for (const id of cluster.ids) if (id !== origin && id !== wide) cluster.hold(id, wide);
    const answer = client.send(['EVAL', `redis.call('INCR', 'a') ${clearByKeys}`, '2', 'a', 'b', 'page:*']);
    cluster.advance(20);
    assert.equal(answer.pending, true);
    cluster.kill(wide);
    assert.deepEqual([awaitReply(cluster, answer), client.askAndWait('GET a')], [':20|', '$1|1|']);
  });

  it('writes nothing if a partition cannot be listed', () => {
    const { cluster, client, run } = setUp();
    const key = cluster.keyOf('n1');
    for (const id of ['n4', 'n5']) cluster.kill(id);
    const script = "redis.call('SET', KEYS[1], 1) return redis.pcall('KEYS', '*')";
    assert.match(run(script, '1', key), /^-TRYAGAIN .*nothing was written/);
    assert.equal(client.askAndWait(`GET ${key}`), '$-1|');
  });

  it('fails after 5 s if a replica does not reply', () => {
    const { cluster, client } = setUp();
    for (const id of cluster.ids.slice(1)) cluster.machine(id).storage.range = () => {};
    const answer = client.send(['EVAL', clearByKeys, '0', 'page:*']);
    assert.equal(
      advanceUntil(cluster, () => !answer.pending, 6000),
      5000,
    );
    assert.match(shown(answer), /^-TRYAGAIN the transaction or script could not list the keys/);
  });

  it('fails after too many listings', () => {
    const { client, run } = setUp();
    const script = "redis.call('SET', 'a', 1) for i = 1, 200 do redis.call('KEYS', i) end";
    assert.match(
      run(script, '0'),
      /^-ERR a transaction or script may make at most 100 different listings; nothing was written/,
    );
    assert.equal(client.askAndWait('GET a'), '$-1|');
  });
});
