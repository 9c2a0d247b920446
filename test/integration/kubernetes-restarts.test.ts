/**
 * The ways in which Kubernetes stops the pods of the Helm chart, with the real StatefulSet controller: rollouts, a pause,
 * a failed liveness probe, and `helm uninstall`. None may lose data or members, or leave a pod waiting for its grace period.
 */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, test } from 'node:test';
import { Redis } from 'ioredis';
import type { StatusResponse } from '../../src/http/status.ts';
import { skipWithoutApiServer } from '../support/api-server.ts';
import { type ChartReleases, useControlPlane } from '../support/chart-release.ts';
import { addressOf } from '../support/fake-kubelet.ts';
import { DURE, run } from '../support/process.ts';
import { delay } from '../support/wait.ts';

const guide = readFileSync(new URL('../../docs/operating/kubernetes.md', import.meta.url), 'utf8');
const pods = (count: number): string[] => Array.from({ length: count }, (_, ordinal) => `shop-${ordinal}`);
const keys = Array.from({ length: 1000 }, (_, number) => `key:${number}`);

/** Calls `use` for each key, a few at a time, so that a busy machine causes no timeout. */
async function forEachKey(
  cluster: ChartReleases,
  use: (client: Redis, key: string) => Promise<unknown>,
): Promise<void> {
  const client = new Redis({
    host: addressOf('shop-0'),
    port: cluster.port,
    password: await cluster.password(),
  });
  try {
    for (let from = 0; from < keys.length; from += 25)
      await Promise.all(keys.slice(from, from + 25).map((key) => use(client, key)));
  } finally {
    client.disconnect();
  }
}

/** Writes all keys. Returns a function that asserts that none is lost. */
async function write(cluster: ChartReleases, valueBytes = 100): Promise<() => Promise<void>> {
  await forEachKey(cluster, (client, key) => client.set(key, key.padEnd(valueBytes)));
  return async () => {
    let lost = 0;
    await forEachKey(cluster, async (client, key) => {
      if ((await client.get(key)) !== key.padEnd(valueBytes)) lost++;
    });
    assert.equal(lost, 0, 'lost keys');
  };
}

function hasReadAllPartitions(status: StatusResponse | undefined): boolean {
  const past = status?.past;
  return past !== undefined && past.vouched + past.vouchedLoosely === past.partitions;
}

const happened = (cluster: ChartReleases, event: string): Promise<void> =>
  cluster.until(() => cluster.kubelet.events.includes(event), event);

describe('restarts on Kubernetes', { skip: skipWithoutApiServer() }, () => {
  const open = useControlPlane();

  // Each peer then sends at most 10 MB/s, so a rebuild takes at least 1.5 s on any machine.
  const limits = { repairShareMax: 0.01 };
  const slowValueBytes = 30_000;

  test('a rollout with the memory engine deletes a pod only after the previous one has rebuilt', async (context) => {
    const cluster = await open(context);
    await cluster.install({ config: { limits, storage: { engine: 'memory' } } });
    const assertNoneLost = await write(cluster, slowValueBytes);
    const deletions: string[] = [];
    cluster.kubelet.onDeleted = async (pod) => {
      const statuses = await Promise.all(pods(3).map((each) => cluster.status(each)));
      deletions.push(`${pod}: ${statuses.filter(hasReadAllPartitions).length} rebuilt`);
    };
    // So little data could be rebuilt within minReadySeconds.
    await cluster.sh(`kubectl -n data patch statefulset shop -p '{"spec":{"minReadySeconds":0}}'
        kubectl -n data rollout restart statefulset shop`);
    await cluster.rolledOut();
    assert.deepEqual(deletions, ['shop-2: 3 rebuilt', 'shop-1: 3 rebuilt', 'shop-0: 3 rebuilt']);
    await assertNoneLost();
  });

  test('the last copies outlive a rebuild, even if their pods are deleted', async (context) => {
    const cluster = await open(context);
    await cluster.install({
      persistence: { enabled: false },
      config: { limits },
      stop: { waitForMembers: '0s' },
    });
    const assertNoneLost = await write(cluster, slowValueBytes);
    await cluster.sh('kubectl -n data delete pod shop-0');
    await cluster.until(async () => (await cluster.status('shop-0'))?.fault === '', 'the new pod');
    await cluster.sh('kubectl -n data delete pod shop-1 shop-2');
    await cluster.rolledOut();
    // The survivor cannot know that it has every write.
    await cluster.until(
      async () => (await cluster.status('shop-0'))?.lostMajority !== undefined,
      'a refusal',
    );
    const accepted = await run(
      [...DURE, 'node', 'accept-loss', '--yes', '--node', `${addressOf('shop-0')}:${cluster.port + 2000}`],
      { env: { DURE_PASSWORD: await cluster.password() } },
    );
    assert.equal(accepted.code, 0, accepted.stderr);
    await assertNoneLost();
  });

  test('a rollout waits for a broken pod, and repairs it when it is deleted or the wait ends', async (context) => {
    const cluster = await open(context);
    const { kubelet } = cluster;
    /** Stops `shop-0` until it has a template of that revision. */
    const breakUntil = async (revision: string): Promise<void> => {
      kubelet.canRun = ({ metadata }) =>
        metadata!.name !== 'shop-0' || metadata!.annotations!.revision === revision;
      await cluster.sh('kubectl -n data delete pod shop-0');
      kubelet.events.length = 0;
    };
    await cluster.install();
    const assertNoneLost = await write(cluster);

    await breakUntil('second');
    await cluster.upgrade('--set podAnnotations.revision=second --set stop.waitForMembers=2s');
    await happened(cluster, 'deleted shop-2');
    const waiting = kubelet.pod('shop-2');
    await cluster.until(() => waiting.output.includes('waiting for shop-0 to return'), 'a waiting hook');
    await delay(3000);
    assert.equal((await cluster.status('shop-2'))?.fault, '');
    await cluster.sh('kubectl -n data delete pod shop-0');
    await cluster.rolledOut();
    const order = kubelet.events.filter((event) => /^(start|exit) /.test(event));
    assert.deepEqual(order, [
      'start shop-0',
      'exit shop-2 0',
      'start shop-2',
      'exit shop-1 0',
      'start shop-1',
    ]);

    await breakUntil('third');
    await cluster.upgrade('--set podAnnotations.revision=third');
    await cluster.rolledOut();
    await assertNoneLost();
  });

  test('a size below the bootstrap pods pauses the cluster, and any size resumes it', async (context) => {
    const cluster = await open(context);
    const { kubelet } = cluster;
    const five = pods(5).join(' ');
    const scaleIn = async (size: number): Promise<void> => {
      await cluster.scale(size);
      await cluster.until(() => kubelet.pods.length === size, `${size} pods`, 60_000);
    };
    await cluster.install({ nodes: 5 });
    await cluster.hasMembers(five);
    const { epoch } = (await cluster.status('shop-0'))!;
    const assertNoneLost = await write(cluster);

    await cluster.sh(/## Pausing\n(?:[^#\n].*\n|\n)*?```sh\n([^`]*)```/.exec(guide)![1]!);
    assert.deepEqual(kubelet.pods, pods(5));
    const lastExit = kubelet.events.findLastIndex((event) => event.startsWith('exit'));
    assert.equal(kubelet.events.slice(lastExit).filter((event) => event.startsWith('start')).length, 5);
    await assertNoneLost();

    await scaleIn(2);
    await scaleIn(0);
    await cluster.scale(3);
    await cluster.rolledOut();
    await cluster.hasMembers(five);
    assert.equal((await cluster.status('shop-0'))!.epoch, epoch);
    await cluster.scale(6);
    await cluster.hasMembers(pods(6).join(' '));
    await assertNoneLost();
    assert.deepEqual(
      kubelet.events.filter((event) => /^exit .* [^0]\w*$/.test(event)),
      [],
    );
  });

  test('if a scale-in deletes volumes, joined pods transfer their data before a bootstrap pod stops', async (context) => {
    const cluster = await open(context);
    await cluster.install({ nodes: 5, persistence: { whenScaled: 'Delete' } });
    await cluster.hasMembers(pods(5).join(' '));
    const assertNoneLost = await write(cluster);
    await cluster.scale(2);
    await cluster.rolledOut();
    await cluster.hasMembers(pods(3).join(' '));
    await cluster.sh(
      'kubectl -n data wait pvc data-shop-2 data-shop-3 data-shop-4 --for=delete --timeout=2m',
    );
    await cluster.scale(3);
    await cluster.rolledOut();
    await assertNoneLost();
  });

  test('with the memory engine, a paused cluster resumes empty, also if its pods start at different times', async (context) => {
    const cluster = await open(context);
    await cluster.install({ nodes: 4, config: { storage: { engine: 'memory' } } });
    await cluster.hasMembers(pods(4).join(' '));
    await cluster.scale(0);
    await cluster.rolledOut();
    await cluster.scale(2);
    await cluster.until(async () => (await cluster.status('shop-1')) !== undefined, 'a running pod');
    await cluster.scale(4);
    await cluster.rolledOut();
    await cluster.hasMembers(pods(4).join(' '));
    await (await write(cluster))();
  });

  test('a hung node is killed in about half a minute, and uninstalling waits for no member', async (context) => {
    const cluster = await open(context);
    const { kubelet } = cluster;
    await cluster.install();
    kubelet.events.length = 0;
    const frozenAt = performance.now();
    for (const pod of ['shop-1', 'shop-2']) kubelet.pod(pod).freeze();
    // The kubelet does not probe a deleted pod.
    await cluster.sh('kubectl -n data delete pod shop-2 --wait=false');
    await Promise.all(['start shop-1', 'start shop-2'].map((event) => happened(cluster, event)));
    const seconds = (performance.now() - frozenAt) / 1000;
    context.diagnostic(`both nodes restarted after ${seconds.toFixed(0)} s`);
    // The hook starts two processes, which a busy machine delays. The grace period is a day.
    assert.ok(seconds < 60, `${seconds} s`);
    await cluster.rolledOut();

    kubelet.canRun = () => false;
    await cluster.sh('kubectl -n data delete pod shop-0 && helm uninstall shop -n data');
    await cluster.until(() => kubelet.pods.length === 0, 'no pods', 60_000);
  });
});
