/** Routes that need no login show no part of a key name; an administrator sees the prefixes, also on the page and in `dure status`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { createNode } from '../../../embed/index.ts';
import { runStatus } from '../../../src/main/cli/status.ts';
import type { SiblingsStatus } from '../../../src/node/api/status.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';
import { type HttpApi, type HttpApiOptions, withHttpApi } from '../../support/http-api.ts';
import { freePortBase } from '../../support/ports.ts';
import { until } from '../../support/wait.ts';

function basic(user: string, password: string): { readonly authorization: string } {
  return { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}` };
}

const siblings: SiblingsStatus = {
  ...{ reads: 1, writes: 1, refused: 1, refusedAgoMs: null, refusedWhy: 'it is full', valuesMax: 32 },
  ...{ valuesMost: 2, actorsMost: 2, rowBytesMost: 100, readsByValues: [0, 1], readsValuesSum: 2 },
  ...{ refusedPrefix: 'private1:', valuesMostPrefix: 'private2:', actorsMostPrefix: 'private3:' },
};

test('/status hides prefixes in fields and reasons from all but administrators', async () => {
  const node = new FakeNode();
  const { client } = fakeServer(node);
  client.ask('acl setuser admin on >a ~* +@all');
  client.ask('acl setuser app on >b ~app:* +@read +@write');
  const others = [{}, basic('app', 'b'), basic('admin', 'wrong')];
  const check = async (ask: (path: string, init: RequestInit) => Promise<Response>): Promise<void> => {
    for (const finding of [{ refusedAgoMs: 10 }, { valuesMost: 31 }, { actorsMost: 100_000 }]) {
      const unsafeUpdates = [{ family: 'lock', count: 1, prefix: 'private4:' }] as const;
      node.statusParts = { siblings: { ...siblings, ...finding }, unsafeUpdates };
      const full = await (await ask('/status', { headers: basic('admin', 'a') })).text();
      assert.equal(full.match(/private\d:/g)?.length, 5, 'four fields and one reason');
      for (const headers of others) {
        const text = await (await ask('/status', { headers })).text();
        assert.equal(text, full.replace(/private\d:/g, '<hidden>'));
      }
    }
  };
  client.ask('acl setuser default resetpass >secret');
  await withHttpApi(({ ask }) => check(ask), {}, node);
});

test('/status hides prefixes from a caller that protected mode refuses, and not from a peer', async () => {
  const node = new FakeNode();
  node.statusParts = { siblings };
  const tls: HttpApiOptions['tls'] = (serve) => (socket) =>
    serve(Object.defineProperty(socket, 'remoteAddress', { value: '::ffff:10.1.2.3' }));
  for (const isPeer of [false, true]) {
    const check = async ({ ask }: HttpApi): Promise<void> =>
      assert.equal((await (await ask('/status')).text()).includes('private1:'), isPeer);
    await withHttpApi(check, { tls, isFromPeer: () => isPeer }, node);
  }
});

test('a node with a password names keys only after a login: open routes, the page and dure status', async () => {
  const resp = await freePortBase(2);
  const address = `127.0.0.1:${resp + 2000}`;
  // Updates are reported as unsafe only under a weaker policy, and where there is more than one replica.
  const members = [0, 1].map((i) => {
    return { id: `n${i + 1}`, respPort: resp + i, peerPort: resp + 1000 + i, httpPort: resp + 2000 + i };
  });
  const nodes = await Promise.all(
    members.map(({ id }) =>
      createNode({ nodeId: id, memory: true, members, password: 'secret', policy: 'PA/EC' }),
    ),
  );
  const redis = new Redis({ host: '127.0.0.1', port: resp + 1, password: 'secret' });
  const get = async (path: string, headers = {}, port = resp + 2000): Promise<string> =>
    (await fetch(`http://127.0.0.1:${port}${path}`, { headers })).text();
  const status = async (environment: NodeJS.ProcessEnv): Promise<string> => {
    let text = '';
    const options = { node: address, config: '', dataDir: 'none', environment };
    const out = {
      write(more: string): void {
        text += more;
      },
    };
    await runStatus({ ...options, json: true, check: false, watchSeconds: undefined }, out, out);
    return text;
  };
  try {
    for (const node of nodes) assert.ok(await node.linked(120_000));
    await redis.set('private:lock', 'x', 'NX');
    await redis.call('DURE.POLICY', 'SET', 'private-rule:', 'PC/EC');
    const open = ['/status', '/app/look', '/metrics', '/members', '/v1/topology', '/openapi.json'];
    for (const path of [...open, '/health/live', '/health/ready']) {
      for (const { httpPort } of members) {
        assert.doesNotMatch(await get(path, {}, httpPort), /private[:-]/, path);
        assert.doesNotMatch(await get(path, basic('default', 'wrong'), httpPort), /private[:-]/, path);
      }
    }
    assert.match(await get('/app/look', basic('default', 'wrong')), /"locked":"unauthorized"/);
    // A node that responds slowly is omitted from a result, so each request is repeated until the advice appears.
    const advice = async (fetchText: () => Promise<string>): Promise<string> => {
      let text = '';
      await until(async () => {
        text = await fetchText();
        return text.includes('policy set');
      }, 'the advice');
      return text;
    };
    for (const environment of [{}, { DURE_PASSWORD: 'wrong' }]) {
      const text = await advice(() => status(environment));
      assert.match(text, /policy set PREFIX PC\/EC/);
      assert.doesNotMatch(text, /private:/);
    }
    for (const fetchText of [
      () => get('/app/look', basic('default', 'secret')),
      () => status({ DURE_PASSWORD: 'secret' }),
    ]) {
      await until(
        async () => (await fetchText()).includes('policy set private: PC/EC'),
        'the prefix after a login',
      );
    }
  } finally {
    redis.disconnect();
    await Promise.all(nodes.map((node) => node.close()));
  }
});
