/** The HTTP endpoints of the autoscaler: health, metrics and decisions. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Controller } from '../../../src/autoscale/controller.ts';
import { AUTOSCALE_DEFAULTS } from '../../../src/autoscale/settings.ts';
import { AutoscaleEndpoints, listenAddressOf } from '../../../src/autoscaler/endpoints.ts';
import { BUSY_CLUSTER } from '../../support/observation.ts';

describe("the autoscaler's endpoints", () => {
  async function withEndpoints(
    silenceMsMax: number,
    run: (
      ask: (path: string) => Promise<Response>,
      endpoints: AutoscaleEndpoints,
      controller: Controller,
    ) => Promise<void>,
  ): Promise<void> {
    const controller = new Controller({ ...AUTOSCALE_DEFAULTS, growAfterMs: 0 });
    const endpoints = new AutoscaleEndpoints({ log: controller.log, silenceMsMax });
    const port = await endpoints.listen({ host: '127.0.0.1', port: 0 });
    try {
      await run((path) => fetch(`http://127.0.0.1:${port}${path}`), endpoints, controller);
    } finally {
      await endpoints.close();
    }
  }

  test('serve metrics and decisions', async () => {
    await withEndpoints(60_000, async (ask, endpoints, controller) => {
      endpoints.recordPoll(controller.observe(0, BUSY_CLUSTER));
      endpoints.recordAction({ action: 'add', node: 'n4', error: '' });
      const text = await (await ask('/metrics')).text();
      assert.match(text, /^dure_autoscale_nodes 3$/m);
      assert.match(text, /^dure_autoscale_measure\{measure="cpu",of="value"\} 0\.9$/m);
      assert.match(text, /^dure_autoscale_decisions_total\{action="grow"\} 1$/m);
      assert.match(text, /^dure_autoscale_deeds_total\{action="add",outcome="ok"\} 1$/m);
      // A measure that no node reports has no value.
      endpoints.recordPoll(
        controller.observe(1, { ...BUSY_CLUSTER, nodes: [{ ...BUSY_CLUSTER.nodes[0]!, cpu: undefined }] }),
      );
      assert.doesNotMatch(await (await ask('/metrics')).text(), /of="value"/);
      const { decisions } = (await (await ask('/decisions')).json()) as { decisions: { action: string }[] };
      assert.deepEqual(
        decisions.map(({ action }) => action),
        ['grow', 'hold'],
      );
      assert.equal((await ask('/')).status, 404);
      assert.equal((await ask('/health/live')).status, 200);
    });
  });

  test('fail the liveness probe when the last poll is too old', async () => {
    await withEndpoints(-1, async (ask) => {
      assert.equal((await ask('/health/live')).status, 503);
    });
  });

  test('listen on a valid address, and reject any other', () => {
    assert.deepEqual(listenAddressOf(':9371'), { host: '127.0.0.1', port: 9371 });
    assert.deepEqual(listenAddressOf('*:9371'), { host: undefined, port: 9371 });
    assert.deepEqual(listenAddressOf('[::1]:80'), { host: '::1', port: 80 });
    assert.deepEqual(listenAddressOf('0.0.0.0:9371'), { host: '0.0.0.0', port: 9371 });
    for (const invalid of ['9371', 'somewhere:1', '127.0.0.1:70000', '']) {
      assert.throws(() => listenAddressOf(invalid), /expected an address and a port/);
    }
  });
});
