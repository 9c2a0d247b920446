/** What a new pod does with the volume of its predecessor, on real nodes in this process and their directories. */

import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { createNode, type EmbeddedNode } from '../../../embed/index.ts';
import { httpCall, readBodyText } from '../../../src/http/client/http-call.ts';
import { emptyIfLeft } from '../../../src/main/cli/pod-start.ts';
import { freePortBase } from '../../support/ports.ts';
import { until } from '../../support/wait.ts';

describe('a new pod', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-pod-start-'));
  after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));

  const check = (id: string): Promise<boolean> =>
    emptyIfLeft({ id, dataDir: join(directory, id) }, { write: () => true });

  test('empties the volume of a node that left, and no other', async () => {
    const base = await freePortBase(2);
    const ports = (i: number) => ({ peer: base + i, http: base + i + 2000 });
    const address = `127.0.0.1:${base + 2000}`;
    const bootstrapNode = await createNode({
      nodeId: 'shop-0',
      dataDir: join(directory, 'shop-0'),
      ports: ports(0),
      standalone: false,
      newCluster: true,
    });
    let joined: EmbeddedNode<unknown> | undefined;
    try {
      const options = {
        nodeId: 'shop-1',
        dataDir: join(directory, 'shop-1'),
        ports: ports(1),
        join: [address],
      };
      joined = await createNode(options);
      const members = (): string =>
        bootstrapNode
          .status()
          .members.map(({ id }) => id)
          .join(' ');
      await until(async () => {
        // Retry while the previous change is in progress.
        const response = await httpCall(address, '/v1/nodes/shop-1/leave', {
          method: 'POST',
          timeoutMs: 2000,
        });
        await readBodyText(response);
        return response.status < 300;
      }, members);
      await until(() => members() === 'shop-0', members);
      // The leaving node learns this a moment later.
      const leaver = joined;
      await until(() => leaver.status().members.every(({ id }) => id !== 'shop-1'), members);
      await joined.close();
    } finally {
      await joined?.close();
      await bootstrapNode.close();
    }
    assert.equal(await check('shop-0'), false);
    assert.ok(existsSync(join(directory, 'shop-0', 'identity.json')));
    mkdirSync(join(directory, 'shop-1', 'lost+found'));
    assert.equal(await check('shop-1'), true);
    assert.deepEqual(readdirSync(join(directory, 'shop-1')), ['lost+found']);
    assert.equal(await check('shop-1'), false);
  });

  test('resumes an interrupted clean-up', async () => {
    mkdirSync(join(directory, 'shop-2', 'left'), { recursive: true });
    assert.equal(await check('shop-2'), true);
    assert.deepEqual(readdirSync(join(directory, 'shop-2')), []);
  });
});
