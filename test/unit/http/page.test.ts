/** The routes of the status page: who gets it, what it may do, and its size. */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { HttpServer } from '../../../src/http/http-server.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { idleRespServer } from '../../support/http-api.ts';
import { type RawAnswer, sendRaw } from '../../support/http-raw.ts';

const asBrowser = { accept: 'text/html,application/xhtml+xml,*/*;q=0.8' };

describe('routes of the page', () => {
  let server: HttpServer;
  let port: number;
  const authorizations: (string | undefined)[] = [];
  const injected: string[] = [];
  const proxied: (readonly unknown[])[] = [];
  const faultInjector = {
    isAvailable: true,
    state: { faults: {} },
    beginTour: async () => undefined,
    recordKeys: (): void => {},
    inject: (id: string, fault: string): void => void injected.push(`${fault} ${id}`),
    proxy: async (...request: readonly unknown[]) => {
      proxied.push(request);
      return { status: 200, text: '{"results":[]}' };
    },
  };

  before(async () => {
    const overview = async (authorization: string | undefined): Promise<object> => {
      authorizations.push(authorization);
      return { node: 'a' };
    };
    const sources = {
      node: new FakeNode(),
      respServer: idleRespServer(),
      version: '1',
      fault: () => undefined,
      overview,
      faultInjector,
    };
    server = new HttpServer({ port: 0 }, { ...sources, drain: async () => 0 }, LOG_SILENT);
    port = await server.listen();
  });
  after(() => server.close());

  const ask = (path: string, headers: Readonly<Record<string, string>> = {}): Promise<RawAnswer> =>
    sendRaw(port, path, { headers });

  test('a browser gets the page, and other clients get 404', async () => {
    const page = await ask('/', asBrowser);
    assert.equal(page.status, 200);
    assert.match(page.text, /^<!doctype html>/);
    for (const accept of ['*/*', 'application/json', '']) {
      const response = await ask('/', { accept });
      assert.equal(response.status, 404);
      assert.equal((JSON.parse(response.text) as { code: string }).code, 'no-such-page');
    }
  });

  test('a cross-site link opens the page, and a cross-site request or frame is refused', async () => {
    const visit = {
      'sec-fetch-site': 'cross-site',
      'sec-fetch-mode': 'navigate',
      'sec-fetch-dest': 'document',
    };
    assert.equal((await ask('/', { ...asBrowser, ...visit })).status, 200);
    assert.equal((await ask('/', { ...asBrowser, ...visit, 'sec-fetch-dest': 'iframe' })).status, 403);
    assert.equal((await ask('/', { ...asBrowser, ...visit, host: 'evil.example' })).status, 421);
    for (const path of ['/app/look', '/app/page/style.css', '/v1/keys']) {
      assert.equal((await ask(path, visit)).status, 403, path);
      assert.equal((await ask(path, { origin: 'https://evil.example' })).status, 403, path);
    }
  });

  test('the content security policy allows only local scripts, and no framing', async () => {
    const { headers } = await ask('/', asBrowser);
    const policy = String(headers['content-security-policy']);
    assert.match(policy, /default-src 'none'/);
    assert.match(policy, /frame-ancestors 'none'/);
    assert.doesNotMatch(policy, /unsafe|https?:|\*/);
  });

  test('every module that the page imports is served, in under 150 kB compressed', async () => {
    const { text } = await ask('/', asBrowser);
    const { imports } = JSON.parse(/<script type="importmap">(.*?)<\/script>/.exec(text)![1]!) as {
      imports: Record<string, string>;
    };
    const waiting = [...text.matchAll(/(?:src|href)="(app\/[^"]+)"/g)].map(([, path]) => `/${path}`);
    const seen = new Map<string, number>();
    for (let path = waiting.pop(); path !== undefined; path = waiting.pop()) {
      if (seen.has(path)) continue;
      const file = await ask(path);
      assert.equal(file.status, 200, path);
      const zipped = await ask(path, { 'accept-encoding': 'gzip' });
      seen.set(path, Number(zipped.headers['content-length']));
      for (const [, name] of file.text.matchAll(/\b(?:from|import)\s*["']([\w./-]+)["']/g)) {
        const target: string | undefined = name!.startsWith('.')
          ? new URL(name!, `http://x${path}`).pathname
          : imports[name!];
        assert.ok(target !== undefined, `${path} imports ${name}`);
        waiting.push(target.replace(/^\.\//, '/'));
      }
    }
    assert.ok(seen.size > 12, [...seen.keys()].join(' '));
    const bytes = [...seen.values()].reduce((sum, each) => sum + each, 0);
    assert.ok(bytes > 10_000 && bytes < 150_000, `${bytes} bytes compressed`);
  });

  test('no other file is served', async () => {
    const paths = [
      'src/main/cli.ts',
      'package.json',
      'page/../package.json',
      'page/%2e%2e/package.json',
      'lib/fastify',
    ];
    for (const path of paths) assert.equal((await ask(`/app/${path}`)).status, 404, path);
  });

  test('only data requests are proxied to the other nodes of "dure dev"', async () => {
    const { id } = new FakeNode();
    const send = async (path: string, more: Readonly<Record<string, string>> = {}): Promise<RawAnswer> => {
      const headers = { 'content-type': 'application/json', authorization: 'Bearer secret', ...more };
      return sendRaw(port, `/app/nodes/${path}`, { method: 'POST', headers, body: '{"operations":[]}' });
    };
    const { status, text } = await send(`${id}/batch?consistency=PC%2FEC`);
    assert.deepEqual([status, text], [200, '{"results":[]}']);
    const [[member, ...request]] = proxied as [[{ id: string }, ...unknown[]]];
    assert.equal(member.id, id);
    assert.deepEqual(request, ['/v1/batch?consistency=PC%2FEC', { operations: [] }, 'Bearer secret']);
    for (const path of [`${id}/drain`, `${id}/..%2Frepair`, 'nobody/batch', '127.0.0.1:1/batch']) {
      assert.equal((await send(path)).status, 404, path);
    }
    assert.equal((await send(`${id}/batch`, { origin: 'https://evil.example' })).status, 403);
    faultInjector.isAvailable = false;
    assert.equal((await send(`${id}/batch`)).status, 404);
    faultInjector.isAvailable = true;
    assert.equal(proxied.length, 1);
  });

  test('faults can be injected only from the same origin, and only under "dure dev"', async () => {
    const send = async (body: object, more: Readonly<Record<string, string>> = {}): Promise<number> => {
      const headers = { 'content-type': 'application/json', ...more };
      return (await sendRaw(port, '/app/nodes', { method: 'POST', headers, body: JSON.stringify(body) }))
        .status;
    };
    const kill = { id: new FakeNode().id, treatment: 'kill' };
    assert.equal(await send(kill), 204);
    assert.equal(await send(kill, { origin: 'https://evil.example' }), 403);
    assert.equal(await send(kill, { 'sec-fetch-site': 'same-site' }), 403);
    assert.equal(await send({ ...kill, id: 'nobody' }), 400);
    assert.equal(await send({ ...kill, treatment: 'SIGKILL' }), 400);
    assert.equal(await send({ treatment: 'add' }), 204);
    faultInjector.isAvailable = false;
    assert.equal(await send(kill), 404);
    assert.deepEqual(injected, [`kill ${kill.id}`, 'add ']);
  });

  test("the overview gets the caller's credentials, and is not cached", async () => {
    authorizations.length = 0;
    await ask('/app/look');
    const { headers } = await ask('/app/look', { authorization: 'Bearer secret' });
    assert.deepEqual(authorizations, [undefined, 'Bearer secret']);
    assert.equal(headers['cache-control'], 'no-store');
  });
});
