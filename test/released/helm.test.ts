/** The chart and the nodes of 0.3.0, upgraded by the commands of the manual, with the real StatefulSet controller. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Redis } from 'ioredis';
import { skipWithoutApiServer } from '../support/api-server.ts';
import { useControlPlane } from '../support/chart-release.ts';
import { addressOf } from '../support/fake-kubelet.ts';
import { installReleased, THIRD_RELEASE } from './package.ts';

const guide = readFileSync(new URL('../../docs/operating/upgrading.md', import.meta.url), 'utf8');
const chart = fileURLToPath(new URL(`../fixtures/charts/${THIRD_RELEASE.commit}.tgz`, import.meta.url));
const members = 'shop-0 shop-1 shop-2 shop-3';

describe('an upgrade from 0.3.0 on Kubernetes', { skip: skipWithoutApiServer() }, () => {
  const open = useControlPlane();

  it('keeps the data and the members', async (context) => {
    const cluster = await open(context);
    async function incrementTo(count: number): Promise<void> {
      const client = new Redis({ host: addressOf('shop-0'), port: cluster.port });
      try {
        for (let i = 0; i < 100; i++) assert.equal(await client.incr(`key:${i}`), count);
      } finally {
        client.disconnect();
      }
    }
    const { command } = installReleased(THIRD_RELEASE, join(cluster.directory, 'program'));
    cluster.kubelet.addImage(THIRD_RELEASE.version, command);
    await cluster.install({ nodes: 4 }, 'shop', chart);
    await cluster.hasMembers(members);
    const { epoch } = (await cluster.status('shop-0'))!;
    await incrementTo(1);

    await cluster.sh(/## Upgrading from 0\.3\.0.*?```sh\n([^`]*)```/s.exec(guide)![1]!);
    for (const pod of members.split(' ')) assert.match(cluster.kubelet.pod(pod).output, /upgrade-done/);
    assert.equal((await cluster.status('shop-0'))!.epoch, epoch);
    await incrementTo(2);
  });
});
