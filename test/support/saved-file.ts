/**
 * Makes a real server save an RDB file in which each key has its DUMP beside it, under `dump:KEY`.
 * To add a version to `test/fixtures/rdb/`: `DURE_TEST_REDIS_SERVER=PROGRAM node test/support/saved-file.ts [--cluster]`.
 */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brotliCompressSync } from 'node:zlib';
import { utf8Text } from '../../src/base/bytes.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { DUMPED_VALUES } from './dumped-values.ts';
import { RedisClient } from './redis-client.ts';
import { RedisServer } from './redis-server.ts';
import { until } from './wait.ts';

export async function directoryOf(redis: RedisClient): Promise<string> {
  return utf8Text(((await redis.ask(['CONFIG', 'GET', 'dir'])) as Uint8Array[])[1]!);
}

/** Adds the dumps of the selected database, saves, and returns the file. */
export async function savedFile(redis: RedisClient): Promise<Uint8Array> {
  for (const key of (await redis.ask(['KEYS', '*'])) as Uint8Array[]) {
    const dump = (await redis.ask(['DUMP', key])) as Uint8Array;
    await redis.ask(['SET', Buffer.concat([Buffer.from('dump:'), key]), dump]);
  }
  assert.ok(!((await redis.ask(['SAVE'])) instanceof ErrorReply));
  return readFileSync(join(await directoryOf(redis), 'dump.rdb'));
}

/** A server that lacks one of these commands rejects it. */
const otherCommands: readonly (readonly string[])[] = [
  ['PEXPIREAT', 'list', '7258118400123'],
  ['XADD', 'stream', 'IDMP', 'producer', 'first', '*', 'a', '7'],
  ['VADD', 'vectors', 'VALUES', '2', '1', '2', 'element'],
  ['ARSET', 'array', '5', 'short', '1', '2.5', 'a text that is stored as a string'],
  ['FUNCTION', 'LOAD', "#!lua name=library\nredis.register_function('one', function() return 1 end)"],
];

async function writeFixture(): Promise<void> {
  // A cluster adds the sizes of slots to the file, and an eviction policy a frequency to each key.
  const flags = ['--maxmemory-policy', 'allkeys-lfu', '--stream-node-max-entries', '2'];
  const isCluster = process.argv.includes('--cluster');
  const server = await RedisServer.start(isCluster ? [...flags, '--cluster-enabled', 'yes'] : flags);
  const redis = new RedisClient(server.port);
  const info = async (): Promise<string> => utf8Text((await redis.ask(['INFO', 'server'])) as Uint8Array);
  const [, version] = /valkey_version:(\S+)/.exec(await info()) ?? /redis_version:(\S+)/.exec(await info())!;
  if (isCluster) {
    await redis.ask(['CLUSTER', 'ADDSLOTSRANGE', '0', '16383']);
    const state = async (): Promise<string> => utf8Text((await redis.ask(['CLUSTER', 'INFO'])) as Uint8Array);
    await until(async () => (await state()).includes('cluster_state:ok'), 'the cluster is up');
  } else await redis.ask(['SELECT', '3']);
  for (const command of [...Object.values(DUMPED_VALUES).flat(), ...otherCommands]) await redis.ask(command);
  const file = new URL(`../fixtures/rdb/${version}.rdb.br`, import.meta.url);
  writeFileSync(file, brotliCompressSync(await savedFile(redis)));
  redis.end();
  await server.end();
}

if (import.meta.main) await writeFixture();
