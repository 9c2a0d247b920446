/**
 * The Helm chart and `dure autoscale --kubernetes` together, without Kubernetes: the pods of the rendered chart are
 * processes with the commands, files and hooks of its manifest (`test/support/fake-kubelet.ts`), and the API server is
 * a fake one that knows the size of the StatefulSet. Founders found, a load brings a pod that joins, without it that
 * pod leaves; and pods taken away by hand, two at once, leave by their preStop hooks. Volumes outlive their pods.
 * Joining and leaving also work with a password, TLS between nodes, and required mutual TLS for clients. A second
 * release joins as another site, which has its own autoscaler.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { V1Deployment, V1PodSpec } from '@kubernetes/client-node';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import { httpCall, readBodyText } from '../../src/main/common/http-call.ts';
import { FakeKubelet, type PodSet, provide, type Secrets } from '../support/fake-kubelet.ts';
import { FakeKubernetes } from '../support/fake-kubernetes.ts';
import { renderChart, type Values } from '../support/helm.ts';
import { OpenLoop } from '../support/open-loop.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, run, Started } from '../support/process.ts';
import { skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const namespace = 'data';
const target = 40;
const patienceMs = 60_000;

interface Rendered extends PodSet {
  readonly autoscaler: V1PodSpec;
  readonly settings: string;
}

function render(base: number, more: Values = {}, secrets: Secrets = {}, release = 'shop'): Rendered {
  const ports = { resp: base, peer: base + 1000, http: base + 2000 };
  const settings = {
    nodesMin: 3,
    nodesMax: 4,
    operationsTarget: target,
    cpuTarget: 0,
    growAfterMs: '1s',
    shrinkAfterMs: '1s',
    coolDownMs: '2s',
    intervalMs: 500,
  };
  const values = { ports, autoscaler: { enabled: true, settings }, stop: { drainGrace: '0s' } };
  // Few partitions, because comparing them takes most of the time of a change.
  const config = { partitions: 64, ...(more.config as Values | undefined) };
  const manifests = renderChart({ ...values, ...more, config }, release);
  const find = (kind: string, name: string): unknown =>
    manifests.find((each) => each.kind === kind && each.metadata.name === name);
  const deployment = find('Deployment', `${release}-autoscaler`) as V1Deployment;
  const ofAutoscaler = find('ConfigMap', `${release}-autoscaler`) as PodSet['configMap'];
  return {
    statefulSet: find('StatefulSet', release) as PodSet['statefulSet'],
    configMap: find('ConfigMap', release) as PodSet['configMap'],
    namespace,
    secrets,
    subnet: release === 'shop' ? 1 : 2,
    autoscaler: deployment.spec!.template.spec!,
    settings: ofAutoscaler.data['settings.yaml']!,
  };
}

async function membersAt(port: number): Promise<string> {
  try {
    const answer = await httpCall(`${FakeKubelet.addressOf(0)}:${port}`, '/v1/topology', { timeoutMs: 2000 });
    const { phase, members } = JSON.parse(await readBodyText(answer)) as TopologyResponse;
    return `${phase}: ${members.map(({ id }) => id).join(' ')}`;
  } catch (error) {
    return (error as Error).message;
  }
}

async function isReady(ordinal: number, port: number): Promise<boolean> {
  const answer = await httpCall(`${FakeKubelet.addressOf(ordinal)}:${port}`, '/health/ready', {
    timeoutMs: 2000,
  });
  await readBodyText(answer);
  return answer.status === 200;
}

function startAutoscaler(
  { autoscaler, settings, secrets, statefulSet, subnet }: Rendered,
  folder: string,
): Started {
  const translate = (text: string): string =>
    text
      .replace(`${statefulSet.metadata.name}.data.svc`, FakeKubelet.addressOf(0, subnet))
      .replace('/etc/dure', join(folder, 'etc'))
      .replace('*:9371', '127.0.0.1:0');
  mkdirSync(join(folder, 'etc'));
  writeFileSync(join(folder, 'etc', 'settings.yaml'), settings);
  const env = { ...provide(autoscaler, secrets, translate), KUBECONFIG: join(folder, 'kubeconfig') };
  return new Started([...DURE, ...autoscaler.containers[0]!.args!.map(translate)], { env });
}

/** A password, and secrets in the layout of cert-manager, which writes EC keys in SEC 1 form. */
function makeSecrets(folder: string): Secrets {
  const openssl = (words: string): void =>
    void execFileSync('openssl', words.split(' '), { cwd: folder, stdio: 'pipe' });
  const read = (file: string): string => readFileSync(join(folder, file), 'utf8');
  const issue = (name: string, flags = ''): Record<string, string> => {
    openssl(`ecparam -name prime256v1 -genkey -noout -out ${name}.key`);
    openssl(`req -x509 -days 365 -subj /CN=${name} -key ${name}.key -out ${name}.crt ${flags}`.trim());
    return { 'tls.crt': read(`${name}.crt`), 'tls.key': read(`${name}.key`) };
  };
  const names = [0, 1, 2, 3].map((ordinal) => `IP:${FakeKubelet.addressOf(ordinal)}`).join(',');
  const authority = issue('ca');
  const signed = issue(
    'nodes',
    `-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=${names}`,
  );
  return {
    login: { password: 'secret' },
    peers: issue('peers'),
    tls: { ...signed, 'ca.crt': authority['tls.crt']! },
  };
}

const three = 'steady: shop-0 shop-1 shop-2';
const four = `${three} shop-3`;
const five = `${four} shop-4`;

test('pods of the chart found, join and leave, by load and by hand', {
  skip: skipWithout('helm'),
}, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-kubernetes-'));
  const base = await freePortBase(1);
  const httpPort = base + 2000;
  const rendered = render(base);
  const server = await FakeKubernetes.start(3, namespace, 'shop');
  writeFileSync(join(folder, 'kubeconfig'), server.config.exportConfig());
  const kubelet = new FakeKubelet(rendered, server, folder);
  let autoscaler: Started | undefined;
  let load: OpenLoop | undefined;
  const reach = (wanted: string, replicas: number): Promise<void> =>
    until(
      async () => (await membersAt(httpPort)) === wanted && kubelet.pods.length === replicas,
      () =>
        `${wanted}: ${kubelet.events.join(', ')}\n${autoscaler?.stdout}\n${kubelet.pod(3).output.slice(-2000)}`,
      patienceMs,
    );
  try {
    await until(
      async () =>
        (await Promise.all([0, 1, 2].map((i) => isReady(i, httpPort).catch(() => false)))).every(Boolean),
      () => `three founders: ${kubelet.pod(0).output.slice(-2000)}`,
      patienceMs,
    );
    await reach(three, 3);
    autoscaler = startAutoscaler(rendered, folder);
    load = new OpenLoop([base], FakeKubelet.addressOf(0));
    load.rate = 3 * target * 1.4;
    await reach(four, 4);
    assert.equal(server.replicas, 4);
    load.rate = target;
    await reach(three, 3);
    assert.equal(server.replicas, 3);
    await load.end();
    await autoscaler.end('SIGTERM');
    // By hand: nobody asks the nodes to leave but the hooks of their pods.
    server.set(5);
    await reach(five, 5);
    // It found the disk of the one that left.
    assert.match(kubelet.pod(3).output, /shop-3 had left the cluster .* was emptied/);
    server.set(3);
    await reach(three, 3);
    for (const pod of ['shop-3', 'shop-4']) {
      const hook = kubelet.events.some((event) => event.startsWith(`preStop ${pod}`));
      assert.ok(hook, kubelet.events.join(', '));
    }
    console.log(`kubernetes: ${kubelet.events.join(', ')}; ${load.answered} requests answered`);
    assert.deepEqual(load.failures, []);
    assert.equal(await load.lost(), 0);
  } finally {
    load?.close();
    await autoscaler?.end('SIGTERM');
    await kubelet.close();
    await server.close();
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  }
});

test('pods join and leave with a password and TLS everywhere', { skip: skipWithout('helm') }, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-kubernetes-'));
  const base = await freePortBase(1);
  const values = {
    password: { secretName: 'login' },
    peers: { secretName: 'peers', secretKeys: { certificate: 'tls.crt', key: 'tls.key' } },
    tls: { secretName: 'tls' },
    config: { tls: { required: true, clientAuthorityFile: '/etc/dure-tls/ca.crt' } },
  };
  const rendered = render(base, values, makeSecrets(folder));
  const server = await FakeKubernetes.start(4, namespace, 'shop');
  writeFileSync(join(folder, 'kubeconfig'), server.config.exportConfig());
  const kubelet = new FakeKubelet(rendered, server, folder);
  let autoscaler: Started | undefined;
  const reach = (wanted: string, replicas: number): Promise<void> =>
    until(
      async () => (await membersAt(base + 2000)) === wanted && kubelet.pods.length === replicas,
      () =>
        `${wanted}: ${kubelet.events.join(', ')}\n${autoscaler?.stdout}\n${kubelet.pod(3).output.slice(-2000)}`,
      2 * patienceMs,
    );
  try {
    await reach(four, 4);
    // The preStop hook makes the node leave.
    server.set(3);
    await reach(three, 3);
    server.set(4);
    await reach(four, 4);
    // Without load the autoscaler makes it leave.
    autoscaler = startAutoscaler(rendered, folder);
    await reach(three, 3);
    assert.equal(server.replicas, 3);
  } finally {
    await autoscaler?.end('SIGTERM');
    await kubelet.close();
    await server.close();
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  }
});

test('a second release joins as a site, and its autoscaler scales only that site', {
  skip: skipWithout('helm'),
}, async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'dure-kubernetes-'));
  const base = await freePortBase(1);
  const through = `${FakeKubelet.addressOf(0)}:${base + 2000}`;
  const releases: { server: FakeKubernetes; kubelet: FakeKubelet }[] = [];
  let autoscaler: Started | undefined;
  let load: OpenLoop | undefined;
  t.after(async () => {
    load?.close();
    await autoscaler?.end('SIGTERM');
    await Promise.all(releases.map(({ kubelet }) => kubelet.close()));
    await Promise.all(releases.map(({ server }) => server.close()));
    rmSync(root, { recursive: true, force: true, maxRetries: 3 });
  });
  const install = async (release: string, site: Values) => {
    const folder = join(root, release);
    const rendered = render(base, { site }, {}, release);
    const server = await FakeKubernetes.start(3, namespace, release);
    mkdirSync(folder);
    writeFileSync(join(folder, 'kubeconfig'), server.config.exportConfig());
    const kubelet = new FakeKubelet(rendered, server, folder);
    releases.push({ server, kubelet });
    return { folder, rendered, server, kubelet };
  };
  const reach = (wanted: string): Promise<void> =>
    until(
      async () => (await membersAt(base + 2000)) === wanted,
      () => `${wanted}: ${autoscaler?.stdout}\n${releases.at(-1)!.kubelet.pod(0).output.slice(-2000)}`,
      2 * patienceMs,
    );
  const addSite = async (name: string): Promise<void> => {
    const { code, stdout, stderr } = await run([...DURE, 'site', 'add', name, '--node', through], {
      timeoutMs: 2 * patienceMs,
    });
    assert.equal(code, 0, stdout + stderr);
  };

  await install('shop', { name: 'eu' });
  await until(
    async () =>
      (await Promise.all([0, 1, 2].map((i) => isReady(i, base + 2000).catch(() => false)))).every(Boolean),
    'three founders',
    patienceMs,
  );
  await addSite('eu');
  const west = await install('west', { name: 'us', join: [through] });
  const six = `${three} west-0 west-1 west-2`;
  await reach(six);
  await addSite('us');
  autoscaler = startAutoscaler(west.rendered, west.folder);
  load = new OpenLoop([base], FakeKubelet.addressOf(0, west.rendered.subnet));
  load.rate = 3 * target * 1.4;
  await reach(`${six} west-3`);
  assert.equal(west.server.replicas, 4);
  load.rate = target;
  await reach(six);
  await until(() => west.kubelet.pods.length === 3, 'the pod is gone', patienceMs);
  await load.end();
  assert.deepEqual(load.failures, []);
  assert.equal(await load.lost(), 0);
});
