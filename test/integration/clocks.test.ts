/** Real nodes that ran with a wrong date and are restarted with the right one. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { until } from '../support/wait.ts';

const dayAhead = 'const now = Date.now; Date.now = () => now() + 86_400_000;';

/** Sends one command on a connection of its own. Returns the reply, or the text of the error. */
async function send(port: number, command: string, ...args: string[]) {
  const redis = new Redis({ port, host: '127.0.0.1' });
  try {
    return await redis.call(command, ...args).catch((error: Error) => error.message);
  } finally {
    redis.disconnect();
  }
}

test('writes resume and win after all nodes ran a day ahead, and keys expire by the right date', async () => {
  const { NODE_OPTIONS = '' } = process.env;
  process.env.NODE_OPTIONS = `${NODE_OPTIONS} --import=data:text/javascript,${encodeURIComponent(dayAhead)}`;
  const cluster = await TestCluster.start({ hasLongTimeouts: true }).finally(() => {
    process.env.NODE_OPTIONS = NODE_OPTIONS;
  });
  try {
    const ports = [0, 1, 2].map((index) => cluster.respPort(index));
    const [seconds] = (await send(ports[0]!, 'TIME')) as string[];
    assert.ok(Number(seconds) > Date.now() / 1000 + 80_000, 'the nodes have the wrong date');
    await until(
      async () => (await send(ports[0]!, 'SET', 'k', 'ahead')) === 'OK',
      'a write succeeds under the wrong date',
    );
    await cluster.stop();
    await cluster.restartAll();

    for (const port of ports) {
      await until(
        async () => (await send(port, 'SET', 'k', `at ${port}`)) === 'OK',
        `writes resume at ${port}`,
      );
      assert.equal(await send(ports[0]!, 'GET', 'k'), `at ${port}`);
    }
    assert.equal(await send(ports[1]!, 'HSET', 'h', 'f', 'v'), 1);
    assert.equal(await send(ports[1]!, 'EXPIRE', 'h', '600'), 1);
    const ttl = Number(await send(ports[2]!, 'TTL', 'h'));
    assert.ok(ttl > 0 && ttl <= 601, `a TTL of ${ttl} s`);
    const { httpPort } = cluster.node(0);
    await until(
      async () => (await fetch(`http://127.0.0.1:${httpPort}/health/ready`)).ok,
      'the node is ready',
    );
  } finally {
    await cluster.close();
  }
});
