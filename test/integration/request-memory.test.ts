/** A node with the smallest documented heap is sent requests that cost far more memory than their bytes. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { TestCluster } from '../support/cluster.ts';
import { command, RawClient } from '../support/resp-server.ts';

const budgetMiB = 512;
// The `dure` executable sets the second flag, but `TestCluster` bypasses it.
process.env.NODE_OPTIONS = `--max-old-space-size=${budgetMiB / 2} --max-semi-space-size=8 ${process.env.NODE_OPTIONS ?? ''}`;

function long(name: string, key: string, count: number): string {
  const members = Array.from({ length: count }, (_, at) => `$${String(at).length}\r\n${at}\r\n`);
  return `*${count + 2}\r\n$${name.length}\r\n${name}\r\n$${key.length}\r\n${key}\r\n${members.join('')}`;
}

it('long commands and transactions run or are refused, and the node lives', async (test) => {
  const flags = ['--limits-memory-budget-bytes', `${budgetMiB}MiB`];
  const cluster = await TestCluster.start({ nodes: 1, flags, hasLongTimeouts: true });
  test.after(() => cluster.close());
  /** Returns the replies to requests on a new connection. */
  const ask = async (requests: string): Promise<string> => {
    const client = await RawClient.connect(cluster.respPort(0));
    client.socket.end(requests, 'latin1');
    await client.expectClosed();
    return client.received;
  };

  const million = long('SADD', 'set', 1_000_000) + command('EXISTS', 'set');
  for (const replies of await Promise.all([ask(million), ask(million)]))
    assert.match(replies, /^-ERR a command may have at most 419430 arguments[^\r]*\r\n:0\r\n$/);

  const multi =
    command('MULTI') + command('INCR', 'a').repeat(500_000) + command('EXEC') + command('GET', 'a');
  assert.match((await ask(multi)).slice(-200), /-EXECABORT [^\r]*\r\n\$-1\r\n$/);

  const keys = ['a', 'b', 'c'];
  const added = await Promise.all(keys.map((key) => ask(long('SADD', key, 300_000))));
  assert.deepEqual(
    added,
    keys.map(() => ':300000\r\n'),
  );

  const body = '['.repeat(4_000_000) + ']'.repeat(4_000_000);
  const put = { method: 'PUT', headers: { 'content-type': 'application/json' }, body };
  assert.equal((await fetch(`http://127.0.0.1:${cluster.node(0).httpPort}/v1/keys/deep`, put)).status, 400);
  assert.equal(await ask(command('SCARD', 'c')), ':300000\r\n');
});
