/** The tests that run the `dure` command from its sources. The other process tests may run its bundle. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { LONG_TIMEOUT_FLAGS } from '../support/cluster.ts';
import { freePortBase } from '../support/ports.ts';
import { TestProcess } from '../support/process.ts';
import { RedisClient, show } from '../support/redis-client.ts';

const root = join(import.meta.dirname, '..', '..');

describe('dure from its sources', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-sources-'));
  after(() => rmSync(directory, { recursive: true, maxRetries: 3 }));

  it('npm start runs three nodes that store keys and run scripts', async (test) => {
    const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    const [program, ...words] = (scripts.start as string).split(' ');
    assert.equal(program, 'node');
    const port = await freePortBase(3);
    const own = ['--port', String(port), '--data-dir', join(directory, 'dev')];
    const dev = new TestProcess([process.execPath, ...words, ...own, ...LONG_TIMEOUT_FLAGS], { cwd: root });
    test.after(() => dev.end());
    await dev.waitForOutput(/Stop: {2}Ctrl-C/);
    const [first, third] = [new RedisClient(port), new RedisClient(port + 2)];
    assert.equal(show(await first.ask(['SET', 'greeting', 'hello'])), '+OK');
    assert.equal(show(await third.ask(['GET', 'greeting'])), '"hello"');
    const script = 'return redis.call("GET", KEYS[1])';
    assert.equal(show(await third.ask(['EVAL', script, '1', 'greeting'])), '"hello"');
    for (const client of [first, third]) client.end();
    assert.equal((await dev.end('SIGINT')).code, 0);
  });

  // The hook names modules that a bundle merges.
  it('dure start opens the peer port only after it has created its listeners', async (test) => {
    const port = await freePortBase(1);
    const hook = join(directory, 'order.mjs');
    writeFileSync(
      hook,
      `import http from 'node:http';
      import { registerHooks } from 'node:module';
      import { Server } from 'node:net';
      const { createServer } = http;
      http.createServer = (...given) => {
        console.error('creates its HTTP server');
        return createServer(...given);
      };
      const { listen } = Server.prototype;
      Server.prototype.listen = function (...given) {
        console.error('listens', given[0]?.port ?? given[0]);
        return listen.apply(this, given);
      };
      registerHooks({
        load(url, context, next) {
          if (/\\/(listeners|http-server)\\.ts$/.test(url)) console.error('loads', url.split('/').at(-1));
          return next(url, context);
        },
      });`,
    );
    const own = ['--ports-resp', String(port), '--data-dir', join(directory, 'alone')];
    // With an empty directory, a node first listens on that port for former members, and admits none.
    const first = new TestProcess([process.execPath, 'src/main/cli.ts', 'start', ...own], { cwd: root });
    test.after(() => first.end('SIGKILL'));
    await first.waitForRedisPort();
    await first.end();
    const argv = [process.execPath, '--import', hook, 'src/main/cli.ts', 'start', ...own];
    const started = new TestProcess(argv, { cwd: root });
    test.after(() => started.end('SIGKILL'));
    await started.waitForOutput(/node-ready/);
    const order = [...started.stderr.matchAll(/^(?:loads|creates|listens) .*$/gm)].map(([line]) => line);
    assert.deepEqual(order.slice(0, 2).sort(), ['loads http-server.ts', 'loads listeners.ts']);
    assert.deepEqual(order.slice(2, 4), ['creates its HTTP server', `listens ${port + 1000}`]);
  });
});
