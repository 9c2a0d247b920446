/** The chart and the nodes of the previous release, upgraded by the commands of the manual, with the real StatefulSet controller. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Redis } from 'ioredis';
import { skipWithoutApiServer } from '../support/api-server.ts';
import { type ChartReleases, useControlPlane } from '../support/chart-release.ts';
import { addressOf } from '../support/fake-kubelet.ts';
import { installReleased, PREVIOUS_RELEASE, type Release } from './package.ts';

const guide = readFileSync(new URL('../../docs/operating/upgrading.md', import.meta.url), 'utf8');
const members = 'shop-0 shop-1 shop-2 shop-3';

/** Installs a release, and runs the first shell block below a heading of the manual. Data and members must be the same afterwards. */
async function upgrade(cluster: ChartReleases, release: Release, heading: string): Promise<void> {
  async function incrementTo(count: number): Promise<void> {
    const password = await cluster.password();
    const client = new Redis({ host: addressOf('shop-0'), port: cluster.port, password });
    try {
      for (let i = 0; i < 100; i++) assert.equal(await client.incr(`key:${i}`), count);
    } finally {
      client.disconnect();
    }
  }
  const { command } = installReleased(release, join(cluster.directory, `program-${release.commit}`));
  cluster.kubelet.addImage(release.version, command);
  const chart = fileURLToPath(new URL(`../fixtures/charts/${release.commit}.tgz`, import.meta.url));
  await cluster.install({ nodes: 4 }, 'shop', chart);
  await cluster.hasMembers(members);
  const { epoch } = (await cluster.status('shop-0'))!;
  await incrementTo(1);

  await cluster.sh(/```sh\n([^`]*)```/.exec(guide.split(`## ${heading}\n`)[1]!)![1]!);
  for (const pod of members.split(' '))
    assert.notEqual((await cluster.status(pod))!.version, release.version);
  assert.equal((await cluster.status('shop-0'))!.epoch, epoch);
  await incrementTo(2);
}

describe('an upgrade on Kubernetes keeps the data and the members', { skip: skipWithoutApiServer() }, () => {
  const open = useControlPlane();

  it('by a rollout', async (context) =>
    upgrade(await open(context), PREVIOUS_RELEASE, `Upgrading from ${PREVIOUS_RELEASE.version}`));
});
