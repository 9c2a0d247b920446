/** The routes that only the guided tours use: who may call them, and what they accept. */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { HttpServer } from '../../../src/http/http-server.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';
import { idleRespServer } from '../../support/http-api.ts';
import { sendRaw } from '../../support/http-raw.ts';
import { EngineWorld } from '../engine/engine-world.ts';

const users = { admin: '~* +@all', reader: '~* +@read', confined: '~app:* +@all' } as const;

function loginOf(user: string): Readonly<Record<string, string>> {
  return { authorization: `Basic ${btoa(`${user}:secret`)}` };
}

describe('routes of the guided tours', () => {
  const node = new FakeNode();
  const storage = new EngineWorld(1).open();
  const proxied: (readonly unknown[])[] = [];
  const faultInjector = {
    isAvailable: true,
    state: { faults: {} },
    beginTour: async () => undefined,
    recordKeys: (): void => {},
    inject: (): void => {},
    proxy: async (_member: unknown, ...request: readonly unknown[]) => {
      proxied.push(request);
      return { status: 200, text: '{}' };
    },
  };
  let server: HttpServer;
  let port: number;

  before(async () => {
    const { dispatcher, client } = fakeServer(node);
    for (const [name, rules] of Object.entries(users)) {
      client.askArgs(['acl', 'setuser', name, 'on', '>secret', ...rules.split(' ')]);
    }
    client.askArgs(['acl', 'setuser', 'default', 'resetpass', '>other']);
    const sources = {
      node,
      respServer: idleRespServer(),
      version: '1',
      fault: () => undefined,
      drain: async () => 0,
      faultInjector,
      storage,
    };
    server = new HttpServer({ port: 0, commands: dispatcher.context }, sources, LOG_SILENT);
    port = await server.listen();
  });
  after(() => server.close());

  const inspect = async (body: object, login = loginOf('admin')): Promise<number> => {
    const headers = { 'content-type': 'application/json', ...login };
    return (await sendRaw(port, '/app/storage', { method: 'POST', headers, body: JSON.stringify(body) }))
      .status;
  };
  const statusOf = async (id: string, headers = loginOf('reader')): Promise<number> =>
    (await sendRaw(port, `/app/nodes/${id}/status`, { headers })).status;
  const requests = [{ action: 'trace', keys: ['k'] }, { action: 'versions', key: 'k' }, { action: 'flush' }];

  test('storage is shown only under "dure dev", to an administrator on the same origin', async (t) => {
    const flush = t.mock.method(storage, 'flushMemtable', (done: () => void) => done());
    for (const body of requests) {
      assert.equal(await inspect(body, {}), 401);
      assert.equal(await inspect(body, loginOf('reader')), 403);
      assert.equal(await inspect(body, { ...loginOf('admin'), origin: 'https://other.example' }), 403);
      faultInjector.isAvailable = false;
      assert.equal(await inspect(body), 404);
      faultInjector.isAvailable = true;
      assert.equal(flush.mock.callCount(), 0);
      assert.equal(await inspect(body), 200);
    }
    assert.equal(flush.mock.callCount(), 1);
  });

  test('only an administrator begins a tour, under "dure dev", and not while another runs', async (t) => {
    const begin = t.mock.method(faultInjector, 'beginTour');
    const request = async (headers: Readonly<Record<string, string>>): Promise<number> =>
      (await sendRaw(port, '/app/tour', { method: 'POST', headers })).status;
    assert.equal(await request({}), 401);
    assert.equal(await request(loginOf('reader')), 403);
    assert.equal(await request({ ...loginOf('admin'), origin: 'https://other.example' }), 403);
    faultInjector.isAvailable = false;
    assert.equal(await request(loginOf('admin')), 404);
    faultInjector.isAvailable = true;
    assert.equal(begin.mock.callCount(), 0);
    assert.equal(await request(loginOf('admin')), 503);
    assert.deepEqual(begin.mock.calls[0]!.arguments, [loginOf('admin').authorization]);
  });

  test('the user must be allowed to read each key', async () => {
    const login = loginOf('confined');
    assert.equal(await inspect({ action: 'trace', keys: ['app:1'] }, login), 200);
    assert.equal(await inspect({ action: 'trace', keys: ['app:1', 'k'] }, login), 403);
    assert.equal(await inspect({ action: 'versions', key: 'k' }, login), 403);
  });

  test('malformed and oversized requests are rejected', async () => {
    const bodies = [
      {},
      { action: 'compact' },
      { action: 'trace', keys: new Array(201).fill('k') },
      { action: 'versions', key: 'k'.repeat(257) },
    ];
    for (const body of bodies) assert.equal(await inspect(body), 400);
  });

  test('the status of a member is proxied only under "dure dev", after a login', async () => {
    assert.equal(await statusOf(node.id, {}), 401);
    assert.equal(await statusOf('nobody'), 404);
    faultInjector.isAvailable = false;
    assert.equal(await statusOf(node.id), 404);
    faultInjector.isAvailable = true;
    assert.equal(await statusOf(node.id), 200);
    assert.deepEqual(proxied, [['/status', undefined, undefined]]);
  });
});
