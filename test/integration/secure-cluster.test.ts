/**
 * A cluster from the files of `dure config init`, with the client settings that the command prints. It then follows
 * docs/operating/security.md to rotate the password and the CA, and gains a node.
 */

import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import {
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Redis } from 'ioredis';
import { textOf } from '../support/guide.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, type ProcessResult, run, TestProcess } from '../support/process.ts';
import { CLIENT_ENV, hasClient } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const timeoutMs = 60_000;
const skipPython =
  !hasClient('redis-py') && 'SKIPPED: redis-py is not installed (node scripts/ensure-tools.ts)';

const tryInJavaScript = `
await redis.set('greeting', 'hello');
console.log(await redis.get('greeting'), await redis.flushall().catch(({ message }) => message));
process.exit();`;

/** For each library: how to run a program, and what follows the printed settings in it. */
const libraries = {
  ioredis: { program: process.execPath, file: 'ioredis.mjs', code: tryInJavaScript },
  'node-redis': {
    program: process.execPath,
    file: 'node-redis.mjs',
    code: tryInJavaScript.replace('flushall', 'flushAll'),
  },
  'redis-py': {
    program: 'python3',
    file: 'application.py',
    code: `
redis.set('greeting', 'hello')
try:
    redis.flushall()
except Exception as error:
    print(redis.get('greeting').decode(), error)`,
  },
} as const;

/** Adds members to a set without pause until its input ends, and prints the count after each hundred and at the end. A failed call ends it. */
const load = `
let isRunning = true;
process.stdin.on('end', () => { isRunning = false; }).resume();
let count = 0;
while (isRunning) {
  await redis.sadd(process.argv[2], count);
  if (++count % 100 === 0) console.log(count);
}
console.log(count);
redis.disconnect();`;

describe('a cluster from dure config init', () => {
  const root = mkdtempSync(join(tmpdir(), 'dure-secure-cluster-'));
  const started: TestProcess[] = [];
  const nodes: TestProcess[] = [];
  let base = 0;
  let printed = '';
  let password = '';

  const read = (path: string): string => readFileSync(join(root, path), 'utf8');
  const write = (path: string, text: string): void => writeFileSync(join(root, path), text);
  /** The second node has a name, so that both kinds of host are verified. */
  const hostOf = (index: number): string => (index === 1 ? 'localhost' : '127.0.0.1');
  const hosts = (count: number): string[] =>
    Array.from({ length: count }, (_, i) => `${hostOf(i)}:${base + i}`);
  const settingsOf = (library: string): string =>
    printed.split(`--- ${library} ---\n`)[1]!.split('\n--- ')[0]!;

  function spawn(argv: readonly string[], cwd: string, env: Record<string, string> = {}): TestProcess {
    started.push(new TestProcess(argv, { cwd: join(root, cwd), env }));
    return started.at(-1)!;
  }

  const dure = (...words: string[]): Promise<ProcessResult> => run([...DURE, ...words], { cwd: root });

  async function succeed(...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await dure(...words);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }

  /** A node sees only the copy of its own folder. */
  function install(index: number): void {
    cpSync(join(root, `shop/n${index + 1}`), join(root, `host${index}`), { recursive: true });
  }

  function start(index: number): TestProcess {
    nodes[index] = spawn([...DURE, 'start', '--config', `host${index}/node.yaml`], '.');
    return nodes[index];
  }

  async function untilReady(index: number): Promise<void> {
    await nodes[index]!.waitForRedisPort(timeoutMs);
    const url = `http://${hostOf(index)}:${base + index + 2000}/health/ready?rebuilt=true`;
    await until(
      async () => (await fetch(url, { method: 'HEAD' })).ok,
      `readiness of node ${index}`,
      timeoutMs,
    );
  }

  async function restart(index: number): Promise<void> {
    assert.equal((await nodes[index]!.end()).code, 0);
    start(index);
    await untilReady(index);
  }

  /** @param holds gets the output on one line */
  async function untilStatus(holds: (text: string) => boolean): Promise<void> {
    let text = '';
    const check = async (): Promise<boolean> => {
      text = (await dure('status', '--config', 'host0/node.yaml')).stdout.replaceAll(/\s+/g, ' ');
      return holds(text);
    };
    await until(check, () => text, timeoutMs);
  }

  /** Runs a command as `default`, on a new connection. */
  async function command(index: number, secret: string, line: string): Promise<unknown> {
    const tls = { ca: read('client/authority.crt') };
    const redis = new Redis({
      host: hostOf(index),
      port: base + index,
      password: secret,
      tls,
      retryStrategy: null,
    });
    const failed = new Promise((_, reject) => redis.on('error', reject));
    const [name, ...args] = line.split(' ');
    return Promise.race([failed, redis.call(name!, ...args)]).finally(() => redis.disconnect());
  }

  /** Returns, for each of the first three nodes, whether it accepts a password. */
  function acceptance(secret: string): Promise<boolean[]> {
    const isAccepted = (index: number): Promise<boolean> =>
      command(index, secret, 'PING').then(
        () => true,
        (error: Error) => (/WRONGPASS/.test(error.message) ? false : Promise.reject(error)),
      );
    return Promise.all([0, 1, 2].map(isAccepted));
  }

  function startLoad(key: string, secret: string): TestProcess {
    write('client/load.mjs', settingsOf('ioredis') + load);
    return spawn([process.execPath, 'load.mjs', key], 'client', { DURE_PASSWORD: secret });
  }

  async function untilProgress(client: TestProcess): Promise<void> {
    const { length } = client.stdout;
    await until(
      () => client.stdout.length > length || client.ended,
      () => `progress: ${client.stderr}`,
      timeoutMs,
    );
    assert.ok(!client.ended, client.stderr);
  }

  /** Checks that every call succeeded, and that no write is lost. */
  async function endLoad(client: TestProcess, key: string): Promise<void> {
    await untilProgress(client);
    client.child.stdin!.end();
    const { code, stdout, stderr } = await client.finished(timeoutMs);
    assert.equal(code, 0, stderr);
    assert.doesNotMatch(stderr, /WRONGPASS|NOAUTH|certificate/);
    assert.equal(await command(0, password, `SCARD ${key}`), Number(stdout.trim().split('\n').at(-1)));
  }

  before(async () => {
    base = await freePortBase(4);
    printed = await succeed('config', 'init', 'shop', ...hosts(3), '--cluster-name', 'shop');
    password = read('shop/password').trim();
    mkdirSync(join(root, 'client'));
    write('client/authority.crt', read('shop/authority.crt'));
    symlinkSync(
      fileURLToPath(new URL('../../node_modules', import.meta.url)),
      join(root, 'client/node_modules'),
    );
    for (const index of [0, 1, 2]) {
      install(index);
      start(index);
    }
    await Promise.all([0, 1, 2].map(untilReady));
    await command(0, password, /ACL SETUSER .*/.exec(printed)![0].replace('PASSWORD', 'app-secret'));
  });
  after(async () => {
    await Promise.all(started.map((each) => each.end('SIGKILL')));
    rmSync(root, { recursive: true, force: true, maxRetries: 3 });
  });

  for (const [library, { program, file, code }] of Object.entries(libraries)) {
    it(`serves ${library} with the printed settings and the printed user`, {
      skip: library === 'redis-py' && skipPython,
    }, async () => {
      await command(0, password, 'DEL greeting');
      write(`client/${file}`, settingsOf(library) + code);
      const env = { ...CLIENT_ENV, DURE_USER: 'app', DURE_PASSWORD: 'app-secret' };
      const { stdout, stderr } = await spawn([program, file], 'client', env).finished(timeoutMs);
      assert.equal(stderr, '');
      assert.match(stdout, /^hello .*app has no permissions to run the 'flushall' command/);
      assert.equal(await command(2, password, 'GET greeting'), 'hello');
    });
  }

  it('rotates the password under load, as the manual says', async () => {
    const section = /### Rotating the password\n(.*?)\n## /s.exec(textOf('docs/operating/security.md'))![1]!;
    const [old, next] = [password, 'the-new-password'];
    const [first, last] = [...section.matchAll(/^\d\. .*`(ACL SETUSER .*?)`/gm)].map(([, line]) =>
      line!.replace('OLD', old).replace('NEW', next),
    );
    const [all, none] = [
      [true, true, true],
      [false, false, false],
    ];
    const oldClient = startLoad('old', old);
    await untilProgress(oldClient);
    assert.deepEqual(await acceptance(next), none);

    await command(0, old, first!);
    const newClient = startLoad('new', next);
    for (const file of globSync(['shop/**/password', 'host*/password'], { cwd: root }))
      write(file, `${next}\n`);
    password = next;
    for (const index of [0, 1, 2]) {
      await Promise.all([oldClient, newClient].map(untilProgress));
      await restart(index);
      assert.deepEqual([await acceptance(old), await acceptance(next)], [all, all]);
      if (index === 0)
        await untilStatus((text) =>
          text.includes('configuration of n1 differs from the cluster in password'),
        );
    }
    await endLoad(oldClient, 'old');

    await untilStatus((text) => text.includes('All is well') && !text.includes('differs from the cluster'));
    await command(1, next, last!);
    assert.deepEqual([await acceptance(old), await acceptance(next)], [none, all]);
    await endLoad(newClient, 'new');
  });

  it('admits a further host over HTTPS, with the current password only', async () => {
    await succeed('config', 'init', 'shop', ...hosts(4));
    assert.match(read('shop/n4/node.yaml'), /join:\n {2}- https:/);
    install(3);
    write('host3/password', 'a-former-password');
    assert.match((await start(3).finished(timeoutMs)).stderr, /the cluster has a different password/);
    install(3);
    start(3);
    await untilReady(3);
    assert.equal(await command(3, 'the-new-password', 'GET greeting'), 'hello');
  });

  it('locks out a leaked password at once, as the manual says', async () => {
    const advice = /has leaked, begin with `(.*?)`.*?run `(.*?)`/s.exec(
      textOf('docs/operating/security.md'),
    )!;
    const leaked = password;
    const client = startLoad('leaked', leaked);
    await untilProgress(client);
    password = 'the-third-password';
    await command(0, leaked, advice[1]!.replace('NEW', password));
    for (const index of nodes.keys()) await command(index, password, advice[2]!);
    await client.waitForOutput(/WRONGPASS/, timeoutMs);
    await client.end();
    assert.deepEqual(await acceptance(leaked), [false, false, false]);
  });

  it('shows each step of replacing the CA in dure status', async () => {
    await succeed('config', 'init', 'next', ...hosts(4));
    const [old, next] = [read('shop/authority.crt'), read('next/authority.crt')];
    const nameOf = (pem: string): string => {
      const { subject, fingerprint256 } = new X509Certificate(pem);
      return `"${subject}" (${fingerprint256.slice(0, 17)})`;
    };
    const shows = (use: string) => (text: string) =>
      text
        .trimEnd()
        .endsWith(`CA for peers on n1, n2, n3, n4: ${use} CA for clients on n1, n2, n3, n4: ${use}`);
    const trust = (pem: string): void => {
      for (const file of globSync(['client/authority.crt', 'host*/authority.crt'], { cwd: root }))
        write(file, pem);
    };
    await untilStatus(shows(nameOf(old)));
    trust(old + next);
    await untilStatus(shows(`${nameOf(old)}; also trusts ${nameOf(next)}`));
    for (const index of nodes.keys())
      for (const file of ['node.crt', 'node.key'])
        write(`host${index}/${file}`, read(`next/n${index + 1}/${file}`));
    await untilStatus(shows(`${nameOf(next)}; also trusts ${nameOf(old)}`));
    // A restart makes new peer connections, with only the new CA.
    trust(next);
    await restart(2);
    assert.equal(await command(2, password, 'GET greeting'), 'hello');
  });
});
