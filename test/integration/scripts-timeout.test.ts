/** A script may run for longer than the request timeout, if the limit for scripts allows it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { TestCluster } from '../support/cluster.ts';
import { PipeliningClient } from '../support/pipelining-client.ts';
import { show } from '../support/redis-client.ts';

describe('a script that runs for longer than the request timeout', () => {
  it('is answered, and its writes count once, also within MULTI', async () => {
    const flags = ['--limits-script-time-ms', '30s', '--limits-silence-max-ms', '20s'];
    const cluster = await TestCluster.start({ flags });
    const clients = [0, 1, 2].map((index) => new PipeliningClient(cluster.respPort(index)));
    try {
      const script = `redis.call('INCR', KEYS[1]) redis.call('RPUSH', KEYS[1] .. 'list', 'x')
        local start = os.clock() while os.clock() - start < tonumber(ARGV[1]) do end
        return redis.call('INCR', KEYS[1])`;
      const replies = await Promise.all([
        clients[0]!.ask(['EVAL', script, '1', '{n}', '3.5']),
        clients[1]!.ask(['EVAL', script, '1', '{n}', '0.2']),
        ...[['MULTI'], ['INCR', '{n}'], ['EVAL', script, '1', '{n}', '0.2'], ['EXEC']].map((args) =>
          clients[2]!.ask(args),
        ),
      ]);
      assert.doesNotMatch(show(replies), /-[A-Z]/);
      assert.equal(show(await clients[0]!.ask(['GET', '{n}'])), '"7"');
      assert.equal(show(await clients[0]!.ask(['LLEN', '{n}list'])), '3');
    } finally {
      for (const client of clients) client.end();
      await cluster.close();
    }
  });
});
