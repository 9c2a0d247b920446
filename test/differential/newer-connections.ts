/** Compares the filters of CLIENT LIST and CLIENT KILL, CLIENT CAPA and SCRIPT SHOW with Valkey 9. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { compareWithServer, someOptions } from './newer-servers.ts';
import { sharedCluster } from './shared-cluster.ts';

const negatable = [
  ...['TYPE normal', 'TYPE primary', 'TYPE nope', 'USER default', 'USER nobody', 'NAME one', 'NAME two'],
  ...[
    'FLAGS N',
    'FLAGS e',
    'FLAGS eT',
    'FLAGS ?',
    'LIB-NAME lib',
    'LIB-VER 1',
    'DB 0',
    'DB 2',
    'DB 16',
    'DB x',
  ],
  ...['CAPA r', 'CAPA z', 'IP 127.0.0.1', 'IP 127.0.0', 'ADDR a:1', 'LADDR a:1', 'ID 99998 99999', 'ID 0'],
];
const filters = [
  ...negatable.flatMap((filter) => [filter, `NOT-${filter}`]),
  ...[
    'MAXAGE 900',
    'MAXAGE 0',
    'MAXAGE x',
    'IDLE 900',
    'IDLE -1',
    'SKIPME yes',
    'SKIPME no',
    'SKIPME x',
    'NOPE 1',
  ],
];
const setups = [
  ['CLIENT SETNAME one', 'CLIENT NO-EVICT on', 'CLIENT CAPA redirect other'],
  ['CLIENT SETNAME two', 'SELECT 2', 'CLIENT SETINFO LIB-NAME lib', 'CLIENT SETINFO LIB-VER 1'],
];

/** Returns the error, or the names of the connections, for each list of filters. Then kills a connection. */
async function transcriptOf(port: number, lists: readonly (readonly string[])[]): Promise<string[]> {
  const clients = setups.map(() => new RedisClient(port));
  const transcript: string[] = [];
  try {
    for (const [at, lines] of setups.entries())
      for (const line of lines) transcript.push(show(await clients[at]!.ask(line.split(' '))));
    for (const words of lists) {
      const reply = show(await clients[0]!.ask(['CLIENT', 'LIST', ...words]));
      const names = reply.match(/ name=(one|two)/g)?.sort() ?? [];
      transcript.push(`${words.join(' ')}: ${reply.startsWith('-') ? reply : names}`);
    }
    for (const line of [
      'CLIENT KILL NAME two MAXAGE 900',
      'CLIENT KILL NAME one',
      'CLIENT KILL NAME two DB 2',
    ])
      transcript.push(show(await clients[0]!.ask(line.split(' '))));
    return transcript;
  } finally {
    for (const client of clients) client.end();
  }
}

it('filters select the connections that valkey-server selects', {
  skip: skipWithout('valkey-server'),
}, async (t) => {
  const server = await RedisServer.start([], 'valkey-server');
  t.after(() => server.end());
  const prng = new Prng(1);
  const lists = Array.from({ length: 400 }, () => someOptions(prng, filters, 3));
  const port = (await sharedCluster()).respPort(0);
  assert.deepEqual(await transcriptOf(port, lists), await transcriptOf(server.port, lists));
});

compareWithServer('valkey-server', 'SCRIPT SHOW', function* () {
  const source = 'return "shown"';
  const sha = createHash('sha1').update(source).digest('hex');
  yield ['SCRIPT', 'LOAD', source];
  for (const name of [sha, sha.toUpperCase(), '0'.repeat(40), 'short']) yield ['SCRIPT', 'SHOW', name];
});
