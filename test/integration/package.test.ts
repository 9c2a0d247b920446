/**
 * The package as users get it: packed by npm, unpacked into `node_modules`, used from plain JavaScript and from strict
 * TypeScript, and run as the `dure` command. Nothing is downloaded: its dependencies are links into this checkout, and
 * no other package is visible.
 */

import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Redis } from 'ioredis';
import { npmFolder } from '../support/npm.ts';
import { freePortBase } from '../support/ports.ts';
import { run, TestProcess } from '../support/process.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const own = join(root, 'node_modules');

interface Manifest {
  readonly private?: boolean;
  readonly bin: Readonly<Record<string, string>>;
  readonly dependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
}

const program = `
import { createNode, DureError } from 'dure';
import { connect } from 'dure/client';

const [, , resp, http] = process.argv.map(Number);
const node = await createNode({ nodeId: 'app', memory: true, ports: { resp, http } });
const client = await connect({ nodes: ['127.0.0.1:' + resp] });
await client.put('greeting', { hello: 'world' });
const peeked = node.peek('greeting');
await node.put('answer', 42);
const answer = await client.get('answer');
const ready = await fetch('http://127.0.0.1:' + http + '/health/ready');
const page = await fetch('http://127.0.0.1:' + http + '/app/page/main.js');
let refused;
try {
  await createNode({ nodeId: 'app' });
} catch (error) {
  refused = error instanceof DureError && error.code;
}
await client.close();
await node.close();
console.log(JSON.stringify({ peeked, answer, ready: ready.status, page: page.status, refused }));
`;

const consumer = `
import { createNode, DureError, type EmbeddedNode, textCodec } from 'dure';
import { type Client, connect, jsonCodec } from 'dure/client';

interface Cart {
  readonly items: readonly string[];
}

interface Stock {
  readonly tea: number;
  readonly place: string;
}

const merge = (carts: readonly Cart[]): Cart => ({ items: carts.flatMap(({ items }) => items) });

export async function main(): Promise<number> {
  const node: EmbeddedNode<unknown> = await createNode({
    nodeId: 'a',
    members: [{ id: 'a', peerPort: 7001 }, { id: 'b', host: 'b.example', peerPort: 7001, zone: 'east' }],
    dataDir: '/var/lib/shop',
    policy: 'PA/EL',
    policies: [{ prefix: 'cart:', policy: { policy: 'PA/EC', conflicts: 'siblings' } }],
    limits: { requestTimeoutMs: '500ms' },
    log: { write: (level, event, fields) => console.log(level, event, fields?.['peer']) },
  });
  node.on('failed', ({ reason }) => console.error(reason.length));
  const carts = node.space<Cart>('cart:', { merge });
  const cart: Cart | undefined = await carts.get('1', { deadlineMs: 100, signal: AbortSignal.timeout(50) });
  const texts = node.space<string>('t:', { codec: textCodec });
  const text: string | undefined = texts.peek('x')?.value;
  // @ts-expect-error a number is not a cart
  await carts.put('1', 7);
  for await (const key of carts.scan()) console.log(key.length);
  const client: Client<Cart> = await connect({ nodes: ['127.0.0.1:6371'], codec: jsonCodec<Cart>(), merge });
  try {
    await client.update('1', (found) => ({ items: [...(found?.items ?? []), 'milk'] }));
  } catch (error) {
    if (error instanceof DureError) console.log(error.outcome === 'unknown', error.code, error.retryable);
  }
  const stock = client.hash<Stock>('stock');
  await stock.set({ tea: 7, place: 'shelf' });
  const tea: number = (await stock.get('tea')) ?? (await stock.increment('tea'));
  const place: string | undefined = (await stock.getAll()).place;
  // @ts-expect-error tea is a number
  await stock.set('tea', 'seven');
  // @ts-expect-error there is no such field
  await stock.get('rice');
  // @ts-expect-error a place is not a number
  await stock.increment('place');
  const queue = node.list<Cart>('queue');
  const next: Cart | undefined = await queue.take({ waitMs: tea + (place?.length ?? 0) });
  // @ts-expect-error a number is not a cart
  await queue.push(7);
  // @ts-expect-error the lists have different element types
  await queue.move(node.list<number>('numbers'));
  for await (const { id, fields } of node.stream<Stock>('deliveries').group('shop').consume('a')) {
    console.log(id.length, fields.tea.toFixed(), next?.items);
    break;
  }
  // @ts-expect-error an entry needs all its fields
  await node.stream<Stock>('deliveries').add({ tea: 1 });
  await client.close();
  await node.close({ graceMs: 100 });
  return (cart?.items.length ?? 0) + (text?.length ?? 0) + node.figures().framesSent + node.status().members.length;
}
`;

const settings = {
  compilerOptions: {
    target: 'es2023',
    module: 'nodenext',
    types: ['node'],
    noEmit: true,
    strict: true,
    noUncheckedIndexedAccess: true,
    exactOptionalPropertyTypes: true,
    noPropertyAccessFromIndexSignature: true,
    // Also check the package's own declarations.
    skipLibCheck: false,
  },
  files: ['consumer.ts'],
};

describe('the package', {
  skip: npmFolder() === undefined ? 'NO NPM ON THE PATH' : false,
}, () => {
  let directory = '';
  let installed = '';
  const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Manifest;

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'dure-package-'));
    const packed = await run(['npm', 'pack', '--json', '--offline', '--pack-destination', directory], {
      cwd: root,
      env: { PATH: `${npmFolder()}${delimiter}${join(own, '.bin')}${delimiter}${process.env.PATH}` },
      timeoutMs: 300_000,
    });
    assert.equal(packed.code, 0, packed.stderr);
    installed = join(directory, 'node_modules', 'dure');
    mkdirSync(installed, { recursive: true });
    const [{ filename }] = JSON.parse(packed.stdout.slice(packed.stdout.indexOf('['))) as [
      { filename: string },
    ];
    const unpacked = await run([
      'tar',
      '-xzf',
      join(directory, filename),
      '--strip-components=1',
      '-C',
      installed,
    ]);
    assert.equal(unpacked.code, 0, unpacked.stderr);
    for (const name of [...Object.keys(manifest.dependencies), '@types/node']) {
      const link = join(directory, 'node_modules', name);
      mkdirSync(dirname(link), { recursive: true });
      symlinkSync(join(own, name), link);
    }
    writeFileSync(join(directory, 'package.json'), JSON.stringify({ name: 'consumer', type: 'module' }));
    writeFileSync(join(directory, 'program.js'), program);
    writeFileSync(join(directory, 'consumer.ts'), consumer);
    writeFileSync(join(directory, 'tsconfig.json'), JSON.stringify(settings));
  });

  after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));

  test('is private, and contains the build but no sources', () => {
    assert.equal(manifest.private, true);
    assert.ok(existsSync(join(installed, 'dist', 'embed', 'index.js')));
    assert.ok(existsSync(join(installed, 'dist', 'client', 'index.d.ts')));
    assert.ok(!existsSync(join(installed, 'src', 'main', 'cli.ts')));
    assert.ok(!existsSync(join(installed, 'test')));
  });

  test('contains the files that the deployment guide lists', () => {
    const guide = readFileSync(join(root, 'docs', 'operating', 'deployment.md'), 'utf8');
    assert.ok(guide.includes('`$(npm root --global)/dure/deploy`'));
    for (const file of [
      'systemd/dure.service',
      'monitoring/alerts.yaml',
      'monitoring/grafana-dashboard.json',
    ]) {
      assert.ok(guide.includes(`| \`${file}\` |`), file);
      assert.deepEqual(
        readFileSync(join(installed, 'deploy', file)),
        readFileSync(join(root, 'deploy', file)),
      );
    }
  });

  test('creates the files of a secure cluster', async () => {
    const argv = [
      process.execPath,
      join(installed, manifest.bin.dure!),
      'config',
      'init',
      'shop',
      'db1.example',
    ];
    const { code, stderr } = await run(argv, { cwd: directory });
    assert.equal(code, 0, stderr);
    assert.ok(existsSync(join(directory, 'shop', 'n1', 'node.crt')));
  });

  test('lets plain JavaScript create a node and use it through a client', async () => {
    const base = await freePortBase(1);
    const ports = [String(base), String(base + 2000)];
    const { code, stdout, stderr } = await run([process.execPath, 'program.js', ...ports], {
      cwd: directory,
    });
    assert.equal(code, 0, stderr);
    assert.deepEqual(JSON.parse(stdout), {
      peeked: { value: { hello: 'world' } },
      answer: 42,
      ready: 200,
      page: 200,
      refused: 'invalid',
    });
  });

  test('has types that compile under strict TypeScript settings', async () => {
    const { code, stdout } = await run([join(own, '.bin', 'tsc'), '-p', directory], { timeoutMs: 60_000 });
    assert.equal(code, 0, stdout);
  });

  test('has a command that runs a cluster', async () => {
    const command = [process.execPath, join(installed, manifest.bin.dure!)];
    const version = await run([...command, '--version']);
    assert.match(version.stdout, /^\d+\.\d+\.\d+/);
    const port = await freePortBase(2);
    const words = ['dev', '--nodes', '2', '--port', String(port), '--data-dir', join(directory, 'data')];
    const dev = new TestProcess([...command, ...words, '--storage-engine', 'memory'], { cwd: directory });
    try {
      await dev.waitForOutput(/Stop: {2}Ctrl-C/);
      assert.doesNotMatch(dev.stdout, /not running/);
    } finally {
      assert.equal((await dev.end('SIGTERM')).code, 0);
    }
  });

  test('has a bundled node that runs scripts, serves the page, and flushes memtables in a thread', async () => {
    const port = await freePortBase(1);
    const words = ['start', '--ports-resp', String(port), '--data-dir', join(directory, 'disk')];
    const node = new TestProcess([process.execPath, join(installed, manifest.bin.dure!), ...words], {
      cwd: directory,
    });
    const redis = new Redis({ port, lazyConnect: true });
    try {
      await node.waitForOutput(/node-ready/);
      assert.equal(await redis.eval("return redis.call('INCRBY', KEYS[1], 7)", 1, 'counter'), 7);
      const long =
        "local t = os.clock() while os.clock() - t < 0.2 do end return redis.call('INCR', KEYS[1])";
      assert.equal(await redis.eval(long, 1, 'counter'), 8);
      assert.equal((await fetch(`http://127.0.0.1:${port + 2000}/app/page/main.js`)).status, 200);
      // Writes stall unless the earlier WAL files are flushed.
      const value = 'x'.repeat(1024 * 1024);
      for (let at = 0; at < 200; at++) await redis.set(`key${at}`, value);
      assert.equal(await redis.get('key0'), value);
      assert.doesNotMatch(node.stdout + node.stderr, /storage-worker-failed/);
    } finally {
      redis.disconnect();
      assert.equal((await node.end('SIGTERM')).code, 0);
    }
  });

  const installAdvice = (name: string): string =>
    `run "npm install ${name}@${manifest.peerDependencies[name]![1]}" where Dure is installed`;

  test('says how to install the Kubernetes client if it is missing', async () => {
    const words = ['autoscale', '--kubernetes', 'shop', '--node', '127.0.0.1:1'];
    const { code, stderr } = await run([process.execPath, join(installed, manifest.bin.dure!), ...words]);
    assert.equal(code, 1);
    assert.ok(stderr.includes(installAdvice('@kubernetes/client-node')), stderr);
  });

  test('says how to install the S3 client if it is missing', async () => {
    const words = ['backup', 'list', 's3://bucket/prefix', '--s3-endpoint', 'http://127.0.0.1:1'];
    const env = {
      AWS_ACCESS_KEY_ID: 'id',
      AWS_SECRET_ACCESS_KEY: 'secret',
      AWS_EC2_METADATA_DISABLED: 'true',
    };
    const { code, stderr } = await run([process.execPath, join(installed, manifest.bin.dure!), ...words], {
      env,
    });
    assert.equal(code, 1);
    assert.ok(stderr.includes(installAdvice('@aws-sdk/client-s3')), stderr);
  });
});
