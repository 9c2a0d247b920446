/**
 * Data directories that nodes of each release wrote (`test/fixtures/released/`), opened by the present code: every row
 * is served as it was, by Redis commands and by HTTP, what was deleted, flushed or has expired stays away, siblings are
 * siblings, policies hold, and rows that were kept for a member that was away reach it. Collections, databases, users and
 * functions give the replies that the release gave, and a write that was stored only in a redo record is applied.
 *
 * A change of the format of the data is good when this passes, unchanged.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Terminal } from '../nemesis/terminal.ts';
import { DURE } from '../support/process.ts';
import { delay, until } from '../support/wait.ts';
import {
  type Directories,
  type Entry,
  keyBytes,
  type Probe,
  readManifest,
  replyTo,
  shown,
} from './manifest.ts';
import { Nodes } from './nodes.ts';
import { RELEASES, type Release, unpack } from './package.ts';
import { commandsLost, liveSurface, missing, nothingLost, readSurface } from './surface.ts';

const isThere = ({ value }: Entry): boolean => value !== null;
const nameOf = ({ key }: Entry): string => JSON.stringify(key);

/** Opens the directories, one node for each. */
function opened(release: Release, archive: string, { nodes: names, settings }: Directories): Nodes {
  const directory = mkdtempSync(join(tmpdir(), 'dure-stored-'));
  unpack(release, archive, directory);
  const nodes = new Nodes(directory, names, settings);
  before(async () => {
    await nodes.choosePorts();
    for (const name of names) nodes.spawn(name, DURE);
    for (const name of names) await nodes.ready(name);
  });
  after(async () => {
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });
  return nodes;
}

/** Sends the commands on a connection of their own, since they select databases and log in. */
async function replay(nodes: Nodes, name: string, probes: readonly Probe[]): Promise<void> {
  const terminal = await Terminal.open(nodes.redisPort(name));
  try {
    for (const probe of probes)
      assert.deepEqual(await replyTo(terminal, probe), probe.reply, `${probe.words.join(' ')} at ${name}`);
  } finally {
    terminal.close();
  }
}

/** Until the replicas have recovered, a strict read may be refused; it must never return the previous value. */
async function readUnapplied(nodes: Nodes, name: string, probes: readonly Probe[]): Promise<void> {
  for (const probe of probes) {
    const isServed = async (): Promise<boolean> => {
      const reply = await replyTo(nodes.terminals.get(name)!, probe);
      if (typeof reply === 'string' && reply.startsWith('(error) TRYAGAIN')) return false;
      assert.deepEqual(reply, probe.reply, `${probe.words.join(' ')} at ${name}`);
      return true;
    };
    await until(isServed, `${name} serves ${probe.words.join(' ')}`, 90_000);
  }
}

async function readByRedis(nodes: Nodes, name: string, entries: readonly Entry[]): Promise<void> {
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

async function readByHttp(nodes: Nodes, name: string, entries: readonly Entry[]): Promise<void> {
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

/** Each key once, and no other. */
async function list(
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
  const names = [...entries.filter(isThere).map(({ key }) => key), ...collections];
  const expected = names.map((key) => keyBytes(key).toString('base64'));
  assert.deepEqual(found.toSorted(), expected.toSorted());
  assert.equal(await nodes.ask(name, 'DBSIZE'), `(integer) ${expected.length}`);
}

async function seePolicies(nodes: Nodes, name: string, policies: Directories['policies']): Promise<void> {
  const answer = await fetch(nodes.url(name, '/v1/policies'));
  const told = (await answer.json()) as {
    policies: { prefix: string; words?: string; policy: string; origin: string }[];
  };
  const found = told.policies.filter(({ origin }) => origin === 'run-time');
  assert.deepEqual(Object.fromEntries(found.map(({ prefix, policy }) => [prefix, policy])), policies);
}

function testLone(release: Release, stored: Directories): void {
  const { entries, policies, collections = [], reads = [], updates } = stored;
  const nodes = opened(release, 'lone.tar.br', stored);
  before(() => nodes.settled());

  it('is read whole by Redis commands', async () => {
    await readByRedis(nodes, 'lone', entries);
    await replay(nodes, 'lone', reads);
    await list(nodes, 'lone', entries, collections);
  });

  it('is read whole by HTTP', () => readByHttp(nodes, 'lone', entries));

  it('has the policies that were set while it ran', () => seePolicies(nodes, 'lone', policies));

  it('takes a context that a client has kept', async () => {
    const { key, context } = entries.find(({ siblings }) => siblings !== undefined)!;
    await nodes.ask('lone', 'SET', keyBytes(key), 'unseen');
    assert.equal(await nodes.ask('lone', 'DURE.SET', keyBytes(key), 'merged', 'CONTEXT', context!), 'OK');
    assert.match(await nodes.ask('lone', 'DURE.GET', keyBytes(key)), /values, \[merged, unseen\]\]$/);
    assert.equal(await nodes.ask('lone', 'DEL', keyBytes(key)), '(integer) 1');
  });

  it('is there after another restart, with what was written since', async () => {
    await nodes.ask('lone', 'SET', 'new', 'by the present code');
    await nodes.stop('lone');
    nodes.spawn('lone', DURE);
    await nodes.ready('lone');
    const [{ key }] = entries.filter(({ siblings }) => siblings !== undefined) as [Entry];
    const now = entries.map((entry) => (entry.key === key ? { key, value: null } : entry));
    now.push({ key: 'new', value: 'by the present code' });
    await readByRedis(nodes, 'lone', now);
    await replay(nodes, 'lone', reads);
    await list(nodes, 'lone', now, collections);
  });

  if (updates) it('is updated as the release updates it', () => replay(nodes, 'lone', updates));
}

function testCluster(release: Release, stored: Directories): void {
  const { entries, policies, nodes: names, collections = [], reads = [], unapplied, updates } = stored;
  const nodes = opened(release, 'cluster.tar.br', stored);

  if (unapplied) {
    it('has the acknowledged write of an open redo record, from the first reply on', async () => {
      for (const name of names) await readUnapplied(nodes, name, unapplied);
    });
  }

  it('is read whole at every node', async () => {
    await nodes.settled();
    for (const name of names) await readByRedis(nodes, name, entries);
    for (const name of names) await replay(nodes, name, reads);
    await readByHttp(nodes, 'n3', entries);
  });

  it('has the policies that were set, also those that a member missed', async () => {
    for (const name of names) await seePolicies(nodes, name, policies);
  });

  it('had rows for the member that was away, and hands them over', async () => {
    const sum = async (metric: string): Promise<number> => {
      let total = 0;
      for (const name of names) {
        const text = await (await fetch(nodes.url(name, '/metrics'))).text();
        for (const [, value] of text.matchAll(new RegExp(`^${metric}(?:\\{[^}]*\\})? (\\d+)$`, 'gm')))
          total += Number(value);
      }
      return total;
    };
    await until(async () => (await sum('dure_hints')) === 0, 'no hints are left', 30_000);
    assert.ok((await sum('dure_hints_delivered_total')) > 10);
    await until(
      async () =>
        (await nodes.ask('n3', 'DBSIZE')) ===
        `(integer) ${entries.filter(isThere).length + collections.length}`,
      'every key is counted once',
    );
    await list(nodes, 'n3', entries, collections);
  });

  it('has nodes that show what those of the release did', () => compareSurface(release, nodes));

  if (updates) it('is updated as the release updates it', () => replay(nodes, 'n3', updates));

  it('keeps the mode split', async () => {
    for (const name of names)
      assert.match(await nodes.ask(name, 'LMOVE', 'a', 'b', 'LEFT', 'LEFT'), /CROSSSLOT/);
  });
}

async function compareSurface(release: Release, nodes: Nodes): Promise<void> {
  const released = readSurface(release);
  let present = await liveSurface(nodes);
  const groups = [
    ['replies', 'scripts that read this from the Redis port would fail'],
    ['status', 'programs that watch nodes over HTTP would miss this'],
    ['metrics', 'dashboards and alerts that are made of this would be empty'],
    ['http', 'programs that were written by the OpenAPI document would fail'],
  ] as const;
  nothingLost(commandsLost(released.commands, present.commands), 'Redis clients would fail');
  // Some figures are there only once the nodes have known each other for a while.
  const isWhole = (): boolean =>
    groups.every(([group]) => missing(released[group], present[group]).length === 0);
  for (let tries = 0; tries < 20 && !isWhole(); tries++) {
    await delay(500);
    present = await liveSurface(nodes);
  }
  for (const [group, loss] of groups) nothingLost(missing(released[group], present[group]), loss);
}

for (const release of RELEASES) {
  const { lone, cluster } = readManifest(release);
  describe(`the data of a lone node of ${release.version}, killed at its work`, () =>
    testLone(release, lone));
  describe(`the data of three nodes of ${release.version}, of which one was away when the others were killed`, () =>
    testCluster(release, cluster));
}
