/** Opens the data directories of a release, and compares what the nodes serve with its manifest. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { Terminal } from '../nemesis/terminal.ts';
import { DURE } from '../support/process.ts';
import { delay, until } from '../support/wait.ts';
import {
  type Directories,
  type Entry,
  keyBytes,
  type Probe,
  replyTo,
  type StoredCluster,
  shown,
} from './manifest.ts';
import { Nodes } from './nodes.ts';
import { type Release, unpack } from './package.ts';

export const isLive = ({ value }: Entry): boolean => value !== null;
const nameOf = ({ key }: Entry): string => JSON.stringify(key);

/** Returns a new directory and nodes for it, which are removed after the enclosing suite. */
export function temporaryNodes({
  nodes: names,
  settings,
  sites = {},
}: Pick<StoredCluster, 'nodes' | 'settings' | 'sites'>): {
  directory: string;
  nodes: Nodes;
} {
  const directory = mkdtempSync(join(tmpdir(), 'dure-stored-'));
  // Nodes settle after their first comparison, which follows a start by a tenth of this interval, or 5 s by default.
  const limits = { repairIntervalMs: '10s', ...(settings.limits as object | undefined) };
  const nodes = new Nodes(directory, names, { ...settings, limits });
  nodes.sites = sites;
  after(async () => {
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });
  return { directory, nodes };
}

/** Starts present nodes on the directories of an archive, before the tests of the enclosing suite. */
export function nodesOnArchive(release: Release, archive: string, stored: StoredCluster): Nodes {
  const { directory, nodes } = temporaryNodes(stored);
  before(async () => {
    unpack(release, archive, directory);
    await nodes.startAll(DURE);
  });
  return nodes;
}

/** Sends the commands on a connection of their own, since they select databases and log in. */
export async function replay(nodes: Nodes, name: string, probes: readonly Probe[]): Promise<void> {
  const terminal = await Terminal.open(nodes.redisPort(name));
  try {
    for (const probe of probes)
      assert.deepEqual(await replyTo(terminal, probe), probe.reply, `${probe.words.join(' ')} at ${name}`);
  } finally {
    terminal.close();
  }
}

/** Waits until a node gives these replies, as it must once the other sites' writes have arrived. */
export async function converge(nodes: Nodes, name: string, probes: readonly Probe[]): Promise<void> {
  for (const probe of probes) {
    let reply: unknown;
    await until(
      async () => {
        reply = await replyTo(nodes.terminals.get(name)!, probe);
        return isDeepStrictEqual(reply, probe.reply) || delay(50, false);
      },
      () => `${probe.words.join(' ')} at ${name} is ${probe.reply}, not ${reply}`,
      90_000,
    );
  }
}

/** Until the replicas have recovered, a strict read may be refused; it must never return the previous value. */
export async function readUnapplied(nodes: Nodes, name: string, probes: readonly Probe[]): Promise<void> {
  for (const probe of probes) {
    const isServed = async (): Promise<boolean> => {
      const reply = await replyTo(nodes.terminals.get(name)!, probe);
      if (typeof reply === 'string' && /^\(error\) (TRYAGAIN|LOADING)/.test(reply)) return false;
      assert.deepEqual(reply, probe.reply, `${probe.words.join(' ')} at ${name}`);
      return true;
    };
    await until(isServed, `${name} serves ${probe.words.join(' ')}`, 90_000);
  }
}

export async function readByRedis(nodes: Nodes, name: string, entries: readonly Entry[]): Promise<void> {
  const terminal = nodes.terminals.get(name)!;
  for (const entry of entries) {
    const key = keyBytes(entry.key);
    const what = `${nameOf(entry)} at ${name}`;
    const { reply, text } = await terminal.ask('GET', key);
    const value = reply instanceof Uint8Array ? shown(reply) : reply === null ? null : text;
    assert.deepEqual(value, entry.value, what);
    if (entry.value === null) continue;
    assert.equal(await nodes.ask(name, 'PEXPIRETIME', key), `(integer) ${entry.expireAt ?? -1}`, what);
    if (entry.siblings === undefined) continue;
    const all = await nodes.ask(name, 'DURE.GET', key);
    const values = /values, \[(.*)\]\]$/.exec(all)?.[1]?.split(', ');
    assert.deepEqual(values?.toSorted(), entry.siblings, `${what}: ${all}`);
  }
}

export async function readByHttp(nodes: Nodes, name: string, entries: readonly Entry[]): Promise<void> {
  for (const entry of entries) {
    const key = keyBytes(entry.key);
    // The empty key has no address.
    if (key.length === 0) continue;
    const address = [...key].map((byte) => `%${byte.toString(16).padStart(2, '0')}`).join('');
    const answer = await fetch(nodes.url(name, `/v1/keys/${address}?as=bytes&siblings=newest`));
    const body = Buffer.from(await answer.arrayBuffer());
    assert.equal(
      answer.status,
      entry.value === null ? 404 : 200,
      `${nameOf(entry)}: ${body.subarray(0, 300)}`,
    );
    if (entry.value === null) continue;
    assert.deepEqual(shown(body), entry.value, nameOf(entry));
    assert.equal(answer.headers.get('dure-siblings'), String(entry.siblings?.length ?? 1));
    const expiry = answer.headers.get('dure-expires-at');
    assert.equal(expiry === null ? undefined : Date.parse(expiry), entry.expireAt);
  }
}

/** Checks that SCAN and DBSIZE show each live key once, and no other. */
export async function checkKeyListing(
  nodes: Nodes,
  name: string,
  entries: readonly Entry[],
  collections: readonly string[],
): Promise<void> {
  const found: string[] = [];
  let cursor = '0';
  do {
    const { reply } = await nodes.terminals.get(name)!.ask('SCAN', cursor, 'COUNT', '1000');
    const [next, keys] = reply as [Uint8Array, Uint8Array[]];
    cursor = Buffer.from(next).toString();
    found.push(...keys.map((key) => Buffer.from(key).toString('base64')));
  } while (cursor !== '0');
  const names = [...entries.filter(isLive).map(({ key }) => key), ...collections];
  const expected = names.map((key) => keyBytes(key).toString('base64'));
  assert.deepEqual(found.toSorted(), expected.toSorted());
  assert.equal(await nodes.ask(name, 'DBSIZE'), `(integer) ${expected.length}`);
}

export async function checkPolicies(
  nodes: Nodes,
  name: string,
  policies: Directories['policies'],
): Promise<void> {
  const answer = await fetch(nodes.url(name, '/v1/policies'));
  const body = (await answer.json()) as {
    policies: { prefix: string; words?: string; policy: string; origin: string }[];
  };
  const found = body.policies.filter(({ origin }) => origin === 'run-time');
  assert.deepEqual(Object.fromEntries(found.map(({ prefix, policy }) => [prefix, policy])), policies);
}
