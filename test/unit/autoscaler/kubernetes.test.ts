/** The Kubernetes provisioner, through the official client, against a fake API server. */

import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, test } from 'node:test';
import { kubernetesProvisioner } from '../../../src/autoscaler/kubernetes.ts';
import type { Provisioner } from '../../../src/autoscaler/provisioner.ts';
import { FakeKubernetes } from '../../support/fake-kubernetes.ts';

describe('the Kubernetes provisioner', () => {
  let server: FakeKubernetes;
  let provisioner: Provisioner;

  beforeEach(async () => {
    server = await FakeKubernetes.start(3);
    provisioner = await make();
  });
  afterEach(() => server.close());

  function make(statefulSet = 'dure', timeoutMs = 10_000): Promise<Provisioner> {
    const { config } = server;
    return kubernetesProvisioner({ statefulSet, namespace: 'shop', config, retryMs: 1, timeoutMs });
  }

  test('lists the pods, of which only the last is removable', async () => {
    assert.equal(provisioner.name, 'StatefulSet shop/dure');
    assert.deepEqual(await provisioner.list(), [
      { id: 'dure-0', removable: false },
      { id: 'dure-1', removable: false },
      { id: 'dure-2', removable: true },
    ]);
    server.set(0);
    assert.deepEqual(await provisioner.list(), []);
  });

  test('adds one pod, even if the call is repeated', async () => {
    const before = await provisioner.list();
    assert.equal(await provisioner.add(before), 'dure-3');
    assert.equal(server.replicas, 4);
    assert.equal(await provisioner.add(before), 'dure-3');
    assert.equal(server.replicas, 4);
    assert.deepEqual(server.calls, ['GET', 'GET', 'PUT 4', 'GET']);
  });

  test('does not resume a cluster that was paused meanwhile', async () => {
    const before = await provisioner.list();
    server.set(0);
    await assert.rejects(provisioner.add(before), /is paused/);
    assert.equal(server.replicas, 0);
  });

  test('removes only the last pod, and only once', async () => {
    await assert.rejects(
      provisioner.remove('dure-1'),
      /dure-1 is not the last pod .* dure-2 would be deleted/,
    );
    assert.equal(server.replicas, 3);
    await provisioner.remove('dure-2');
    await provisioner.remove('dure-2');
    assert.equal(server.replicas, 2);
    assert.deepEqual(server.calls, ['GET', 'GET', 'PUT 2', 'GET']);
  });

  test('rereads the scale after a conflict, before it retries', async () => {
    const before = await provisioner.list();
    server.beforePut = () => server.set(5);
    await provisioner.add(before);
    assert.equal(server.replicas, 5);
    assert.deepEqual(server.calls, ['GET', 'GET', 'PUT 409', 'GET']);
    server.beforePut = () => server.set(6);
    // Another pod is now the last one, so this one must not be removed.
    await assert.rejects(provisioner.remove('dure-4'), /dure-5 would be deleted instead/);
    assert.equal(server.replicas, 6);
  });

  test('retries after server errors, and does not repeat an update whose reply was lost', async () => {
    server.faults.push(503, 429, 'cut');
    assert.equal((await provisioner.list()).length, 3);
    const before = await provisioner.list();
    server.faults.push(undefined, 500, undefined, 'lost');
    await provisioner.add(before);
    assert.equal(server.replicas, 4);
    assert.deepEqual(server.calls.slice(-5), ['GET', 'PUT 500', 'GET', 'PUT 4', 'GET']);
  });

  test('fails with the reason after its retries, and at once after a 403 or 404', async () => {
    server.faults.push(503, 503, 503, 503, 503);
    await assert.rejects(provisioner.list(), /the API server answered 503 \(a fault of the test\)/);
    server.calls.length = 0;
    server.faults.push(403);
    await assert.rejects(
      provisioner.list(),
      /403 .*; the service account needs get and update on statefulsets\/scale/,
    );
    await assert.rejects((await make('other')).list(), /answered 404/);
    assert.deepEqual(server.calls, ['GET 403', 'GET 404']);
    const slow = await make('dure', 20);
    server.faults.push(...Array<'silent'>(5).fill('silent'));
    await assert.rejects(slow.list(), /cannot be reached: .*timeout/);
  });

  test('rejects an implausible number of pods', async () => {
    server.set(1_000_000);
    await assert.rejects(provisioner.list(), /reports 1000000 replicas/);
  });
});

const serviceAccount = '/var/run/secrets/kubernetes.io/serviceaccount/token';

describe('the choice of the API server', {
  skip: existsSync(serviceAccount) ? 'THIS IS A POD, AND MEANS ITS OWN' : false,
}, () => {
  const { HOME, KUBECONFIG } = process.env;
  let home: string;

  beforeEach(() => {
    home = mkdtempSync(join(tmpdir(), 'dure-home-'));
    process.env.HOME = home;
    process.env.KUBECONFIG = '';
  });
  afterEach(() => {
    for (const [name, value] of Object.entries({ HOME, KUBECONFIG })) {
      if (value === undefined) delete process.env[name];
      else process.env[name] = value;
    }
    rmSync(home, { recursive: true, force: true });
  });

  // Sends no request: the name shows which server would be used.
  const provisionerName = async (): Promise<string> =>
    (await kubernetesProvisioner({ statefulSet: 'dure' })).name;

  test('fails without a kubeconfig, and uses no default server', async () => {
    await assert.rejects(provisionerName(), /there is no ~\/\.kube\/config, KUBECONFIG names no file/);
  });

  test('follows the kubeconfig in the locations that kubectl uses', async () => {
    const fake = await FakeKubernetes.start(3);
    try {
      mkdirSync(join(home, '.kube'));
      writeFileSync(join(home, '.kube', 'config'), fake.config.exportConfig());
      assert.equal(await provisionerName(), 'StatefulSet default/dure');
      process.env.KUBECONFIG = join(home, 'other');
      await assert.rejects(provisionerName(), /kubeconfig cannot be used: .*other/);
      for (const text of ['', 'clusters: []\n', '{ not yaml']) {
        writeFileSync(join(home, 'other'), text);
        await assert.rejects(provisionerName(), /kubeconfig/, JSON.stringify(text));
      }
    } finally {
      await fake.close();
    }
  });
});
