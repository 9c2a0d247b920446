/** `POST /v1/nodes/:id/drain` drains only the receiving node, and responds afterwards. Also covers how the server closes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';
import { problemOf } from '../../support/http-raw.ts';
import { until } from '../../support/wait.ts';

function drain(api: HttpApi, id: string, body?: unknown): Promise<Response> {
  const path = `/v1/nodes/${id}/drain`;
  if (body === undefined) return api.ask(path, { method: 'POST' });
  const headers = { 'content-type': 'application/json' };
  return api.ask(path, { method: 'POST', headers, body: JSON.stringify(body) });
}

describe('POST /v1/nodes/:id/drain', () => {
  it('drains the receiving node with the requested grace period, and responds when it is drained', async () => {
    const graces: number[] = [];
    const onDrain = async (graceMs: number): Promise<number> => {
      graces.push(graceMs);
      await new Promise((next) => setTimeout(next, 30));
      return 3;
    };
    await withHttpApi(
      async (api) => {
        for (const body of [undefined, {}, { graceMs: 250 }]) {
          const from = performance.now();
          const response = await drain(api, 'n1', body);
          assert.deepEqual(
            [response.status, await response.json()],
            [200, { node: 'n1', drained: true, unfinished: 3 }],
          );
          assert.ok(performance.now() - from >= 25, 'the response follows the drain');
        }
      },
      {},
      undefined,
      onDrain,
    );
    assert.deepEqual(graces, [0, 0, 250]);
  });

  it("is refused for another member, with that member's address, and for an unknown node", () =>
    withHttpApi(async (api) => {
      const other = api.node.topology.members.find(({ id }) => id !== 'n1')!;
      const problem = await problemOf(api.port, `/v1/nodes/${other.id}/drain`, { method: 'POST' });
      assert.deepEqual([problem.status, problem.code, problem.outcome], [400, 'invalid', 'fail']);
      assert.match(problem.detail, new RegExp(`http://127\\.0\\.0\\.1:${other.httpPort};`));
      const unknown = await problemOf(api.port, '/v1/nodes/n99/drain', { method: 'POST' });
      assert.match(unknown.detail, /n99 is not a member/);
    }));

  it('refuses an invalid grace period, and unknown fields, methods and parameters', () =>
    withHttpApi(async (api) => {
      for (const body of [{ graceMs: 45_001 }, { graceMs: -1 }, { graceMs: 1.5 }, { grace: 1 }]) {
        assert.equal((await drain(api, 'n1', body)).status, 400);
      }
      assert.equal((await api.ask('/v1/nodes/n1/drain')).status, 405);
      assert.equal((await api.ask('/v1/nodes/n1/drain?now', { method: 'POST' })).status, 400);
    }));

  it('requires the password, and is served without the data API', () =>
    withHttpApi(
      async (api) => {
        assert.equal((await drain(api, 'n1')).status, 401);
        const headers = { authorization: 'Bearer secret' };
        assert.equal((await api.ask('/v1/nodes/n1/drain', { method: 'POST', headers })).status, 200);
      },
      { api: false, password: 'secret' },
    ));
});

describe('a closing server', () => {
  it('completes a request in flight, and aborts one that takes longer than a second', async () => {
    for (const [takesMs, completes] of [
      [300, true],
      [5000, false],
    ] as const) {
      const timers: NodeJS.Timeout[] = [];
      const slow = (): Promise<number> =>
        new Promise((next) => timers.push(setTimeout(() => next(0), takesMs)));
      let response: Promise<Response | undefined> | undefined;
      let from = 0;
      await withHttpApi(
        async (api) => {
          response = drain(api, 'n1').catch(() => undefined);
          await until(() => timers.length > 0, 'the request has arrived');
          from = performance.now();
        },
        {},
        undefined,
        slow,
      );
      const tookMs = performance.now() - from;
      assert.equal((await response)?.status, completes ? 200 : undefined);
      assert.ok(tookMs < 1900, `closed after ${tookMs} ms`);
      for (const timer of timers) clearTimeout(timer);
    }
  });

  it('does not wait for idle connections', async () => {
    let from = 0;
    await withHttpApi(async (api) => {
      // fetch keeps its connections.
      await (await api.ask('/health/live')).text();
      from = performance.now();
    });
    assert.ok(performance.now() - from < 500);
  });
});
