/**
 * Programs that use the API as the release's guides to the client and to embedding show it. They take the package as an
 * argument, so they run against the released and the present one.
 */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Client from '../../client/index.ts';
import type * as Embed from '../../embed/index.ts';
import { until } from '../support/wait.ts';
import type { ReleasedPackage } from './package.ts';

export interface Modules {
  readonly client: typeof Client;
  readonly embed: typeof Embed;
}

/** Loads much less than `presentModules`, which includes the whole node. */
export async function presentClient(): Promise<Pick<Modules, 'client'>> {
  return { client: await import('../../client/index.ts') };
}

export async function presentModules(): Promise<Modules> {
  return { ...(await presentClient()), embed: await import('../../embed/index.ts') };
}

/** Loads `dure/client` and `dure` from an installed release. */
export async function releasedModules({ root }: ReleasedPackage): Promise<Modules> {
  const load = (file: string): Promise<unknown> => import(pathToFileURL(join(root, 'dist', file)).href);
  return {
    client: (await load('client/index.js')) as typeof Client,
    embed: (await load('embed/index.js')) as typeof Embed,
  };
}

const union = (values: readonly string[][]): string[] => [...new Set(values.flat())].sort();

/** Uses the API that the client and an embedded node share. @param prefix separates the keys of different runs */
async function useSpace(
  module: typeof Client | typeof Embed,
  client: Client.Client<unknown> | Embed.EmbeddedNode<unknown>,
  prefix: string,
): Promise<void> {
  const { DureError, textCodec, bytesCodec } = module;
  const users = client.space<{ name: string; visits: number }>(`${prefix}user:`);
  await users.put('42', { name: 'Ada', visits: 1 });
  await users.update('42', (user) => ({ name: user!.name, visits: user!.visits + 1 }));
  assert.deepEqual(await users.get('42'), { name: 'Ada', visits: 2 });
  const pages = client.space(`${prefix}page:`, { codec: textCodec, ttlMs: 3_600_000 });
  await pages.put('/', '<html>두레');
  assert.equal(await pages.get('/', { consistency: 'PC/EC', deadlineMs: 20_000 }), '<html>두레');
  const raw = client.space(`${prefix}raw:`, { codec: bytesCodec });
  await raw.put('', Uint8Array.of(0, 255, 13, 10));
  assert.deepEqual([...(await raw.get(''))!], [0, 255, 13, 10]);
  const tags = client.space<string[]>(`${prefix}tags:`, {
    consistency: { preset: 'PA/EC', conflicts: 'siblings' },
    merge: union,
  });
  await tags.put('post', ['red']);
  await tags.put('post', ['blue']);
  const { values, context } = await tags.getVersions('post');
  assert.deepEqual(union(values as string[][]), ['blue', 'red']);
  assert.deepEqual(await tags.get('post'), ['blue', 'red']);
  await tags.put('post', ['green'], { context: (await tags.getVersions('post')).context });
  assert.deepEqual(await tags.get('post'), ['green']);
  assert.ok(context !== undefined);
  const results = await client.batch([
    { put: `${prefix}a`, value: 1 },
    { get: `${prefix}user:42` },
    { delete: `${prefix}a` },
  ]);
  assert.deepEqual(
    results.map(({ ok }) => ok),
    [true, true, true],
  );
  const found: string[] = [];
  for await (const id of users.scan({ prefix: '4' })) found.push(id);
  assert.deepEqual(found, ['42']);
  await users.delete('42');
  assert.equal(await users.get('42'), undefined);
  await assert.rejects(client.get('x', { deadlineMs: 0 }), (error) => {
    assert.ok(error instanceof DureError);
    assert.deepEqual([error.code, error.outcome, error.retryable], ['deadline-exceeded', 'none', true]);
    return true;
  });
}

/** Uses the whole API of the client. */
export async function useClient(
  { client: module }: Pick<Modules, 'client'>,
  nodes: readonly string[],
  prefix: string,
): Promise<void> {
  const client = await module.connect({
    nodes,
    deadlineMs: 20_000,
    nearCache: { entriesMax: 100, bytesMax: 2 ** 20, ttlMs: 60_000 },
  });
  try {
    await useSpace(module, client, prefix);
    await client.put(`${prefix}near`, [1]);
    // Nodes invalidate the key until all replicas have the write.
    const isCached = async (): Promise<boolean> => {
      const before = client.metrics().nearHits;
      assert.deepEqual(await client.get(`${prefix}near`), [1]);
      return client.metrics().nearHits === before + 1;
    };
    await until(isCached, 'the near cache serves the key', 20_000);
    const { nearHits } = client.metrics();
    assert.deepEqual(await client.get(`${prefix}near`, { fresh: true }), [1]);
    const { nearHits: then, failures, requests, latency } = client.metrics();
    assert.equal(then, nearHits);
    assert.ok(requests > 10 && latency.count > 10);
    assert.equal(failures, 0);
  } finally {
    await client.close({ graceMs: 1000 });
  }
}

/** Uses the whole API of an embedded node, and returns the running node. */
export async function useEmbedded(
  { embed: module }: Modules,
  options: Embed.NodeOptions<unknown>,
): Promise<Embed.EmbeddedNode<unknown>> {
  const node = await module.createNode(options);
  try {
    assert.equal(await node.linked(60_000), true);
    await useSpace(module, node, `${node.id}:`);
    const set = await node.setPolicy(`${node.id}-near:`, 'PA/EL TTL=1h');
    assert.ok(set.acknowledged.includes(node.id));
    await node.put('here', 'x', { consistency: 'PA/EC' });
    assert.equal(node.id, options.nodeId);
    assert.equal(typeof node.holds('here'), 'boolean');
    assert.ok(node.members().some(({ id }) => id === node.id));
    assert.ok(node.status().members.length > 0 && node.figures().writes > 0 && node.metrics().requests > 0);
    return node;
  } catch (error) {
    await node.close({ graceMs: 0 });
    throw error;
  }
}
