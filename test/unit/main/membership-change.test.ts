/** `dure node …` against the HTTP server of a fake node. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Topology } from '../../../src/topology/topology.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { withHttpApi } from '../../support/http-api.ts';
import { DURE, run } from '../../support/process.ts';

test('a request that changes nothing does not take the automatic rebalance for its change', async () => {
  const node = new FakeNode(1);
  await withHttpApi(
    async ({ port }) => {
      const {
        read,
        members: [own],
      } = node.topology;
      const members = [{ ...own!, host: '127.0.0.1', httpPort: port }];
      const change = { kind: 'rebalance', id: 1, nodes: [], gone: [], epoch: 2, beganAt: 0 } as const;
      node.topology = new Topology({ epoch: 2, phase: 'copy', members, read, other: read, change });
      const command = ['node', 'weight', 'n1', '1', '--no-wait', '--node', `127.0.0.1:${port}`];
      const { stdout, stderr } = await run([...DURE, ...command]);
      assert.equal(stdout + stderr, 'Already in that state; nothing was changed. Epoch 2.\n');
    },
    {},
    node,
  );
});
