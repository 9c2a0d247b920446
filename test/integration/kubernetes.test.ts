/**
 * Scaling a release of the Helm chart, by `dure autoscale --kubernetes` and by `kubectl scale`, with the real StatefulSet
 * controller and the chart's RBAC rules. It also works with secrets of one's own and mutual TLS for clients,
 * and in a second release that joins as another site.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { skipWithoutApiServer } from '../support/api-server.ts';
import { type ChartReleases, useControlPlane } from '../support/chart-release.ts';
import { addressOf } from '../support/fake-kubelet.ts';
import { OpenLoop } from '../support/open-loop.ts';
import { DURE, run } from '../support/process.ts';

const target = 40;
const autoscaler = {
  enabled: true,
  settings: {
    nodesMin: 3,
    nodesMax: 4,
    operationsTarget: target,
    cpuTarget: 0,
    growAfterMs: '1s',
    shrinkAfterMs: '1s',
    coolDownMs: '2s',
    intervalMs: 500,
  },
};

const three = 'shop-0 shop-1 shop-2';
const four = `${three} shop-3`;
const five = `${four} shop-4`;

/** Waits until these are the members, and the only pods. */
async function untilPods(cluster: ChartReleases, ids: string): Promise<void> {
  await cluster.hasMembers(ids);
  await cluster.until(() => cluster.kubelet.pods.join(' ') === ids, `the pods ${ids}`);
}

/** Creates a password, and secrets in the layout of cert-manager, which writes EC keys in SEC 1 form. */
async function createSecrets(cluster: ChartReleases): Promise<void> {
  const issue = (name: string, flags = ''): string => `
    openssl ecparam -name prime256v1 -genkey -noout -out ${name}.key
    openssl req -x509 -days 365 -subj /CN=${name} -key ${name}.key -out ${name}.crt ${flags}`;
  const names = four.split(' ').map((pod) => `IP:${addressOf(pod)}`);
  const create = 'kubectl -n data create secret generic';
  await cluster.sh(`${issue('ca')}${issue('peers')}
    ${issue('tls', `-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=${names}`)}
    ${create} login --from-literal=password=secret
    ${create} peers --from-file=tls.crt=peers.crt --from-file=tls.key=peers.key
    ${create} tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt`);
}

describe('scaling on Kubernetes', { skip: skipWithoutApiServer() }, () => {
  const open = useControlPlane();

  test('pods bootstrap, join and leave, through the autoscaler and through kubectl scale', async (context) => {
    const cluster = await open(context);
    await cluster.install({ autoscaler });
    const scaler = await cluster.startAutoscaler();
    const load = new OpenLoop([cluster.port], addressOf('shop-0'), await cluster.password());
    context.after(() => load.close());
    load.rate = 3 * target * 1.4;
    await untilPods(cluster, four);
    assert.equal(await cluster.size(), 4);
    load.rate = target;
    await untilPods(cluster, three);
    assert.equal(await cluster.size(), 3);
    await load.end();
    await scaler.end('SIGTERM');
    await cluster.scale(5);
    await untilPods(cluster, five);
    assert.match(cluster.kubelet.pod('shop-3').output, /shop-3 had left the cluster .* was emptied/);
    // Only the hooks of the two pods ask their nodes to leave.
    await cluster.scale(3);
    await untilPods(cluster, three);
    assert.deepEqual(load.failures, []);
    assert.equal(await load.lost(), 0);
  });

  test('pods join and leave with a password and TLS everywhere', async (context) => {
    const cluster = await open(context);
    await createSecrets(cluster);
    await cluster.install({
      autoscaler,
      nodes: 4,
      password: { secretName: 'login' },
      peers: { secretName: 'peers', secretKeys: { certificate: 'tls.crt', key: 'tls.key' } },
      tls: { secretName: 'tls' },
      config: { tls: { required: true, clientAuthorityFile: '/etc/dure-tls/ca.crt' } },
    });
    await untilPods(cluster, four);
    // The preStop hook makes the node leave.
    await cluster.scale(3);
    await untilPods(cluster, three);
    await cluster.scale(4);
    await untilPods(cluster, four);
    // Without load the autoscaler makes it leave.
    await cluster.startAutoscaler();
    await untilPods(cluster, three);
    assert.equal(await cluster.size(), 3);
  });

  test('a second release joins as a site, and its autoscaler scales only that site', async (context) => {
    const cluster = await open(context);
    const through = `${addressOf('shop-0')}:${cluster.port + 2000}`;
    const addSite = async (name: string): Promise<void> => {
      const env = { DURE_PASSWORD: await cluster.password() };
      const { code, stdout, stderr } = await run([...DURE, 'site', 'add', name, '--node', through], { env });
      assert.equal(code, 0, stdout + stderr);
    };
    // Operations count where they are executed. Under the default policy, that may be a leader in the other site.
    const config = { policy: 'PA/EC' };
    await cluster.install({ config, site: { name: 'eu' } });
    await addSite('eu');
    const secrets = {
      password: { secretName: 'shop-generated-password' },
      peers: { secretName: 'shop-generated-ca' },
    };
    await cluster.install({ autoscaler, config, ...secrets, site: { name: 'us', join: [through] } }, 'west');
    const six = `${three} west-0 west-1 west-2`;
    await untilPods(cluster, six);
    await addSite('us');
    await cluster.startAutoscaler('west');
    const load = new OpenLoop([cluster.port], addressOf('west-0'), await cluster.password());
    context.after(() => load.close());
    load.rate = 3 * target * 1.4;
    await untilPods(cluster, `${six} west-3`);
    assert.equal(await cluster.size('west'), 4);
    load.rate = target;
    await untilPods(cluster, six);
    await load.end();
    assert.deepEqual(load.failures, []);
    assert.equal(await load.lost(), 0);
  });
});
