/**
 * Makes `test/fixtures/released/COMMIT/` for a new release: packs the release as users got it, runs nodes of that package, has them write
 * whatever a user may have stored, and keeps their data directories, with a manifest of what must be read back.
 *
 *   node scripts/released-fixture.ts COMMIT           # all of it
 *   node scripts/released-fixture.ts COMMIT PART...   # `package`, or parts of the manifest such as `lone`
 *
 * The directories are packed as their nodes left them, some after a kill under load.
 */

import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Directories, type Manifest, readManifest } from '../test/released/manifest.ts';
import { fixtureOf, installReleased, releaseNamed } from '../test/released/package.ts';
import { until } from '../test/support/wait.ts';
import { pack } from './released/archive.ts';
import { writeBackups } from './released/backup.ts';
import { writeChangeFeed } from './released/change-feed.ts';
import {
  CHUNK_READS,
  CHUNK_UPDATES,
  changeChunkedStrings,
  writeChunkedStrings,
  writeReferences,
} from './released/chunks-and-references.ts';
import { type Command, UPDATES, writeCollections, writeWhileAway } from './released/collections.ts';
import { RowHold } from './released/held-writes.ts';
import { writeLogs } from './released/logs.ts';
import { writeSites } from './released/sites.ts';
import { writeSizeLimit } from './released/size-limit.ts';
import { FAR_AWAY, noise, Writer } from './released/writer.ts';

const release = releaseNamed(process.argv[2]);
const root = join(import.meta.dirname, '..');
const scratch = mkdtempSync(join(tmpdir(), 'dure-released-'));
/** So that the directories hold SSTables and value logs beside the write-ahead log. */
const smallLog = { storage: { writeBufferBytes: '1MiB' } };

/** The locked dependencies, without the entry of the package itself. */
function dependenciesOf(directory: string): string {
  const { packages } = JSON.parse(readFileSync(join(directory, 'package-lock.json'), 'utf8'));
  return JSON.stringify({ ...packages, '': undefined });
}

function packPackage(): void {
  const checkout = join(scratch, 'checkout');
  mkdirSync(checkout);
  const tree = execFileSync('git', ['-C', root, 'archive', release.commit], { maxBuffer: 2 ** 30 });
  execFileSync('tar', ['-C', checkout, '-x'], { input: tree });
  if (dependenciesOf(checkout) === dependenciesOf(root))
    symlinkSync(join(root, 'node_modules'), join(checkout, 'node_modules'));
  else execFileSync('npm', ['ci'], { cwd: checkout, stdio: 'inherit' });
  const tarball = execFileSync('npm', ['pack', '--silent'], { cwd: checkout, encoding: 'utf8' }).trim();
  const unpacked = join(scratch, 'package');
  mkdirSync(unpacked);
  execFileSync('tar', ['-C', unpacked, '-xzf', join(checkout, tarball)]);
  renameSync(join(unpacked, 'package'), join(unpacked, 'dure'));
  pack(fixtureOf(release, 'package.tar.br'), unpacked, ['dure']);
}

/** Strings as Redis clients, HTTP and the TypeScript client store them, and keys of any bytes. */
async function writeStrings(nodes: Writer, at: (i: number) => string): Promise<void> {
  const everyByte = Buffer.from(Array.from({ length: 256 }, (_, i) => i));
  const values: [string | Uint8Array, string | Uint8Array][] = [
    ['empty', ''],
    ['text', 'a plain value'],
    ['korean', '두레: 함께 일하는 마을'],
    ['emoji', '👩‍🌾🌾'],
    ['json', JSON.stringify({ name: 'Ada', tags: ['a', 1, null], nested: { deep: true } })],
    ['number', '-9223372036854775808'],
    ['float', '3.0000000000000000001'],
    ['lines', 'one\r\ntwo\n\0three'],
    ['bytes', everyByte],
    ['noise:1k', noise(1024, 'a')],
    ['noise:9k', noise(9 * 1024, 'b')],
    ['long text', 'sessions and carts. '.repeat(480)],
    ['', 'the empty key'],
    ['with blanks and\r\nlines', 'x'],
    ['{tag}:a', 'in one slot'],
    ['{tag}:b', 'with this'],
    ['한글 키', 'a key in Korean'],
    [everyByte, 'a key of every byte'],
    [Buffer.from([0xff, 0x00]), 'a key such as the store has for itself'],
    [Buffer.from([0xff, ...Buffer.from('hint'), 0]), 'the same'],
    ['k'.repeat(1000), 'a long key'],
  ];
  for (const [i, [key, value]] of values.entries()) await nodes.set(at(i), key, value);
  for (let i = 0; i < 120; i++) await nodes.set(at(i), `row:${i}`, `value ${i} ${'·'.repeat(i % 7)}`);
}

/** What is left after commands other than SET: counters, parts, times to live, deletes. */
async function change(nodes: Writer, at: (i: number) => string): Promise<void> {
  for (let i = 0; i < 5; i++) {
    for (let times = 0; times <= i; times++) await nodes.ask(at(times), 'INCR', `count:${i}`);
    nodes.note(`count:${i}`, String(i + 1));
    await nodes.ask(at(i), 'SET', `ttl:${i}`, 'for long', 'PXAT', String(FAR_AWAY + i));
    nodes.note(`ttl:${i}`, 'for long', { expireAt: FAR_AWAY + i });
    await nodes.ask(at(i), 'SET', `soon:${i}`, 'gone by now', 'PX', '300');
    nodes.note(`soon:${i}`, null);
    await nodes.delete(at(i), `row:${i}`);
    await nodes.set(at(i), `row:${i + 10}`, `written again ${i}`);
    await nodes.set(at(i), `lock:${i}`, `held by ${i}`);
  }
  await nodes.ask(at(0), 'APPEND', 'text', ' and more');
  nodes.note('text', 'a plain value and more');
  await nodes.ask(at(1), 'SETRANGE', 'padded', '4', 'x');
  nodes.note('padded', '\0\0\0\0x');
  await nodes.ask(at(2), 'INCRBYFLOAT', 'price', '10.5');
  nodes.note('price', '10.5');
  await nodes.ask(at(0), 'RENAME', 'row:20', 'renamed');
  nodes.note('row:20', null);
  nodes.note('renamed', `value 20 ${'·'.repeat(20 % 7)}`);
  await nodes.delete(at(1), 'row:21');
  await nodes.set(at(2), 'row:21', 'deleted, and written again');
  await until(async () => (await nodes.ask(at(0), 'GET', 'soon:4')) === '(nil)', 'it has expired');
}

/** Has the release open the directories that were just packed, and records its replies to reads and updates. */
async function reopened(nodes: Writer, reads: readonly Command[]): Promise<Directories> {
  const { found } = nodes;
  await nodes.begin();
  const [name] = found.nodes as [string];
  await until(() => nodes.attempt(name, 'DBSIZE'), 'the nodes serve all partitions', 60_000);
  // The order matters: `reads` ends logged in as a restricted user, and `backup.ts` takes the reads at the end of the updates.
  const allReads = [...CHUNK_READS, ...reads];
  const updates = [...CHUNK_UPDATES, ...UPDATES, ...CHUNK_READS];
  return { ...found, reads: await nodes.record(name, allReads), updates: await nodes.record(name, updates) };
}

async function writeLone(command: readonly string[]): Promise<Directories> {
  const nodes = new Writer(scratch, command, ['lone'], {
    clusterName: 'shop',
    partitions: 16,
    limits: { pairBytesMax: '2MiB' },
    policies: [{ prefix: 'page:', policy: 'PA/EL TTL=36500d' }],
    ...smallLog,
  });
  const lone = (): string => 'lone';
  try {
    await nodes.begin();
    for (const key of ['before:1', 'before:2']) await nodes.set('lone', key, 'x');
    await nodes.ask('lone', 'FLUSHALL');
    for (const key of ['before:1', 'before:2']) nodes.note(key, null);
    await nodes.policy('lone', 'cart:', 'PA/EC SIBLINGS');
    await nodes.policy('lone', 'lock:', 'PC/EC');
    await nodes.policy('lone', 'gone:', 'PC/EC');
    await nodes.ask('lone', 'DURE.POLICY', 'UNSET', 'gone:');
    delete nodes.policies['gone:'];
    await writeStrings(nodes, lone);
    await nodes.siblings(['lone'], 'cart:1', ['milk', 'rice', 'tea']);
    await writeChunkedStrings(nodes, lone);
    const reads = await writeCollections(nodes, lone);
    // What is in the log becomes a table when the node starts again.
    await nodes.end('lone', 'SIGTERM');
    await nodes.start('lone');
    await nodes.set('lone', 'large text', 'a large value, '.repeat(70_000));
    await nodes.set('lone', 'large noise', noise(100_000, 'c'));
    await nodes.siblings(['lone'], 'cart:2', ['eggs', 'bread']);
    await change(nodes, lone);
    await writeWhileAway(nodes, lone);
    await changeChunkedStrings(nodes, lone);
    await nodes.end('lone', 'SIGKILL');
    nodes.pack(fixtureOf(release, 'lone.tar.br'));
    return await reopened(nodes, reads);
  } finally {
    nodes.kill();
  }
}

/** Two replicas a key, so that the third node is the fallback node for one that is down. */
async function writeCluster(command: readonly string[]): Promise<Directories> {
  const names = ['n1', 'n2', 'n3'];
  const nodes = new Writer(scratch, command, names, {
    clusterName: 'market',
    partitions: 16,
    replicas: 2,
    policy: 'PA/EC',
    ...smallLog,
  });
  const anywhere = (i: number): string => names[i % 3]!;
  const left = (i: number): string => names[i % 2]!;
  try {
    await nodes.begin();
    for (let i = 0; i < 20; i++) await nodes.set(anywhere(i), `before:${i}`, 'x');
    await nodes.ask('n2', 'FLUSHALL');
    for (let i = 0; i < 20; i++) nodes.note(`before:${i}`, null);
    await nodes.policy('n3', 'cart:', 'PA/EC SIBLINGS');
    await writeStrings(nodes, anywhere);
    for (let i = 0; i < 6; i++) await nodes.siblings(names, `cart:${i}`, ['milk', 'rice', 'tea']);
    await writeChunkedStrings(nodes, anywhere);
    const reads = await writeCollections(nodes, anywhere);
    await nodes.end('n3', 'SIGTERM');
    // From here on there are hints for n3, and its own directory is behind.
    await nodes.ask('n1', 'DURE.POLICY', 'SET', 'lock:', 'PA/EL', 'FORCE');
    nodes.policies['lock:'] = 'PA/EL';
    await change(nodes, left);
    for (let i = 40; i < 70; i++) await nodes.set(left(i), `row:${i}`, `while n3 was away ${i}`);
    for (let i = 70; i < 80; i++) await nodes.delete(left(i), `row:${i}`);
    for (let i = 4; i < 9; i++) await nodes.siblings(['n1', 'n2'], `cart:${i}`, ['eggs', 'bread', 'figs']);
    for (const i of [4, 5]) {
      const siblings = ['bread', 'eggs', 'figs', 'milk', 'rice', 'tea'];
      const [, context] = /context, ([^,\]]+), values/.exec(await nodes.ask('n1', 'DURE.GET', `cart:${i}`))!;
      nodes.note(`cart:${i}`, 'figs', { siblings, context: context! });
    }
    await writeWhileAway(nodes, left);
    await changeChunkedStrings(nodes, left);
    await writeReferences(nodes, left);
    await nodes.crash(['n1', 'n2']);
    nodes.pack(fixtureOf(release, 'cluster.tar.br'));
    return await reopened(nodes, reads);
  } finally {
    nodes.kill();
  }
}

/** One line for each entry and probe. */
function textOf(manifest: Manifest): string {
  return `${JSON.stringify(manifest).replace(/\{"(key|words|request)":|"(lone|cluster|logs|multiSite|sizeLimit|backups|feed)":\{/g, '\n$&')}\n`;
}

try {
  mkdirSync(fixtureOf(release, ''), { recursive: true });
  const chosen = process.argv.slice(3);
  const isChosen = (part: string): boolean => chosen.length === 0 || chosen.includes(part);
  if (isChosen('package')) packPackage();
  const { command } = installReleased(release, join(scratch, 'program'));
  const hold = new RowHold(scratch, command);
  const writers = {
    lone: () => writeLone(command),
    cluster: () => writeCluster(command),
    logs: () => writeLogs(scratch, hold, fixtureOf(release, 'logs.tar.br')),
    multiSite: () => writeSites(scratch, hold, fixtureOf(release, 'sites.tar.br')),
    sizeLimit: () => writeSizeLimit(scratch, command, fixtureOf(release, 'size-limit.tar.br')),
    backups: () => writeBackups(scratch, command, release, readManifest(release).cluster),
    feed: () => writeChangeFeed(scratch, command, release),
  };
  const file = fixtureOf(release, 'manifest.json');
  for (const [part, write] of Object.entries(writers)) {
    if (!isChosen(part)) continue;
    const written = { [part]: await write() };
    writeFileSync(file, textOf({ ...(existsSync(file) && readManifest(release)), ...written } as Manifest));
  }
  for (const name of readdirSync(fixtureOf(release, '')))
    console.log(name, statSync(fixtureOf(release, name)).size);
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
