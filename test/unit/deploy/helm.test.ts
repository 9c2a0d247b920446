/**
 * The Helm chart, rendered by Helm and checked against the Kubernetes schemas and Dure's configuration.
 * `test/integration/helm-upgrade.test.ts` has the tests that need an API server.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createPublicKey, X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import * as client from '@kubernetes/client-node';
import * as apps from 'kubernetes-models/apps/v1';
import * as batch from 'kubernetes-models/batch/v1';
import * as networking from 'kubernetes-models/networking.k8s.io/v1';
import * as policy from 'kubernetes-models/policy/v1';
import * as rbac from 'kubernetes-models/rbac.authorization.k8s.io/v1';
import * as core from 'kubernetes-models/v1';
import { parse } from 'yaml';
import { makeKey, signNode } from '../../../src/adapters/net/certificate-authority.ts';
import { backupCommand } from '../../../src/main/cli/backup-command.ts';
import { AUTOSCALE_SETTINGS, loadAutoscale } from '../../../src/main/config/autoscale.ts';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import { EXIT } from '../../../src/main/exit-codes.ts';
import { CHART, type Manifest, renderChart as render, type Values } from '../../support/helm.ts';
import { skipWithout } from '../../support/tools.ts';

function one<T>(manifests: readonly Manifest[], kind: string, name = 'shop'): T {
  const found = manifests.filter((each) => each.kind === kind && each.metadata.name === name);
  assert.equal(found.length, 1, `${kind} ${name}`);
  return found[0] as T;
}

interface Model {
  getAttributeTypeMap(): readonly { readonly baseName: string; readonly type: string }[];
}

const models = client as unknown as Readonly<Record<string, Model | undefined>>;

/** Returns the fields that the models of the official client lack. The schemas accept unknown fields. */
function unknownFields(value: unknown, type: string, path: string): string[] {
  const list = /^Array<(.+)>$/.exec(type);
  if (list !== null) {
    return (value as unknown[]).flatMap((item, i) => unknownFields(item, list[1]!, `${path}[${i}]`));
  }
  const model = models[type];
  if (model?.getAttributeTypeMap === undefined) return [];
  const fields = new Map(model.getAttributeTypeMap().map((field) => [field.baseName, field.type]));
  return Object.entries(value as object).flatMap(([name, inner]) => {
    const field = fields.get(name);
    return field === undefined ? [`${path}.${name}`] : unknownFields(inner, field, `${path}.${name}`);
  });
}

type Kinds = Readonly<Record<string, (new (data: object) => { validate(): void }) | undefined>>;

const schemas = {
  v1: core,
  'apps/v1': apps,
  'batch/v1': batch,
  'networking.k8s.io/v1': networking,
  'policy/v1': policy,
  'rbac.authorization.k8s.io/v1': rbac,
} as unknown as Readonly<Record<string, Kinds | undefined>>;

/** Returns the problems of a manifest: violations of its JSON schema, and unknown fields. */
function faults(manifest: Manifest): string[] {
  const { apiVersion, kind } = manifest;
  const Kind = schemas[apiVersion]?.[kind];
  if (Kind === undefined) return [`no schema of ${apiVersion} ${kind}`];
  const found = unknownFields(manifest, `V1${kind}`, kind);
  try {
    new Kind(manifest).validate();
  } catch (error) {
    found.push((error as Error).message);
  }
  return found;
}

const everything = {
  autoscaler: { enabled: true, dryRun: true, settings: { operationsTarget: 2000, p99TargetMs: '20ms' } },
  backup: {
    enabled: true,
    timeZone: 'Etc/UTC',
    keep: 30,
    serviceAccountName: 'backups',
    s3: { url: 's3://bucket/shop', endpoint: 'https://s3.example', region: 'eu', secretName: 'shop-s3' },
  },
  networkPolicy: { enabled: true, clients: [{ namespaceSelector: {} }] },
  password: { secretName: 'dure-password' },
  peers: { secretName: 'dure-peers' },
  imagePullSecrets: [{ name: 'registry' }],
  zone: { fromPodLabel: true },
  founders: 1,
  persistence: { storageClass: 'fast' },
  spread: { zones: 'required', machines: 'none' },
  httpHosts: ['dure.example'],
  podAnnotations: { team: 'data' },
  podLabels: { team: 'data' },
  nodeSelector: { disk: 'ssd' },
  tolerations: [{ key: 'dedicated', operator: 'Exists' }],
  priorityClassName: 'high',
  service: { annotations: { a: 'b' } },
  serviceAccount: { annotations: { a: 'b' } },
  extraVolumes: [{ name: 'files', configMap: { name: 'files' } }],
  extraVolumeMounts: [{ name: 'files', mountPath: '/etc/files' }],
  config: { policy: 'PC/EC', limits: { requestTimeoutMs: '2s' } },
};

const toVolume = { enabled: true, volume: { persistentVolumeClaim: { claimName: 'backups' } } };

const withTls = (tls: Values): Values => ({
  backup: toVolume,
  autoscaler: { enabled: true },
  tls: { secretName: 'shop-tls' },
  config: { tls },
});

interface Pod {
  readonly enableServiceLinks?: boolean;
  readonly containers: readonly {
    readonly resources: { readonly limits: { readonly memory: string } };
    readonly command?: readonly string[];
    readonly args?: readonly string[];
    readonly env?: readonly { readonly name: string; readonly value?: string }[];
  }[];
  readonly topologySpreadConstraints: readonly {
    readonly topologyKey: string;
    readonly whenUnsatisfiable: string;
  }[];
}

interface Workload {
  readonly spec: {
    readonly replicas: number;
    readonly podManagementPolicy: string;
    readonly serviceName: string;
    readonly selector: { readonly matchLabels: Readonly<Record<string, string>> };
    readonly template: {
      readonly metadata: { readonly labels: Readonly<Record<string, string>> };
      readonly spec: Pod;
    };
    readonly persistentVolumeClaimRetentionPolicy?: { readonly whenScaled: string };
  };
}

interface ConfigMap {
  readonly data: Readonly<Record<string, string>>;
}

describe('the Helm chart', { skip: skipWithout('helm') }, () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-helm-'));
  after(() => rmSync(directory, { recursive: true, force: true }));

  test('every object matches the Kubernetes schemas and has no unknown field', () => {
    const sets = [
      {},
      everything,
      withTls({ required: true }),
      { persistence: { enabled: false }, stop: { leaveWhenScaledDown: false } },
    ];
    for (const values of sets) {
      const manifests = render(values);
      assert.ok(manifests.length >= 5);
      for (const manifest of manifests) assert.deepEqual(faults(manifest), [], manifest.kind);
    }
    const kinds = render(everything).map(({ kind }) => kind);
    for (const kind of ['NetworkPolicy', 'Deployment', 'Role', 'PodDisruptionBudget'])
      assert.ok(kinds.includes(kind), kind);
  });

  test('the network policy opens the ports of every process, and its peer ports only to nodes', () => {
    const values = { networkPolicy: { enabled: true }, config: { processes: 2 } };
    type Ingress = { spec: { ingress: { ports: { port: number | string }[] }[] } };
    const { ingress } = one<Ingress>(render(values), 'NetworkPolicy').spec;
    assert.deepEqual(
      ingress.map(({ ports }) => ports.map(({ port }) => port).join(' ')),
      ['resp peer http 6381 6391 7381 7391 8381 8391', 'resp http 6381 6391 8381 8391'],
    );
  });

  test('the schema checks detect an unknown field, a wrong type, an invalid enum value and a missing field', () => {
    const set = one<Manifest>(render(), 'StatefulSet');
    const broken = (change: (spec: Record<string, unknown>) => void): string => {
      const copy = structuredClone(set) as Manifest & { spec: Record<string, unknown> };
      change(copy.spec);
      return faults(copy).join('\n');
    };
    assert.match(
      broken((spec) => (spec.serviceNme = 'x')),
      /StatefulSet\.spec\.serviceNme/,
    );
    assert.match(
      broken((spec) => (spec.replicas = 'three')),
      /replicas/,
    );
    assert.match(
      broken((spec) => (spec.podManagementPolicy = 'Together')),
      /podManagementPolicy/,
    );
    assert.match(
      broken((spec) => delete spec.template),
      /template/,
    );
  });

  test('bootstrap pods are configured as members, and the other pods to join', () => {
    const manifests = render();
    const { data } = one<ConfigMap>(manifests, 'ConfigMap');
    const file = join(directory, 'node.yaml');
    const load = (
      id: string,
      text: string,
      extra: Record<string, string> = {},
    ): ReturnType<typeof loadConfig> => {
      writeFileSync(file, text);
      const host = `${id}.shop-nodes.data.svc`;
      return loadConfig({ file, environment: { DURE_NODE_ID: id, DURE_HOST: host, ...extra } });
    };
    const bootstrap = load('shop-1', `${data['common.yaml']}${data['founders.yaml']}`);
    assert.deepEqual(bootstrap.problems, []);
    assert.equal(bootstrap.config!.members.length, 3);
    assert.equal(bootstrap.config!.self.host, 'shop-1.shop-nodes.data.svc');
    assert.equal(bootstrap.config!.storage.durability, 'always');
    assert.equal(bootstrap.config!.bind, '0.0.0.0');
    const joins = /DURE_JOIN="([^"]*)"/.exec(data['start.sh']!)![1]!;
    const joiner = load('shop-3', data['common.yaml']!, { DURE_JOIN: joins });
    assert.deepEqual(joiner.problems, []);
    assert.equal(joiner.config!.join.length, 3);
    assert.equal(joiner.config!.self.httpPort, 8371);
    const zoned = one<ConfigMap>(render(everything), 'ConfigMap').data;
    const single = load('shop-0', `${zoned['common.yaml']}${zoned['founders.yaml']}`, { DURE_ZONE: 'eu-1a' });
    assert.deepEqual(single.problems, []);
    assert.equal(single.config!.self.zone, 'eu-1a');
    assert.ok(single.config!.http.hosts.includes('dure.example'));
  });

  test('by default, all pods get a generated password, and nodes a generated CA that can sign', () => {
    const values = { autoscaler: { enabled: true }, backup: toVolume };
    const manifests = render(values);
    const decoded = (name: string, key: string, from = manifests): string =>
      Buffer.from(one<ConfigMap>(from, 'Secret', name).data[key]!, 'base64').toString();
    const name = 'shop-generated-password';
    assert.notEqual(decoded(name, 'password'), decoded(name, 'password', render()));
    const pods = [podOf(manifests, 'StatefulSet', 'shop'), podOf(manifests, 'Deployment', 'shop-autoscaler')];
    for (const container of [...pods.map(({ containers }) => containers[0]!), backupJob(values).steps[0]!])
      assert.equal(variablesOf(container).DURE_PASSWORD, name);
    const { insecure, peers } = configOf({});
    assert.deepEqual([insecure, peers!.authorityKeyFile], [undefined, '/etc/dure-peers/authority.key']);
    const cert = decoded('shop-generated-ca', 'authority.crt');
    const publicKey = createPublicKey(makeKey()).export({ type: 'spki', format: 'pem' }).toString();
    const signed = signNode(
      { cert, key: decoded('shop-generated-ca', 'authority.key') },
      'shop-0',
      publicKey,
    );
    assert.ok(new X509Certificate(signed).checkIssued(new X509Certificate(cert)));
  });

  test('no secret is generated in place of one that is named, and no password without protected mode', () => {
    const generated = (values: Values): string[] =>
      render(values).flatMap(({ kind, metadata }) => (kind === 'Secret' ? metadata.name : []));
    assert.deepEqual(generated(everything), []);
    assert.deepEqual(generated({ config: { protectedMode: false } }), ['shop-generated-ca']);
    // During the migration to TLS, a node accepts both.
    assert.equal(configOf({ peers: { secretName: 'own' }, config: { insecure: true } }).insecure, true);
  });

  function configOf(values: Values): NodeConfig {
    const file = join(directory, 'common.yaml');
    writeFileSync(file, one<ConfigMap>(render(values), 'ConfigMap').data['common.yaml']!);
    const { config, problems } = loadConfig({ file, environment: {} });
    assert.deepEqual(problems, []);
    return config!;
  }

  const podOf = (manifests: readonly Manifest[], kind: string, name: string): client.V1PodSpec =>
    one<client.V1StatefulSet>(manifests, kind, name).spec!.template.spec!;

  test('the CA for peers may be a secret of cert-manager, and null for insecure then means TLS only', () => {
    const secretKeys = { certificate: 'tls.crt', key: 'tls.key' };
    const { peers, insecure } = configOf({
      peers: { secretName: 'ca', secretKeys },
      config: { insecure: null },
    });
    assert.deepEqual(
      [peers!.authorityFile, peers!.authorityKeyFile, insecure],
      ['/etc/dure-peers/tls.crt', '/etc/dure-peers/tls.key', undefined],
    );
  });

  test('config.http is merged with the host names of the chart', () => {
    const http = { api: false, origins: ['https://admin.example'], keepAliveMs: '2m', hosts: ['b.example'] };
    assert.deepEqual(configOf({ httpHosts: ['a.example'], config: { http } }).http, {
      ...http,
      keepAliveMs: 120_000,
      hosts: ['shop', 'shop.data.svc', 'a.example', 'b.example'],
    });
  });

  test('extra volumes are mounted, and peer certificates in them do not open the port to plain text', () => {
    const { volumes, containers } = podOf(render(everything), 'StatefulSet', 'shop');
    assert.deepEqual(volumes!.at(-1), everything.extraVolumes[0]);
    assert.deepEqual(containers[0]!.volumeMounts!.at(-1), everything.extraVolumeMounts[0]);
    const peers = { authorityFile: '/etc/files/ca.crt', authorityKeyFile: '/etc/files/ca.key' };
    assert.equal(configOf({ config: { peers } }).insecure, undefined);
  });

  test('the autoscaler gets the CA when TLS is required, and the private key only to present a certificate', () => {
    const tlsOf = (tls: Values): unknown[] => {
      const { containers, volumes } = podOf(render(withTls(tls)), 'Deployment', 'shop-autoscaler');
      const secret = volumes!.find(({ name }) => name === 'tls')?.secret;
      const keys = secret && (secret.items?.map(({ key }) => key) ?? 'all');
      return [containers[0]!.env?.map(({ name }) => name), keys];
    };
    assert.deepEqual(tlsOf({ required: false }), [
      ['DURE_PEERS_AUTHORITY_FILE', 'NODE_EXTRA_CA_CERTS', 'DURE_PASSWORD'],
      ['ca.crt'],
    ]);
    assert.deepEqual(tlsOf({ required: true }), [['DURE_TLS_AUTHORITY_FILE', 'DURE_PASSWORD'], ['ca.crt']]);
    assert.deepEqual(tlsOf({ required: true, clientAuthorityFile: '/etc/dure-tls/ca.crt' }), [
      ['DURE_TLS_AUTHORITY_FILE', 'DURE_TLS_CERTIFICATE_FILE', 'DURE_TLS_KEY_FILE', 'DURE_PASSWORD'],
      'all',
    ]);
  });

  test('by default, the autoscaler and the backups verify the nodes by the peer CA, and do not get its key', () => {
    const values = { autoscaler: { enabled: true }, backup: toVolume };
    const manifests = render(values);
    const { spec } = one<client.V1CronJob>(manifests, 'CronJob', 'shop-backup');
    for (const pod of [
      podOf(manifests, 'Deployment', 'shop-autoscaler'),
      spec!.jobTemplate.spec!.template.spec!,
    ]) {
      const container = (pod.initContainers ?? pod.containers)[0]!;
      const { DURE_PEERS_AUTHORITY_FILE, DURE_INSECURE } = variablesOf(container);
      assert.deepEqual(
        [DURE_PEERS_AUTHORITY_FILE, DURE_INSECURE],
        ['/etc/dure-peers/authority.crt', undefined],
      );
      assert.equal(
        container.volumeMounts!.find(({ name }) => name === 'peers')!.mountPath,
        '/etc/dure-peers',
      );
      assert.deepEqual(pod.volumes!.find(({ name }) => name === 'peers')!.secret!.items, [
        { key: 'authority.crt', path: 'authority.crt' },
      ]);
    }
    assert.equal(
      variablesOf(backupJob({ ...values, config: { insecure: true } }).steps[0]!).DURE_INSECURE,
      'true',
    );
  });

  test('nothing leaves the Kubernetes cluster in plain text unasked', () => {
    for (const type of ['NodePort', 'LoadBalancer']) {
      for (const values of [{}, withTls({ required: false })])
        assert.throws(() => render({ ...values, service: { type } }), /need TLS: set tls\.secretName/);
      render({ ...withTls({ required: true }), service: { type } });
    }
    const s3 = { url: 's3://bucket/shop', endpoint: 'http://minio:9000' };
    assert.throws(() => render({ backup: { enabled: true, s3 } }), /backup\.s3\.allowHttp=true/);
    for (const step of backupJob({ backup: { enabled: true, s3: { ...s3, allowHttp: true } } }).steps)
      assert.equal(variablesOf(step).AWS_ALLOW_HTTP, 'true');
  });

  test("the start script bootstraps or joins by the pod's ordinal, and ignores an empty zone", () => {
    const script = (values: object): string =>
      one<ConfigMap>(render(values as Values), 'ConfigMap').data['start.sh']!;
    /** Runs the script with a stub `dure` that prints its arguments and environment. */
    const run = (
      text: string,
      pod: string,
      zone: string,
      extra: { ip?: string; isRestart?: true } = {},
    ): string => {
      const file = join(directory, 'start.sh');
      writeFileSync(
        file,
        text
          .replaceAll('/tmp/', `${directory}/`)
          .replaceAll('/etc/dure', directory)
          .replaceAll('/data/', `${directory}/`),
      );
      writeFileSync(join(directory, 'common.yaml'), 'a: 1\n');
      writeFileSync(join(directory, 'founders.yaml'), 'members: []\n');
      // A restarted container finds the file that the previous one left in the pod.
      if (!extra.isRestart) rmSync(join(directory, 'node.yaml'), { force: true });
      const stub = `#!/bin/sh\necho "$*|join=\${DURE_JOIN:-}|zone=\${DURE_ZONE-unset}\${DURE_BIND:+|bind=$DURE_BIND}\${DURE_SITE:+|site=$DURE_SITE}"\n`;
      writeFileSync(join(directory, 'dure'), stub, { mode: 0o755 });
      // The stub `node` fails, as if no other pod were reachable.
      writeFileSync(join(directory, 'node'), '#!/bin/sh\nexit 1\n', { mode: 0o755 });
      const { ip = '10.1.0.7' } = extra;
      const env = { PATH: `${directory}:${process.env.PATH}`, POD_NAME: pod, DURE_ZONE: zone, POD_IP: ip };
      const output = execFileSync('/bin/sh', [file], { env, encoding: 'utf8', timeout: 20_000 });
      return (
        output.replaceAll(directory, '').trim() +
        readFileSync(join(directory, 'node.yaml'), 'utf8').replaceAll('\n', ';')
      );
    };
    const named = script({ site: { name: 'eu' } });
    assert.equal(run(named, 'shop-2', ''), 'start --config /node.yaml|join=|zone=unseta: 1;members: [];');
    assert.match(run(named, 'shop-3', ''), /\|join=shop-0\..*\|site=eua: 1;$/);
    const { password, peers } = everything;
    const second = script({ password, peers, site: { name: 'us', join: ['eu-0:8371', '[fd00::1]:8371'] } });
    assert.equal(
      run(second, 'shop-0', ''),
      'start --config /node.yaml|join=eu-0:8371,[fd00::1]:8371|zone=unset|site=usa: 1;',
    );
    const three = script({});
    assert.equal(run(three, 'shop-2', ''), 'start --config /node.yaml|join=|zone=unseta: 1;members: [];');
    const joins = /^start --config \/node\.yaml\|join=shop-0\.shop-nodes\.data\.svc:8371,.*\|zone=ba: 1;$/;
    const [first, ...later] = run(three, 'shop-10', 'b').split('\n');
    assert.match(first!, /^autoscale pod-start --id shop-10 --volume \/data\|/);
    assert.match(later.join('\n'), joins);
    // The node of this pod may have just left. Only its disk keeps it from joining again.
    assert.match(run(three, 'shop-10', 'b', { isRestart: true }), joins);
    assert.match(run(three, 'shop-2', '', { ip: 'fd00::7' }), /\|bind=::a: 1;/);
    const single = script(everything);
    // The operator's command takes effect during the first pause.
    writeFileSync(join(directory, 'sleep'), `#!/bin/sh\ntouch ${directory}/new-cluster\n`, { mode: 0o755 });
    const created =
      /^The volume is empty.* touch \/new-cluster\nstart --config \/node\.yaml --new-cluster\|join=\|/;
    assert.match(run(single, 'shop-0', 'b'), created);
    assert.match(run(single, 'shop-0', 'b', { isRestart: true }), created, 'the command counts once');
    const alone = 'start --config /node.yaml|join=|zone=ba: 1;';
    assert.equal(run(script({ founders: 1, config: { standalone: true } }), 'shop-0', 'b'), alone);
    writeFileSync(join(directory, 'identity.json'), '{}');
    assert.equal(run(single, 'shop-0', 'b'), alone);
    assert.match(
      run(single, 'shop-1', 'b', { isRestart: true }),
      /join=shop-0\.shop-nodes\.data\.svc:8371\|/,
    );
  });

  test('the StatefulSet starts the bootstrap pods in parallel, selects them by label, and spreads them', () => {
    const manifests = render();
    const { spec } = one<Workload>(manifests, 'StatefulSet');
    assert.equal(spec.replicas, 3);
    assert.equal(spec.podManagementPolicy, 'Parallel');
    assert.equal(spec.persistentVolumeClaimRetentionPolicy!.whenScaled, 'Retain');
    const { labels } = spec.template.metadata;
    for (const [name, value] of Object.entries(spec.selector.matchLabels)) assert.equal(labels[name], value);
    one(manifests, 'Service', spec.serviceName);
    assert.deepEqual(
      spec.template.spec.topologySpreadConstraints.map(({ topologyKey, whenUnsatisfiable }) => [
        topologyKey,
        whenUnsatisfiable,
      ]),
      [
        ['topology.kubernetes.io/zone', 'ScheduleAnyway'],
        ['kubernetes.io/hostname', 'ScheduleAnyway'],
      ],
    );
    const spread = one<Workload>(render(everything), 'StatefulSet').spec.template.spec
      .topologySpreadConstraints;
    assert.deepEqual(
      spread.map(({ whenUnsatisfiable }) => whenUnsatisfiable),
      ['DoNotSchedule'],
    );
  });

  test('the immutable fields of the StatefulSet are as released, so that an installation can be upgraded', () => {
    const { spec } = one<Workload>(render(), 'StatefulSet');
    const changeable = ['replicas', 'template', 'updateStrategy', 'minReadySeconds'];
    const fixed = Object.entries(spec).filter(
      ([name]) => !changeable.includes(name) && name !== 'persistentVolumeClaimRetentionPolicy',
    );
    const labels = { 'app.kubernetes.io/name': 'dure', 'app.kubernetes.io/instance': 'shop' };
    assert.deepEqual(Object.fromEntries(fixed), {
      serviceName: 'shop-nodes',
      podManagementPolicy: 'Parallel',
      selector: { matchLabels: { ...labels, 'app.kubernetes.io/component': 'node' } },
      volumeClaimTemplates: [
        {
          apiVersion: 'v1',
          kind: 'PersistentVolumeClaim',
          metadata: { name: 'data', labels },
          spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '10Gi' } } },
        },
      ],
    });
  });

  test('the stop hook knows the bootstrap pods, and which event deletes the data', () => {
    const settingsOf = (values: Values): string =>
      /export (.*)/.exec(one<ConfigMap>(render(values), 'ConfigMap').data['stop.sh']!)![1]!;
    assert.equal(settingsOf({ founders: 5 }), 'POD_FOUNDERS=5 POD_DATA_LOST_ON=never POD_WAIT=10m');
    assert.match(settingsOf({ persistence: { whenScaled: 'Delete' } }), /LOST_ON=scale-in /);
    assert.match(settingsOf({ persistence: { enabled: false } }), /LOST_ON=stop /);
    assert.match(settingsOf({ config: { storage: { engine: 'memory' } } }), /LOST_ON=stop /);
  });

  test('service links are off, so that their variables are not read as settings', () => {
    const manifests = render(everything);
    for (const [kind, name] of [
      ['StatefulSet', 'shop'],
      ['Deployment', 'shop-autoscaler'],
    ] as const) {
      assert.equal(one<Workload>(manifests, kind, name).spec.template.spec.enableServiceLinks, false, kind);
    }
  });

  test("the memory limit covers the heap, the storage caches, the client buffers and the pod's hook", () => {
    const manifests = render();
    const [container] = one<Workload>(manifests, 'StatefulSet').spec.template.spec.containers;
    const limit = Number(/^(\d+)Mi$/.exec(container!.resources.limits.memory)![1]);
    const file = join(directory, 'memory.yaml');
    writeFileSync(file, one<ConfigMap>(manifests, 'ConfigMap').data['common.yaml']!);
    const { storage, limits } = loadConfig({ file, environment: {} }).config!;
    const storageBytes =
      storage.cacheBytes + 6 * storage.writeBufferBytes + storage.hotBytesMax + limits.bufferedBytesMax;
    assert.ok(limit / 2 + storageBytes / 2 ** 20 + 300 <= limit, `${limit} Mi`);
  });

  test('the autoscaler of a site scales only that site', () => {
    const manifests = render({ site: { name: 'eu' }, autoscaler: { enabled: true } });
    const { containers } = one<Workload>(manifests, 'Deployment', 'shop-autoscaler').spec.template.spec;
    assert.ok(containers[0]!.args!.includes('--site=eu'));
  });

  test('the autoscaler gets valid arguments and settings', () => {
    const manifests = render(everything);
    const { args = [] } = one<Workload>(manifests, 'Deployment', 'shop-autoscaler').spec.template.spec
      .containers[0]!;
    assert.deepEqual(args.slice(0, 4), [
      'autoscale',
      '--node=shop.data.svc:8371',
      '--kubernetes=shop',
      '--namespace=data',
    ]);
    assert.ok(args.includes('--dry-run'));
    const file = join(directory, 'settings.yaml');
    writeFileSync(file, one<ConfigMap>(manifests, 'ConfigMap', 'shop-autoscaler').data['settings.yaml']!);
    const { config, problems } = loadAutoscale({ file, flags: new Map(), environment: {} });
    assert.deepEqual(problems, []);
    assert.equal(config!.p99TargetMs, 20);
    const schema = parse(readFileSync(join(CHART, 'values.schema.json'), 'utf8')) as {
      properties: { autoscaler: { properties: { settings: { properties: object } } } };
    };
    assert.deepEqual(
      Object.keys(schema.properties.autoscaler.properties.settings.properties).sort(),
      AUTOSCALE_SETTINGS.map(({ name }) => name).sort(),
    );
  });

  function backupJob(values: Values): {
    job: client.V1CronJobSpec;
    pod: client.V1PodSpec;
    steps: client.V1Container[];
  } {
    const job = one<client.V1CronJob>(render(values), 'CronJob', 'shop-backup').spec!;
    const pod = job.jobTemplate.spec!.template.spec!;
    return { job, pod, steps: [...pod.initContainers!, ...pod.containers] };
  }

  const variablesOf = ({ env = [] }: client.V1Container): Record<string, string | undefined> =>
    Object.fromEntries(
      env.map(({ name, value, valueFrom }) => [name, value ?? valueFrom?.secretKeyRef?.name]),
    );

  test('both steps of the backup job use the chosen S3 addressing', () => {
    const { steps } = backupJob({ backup: { enabled: true, s3: { url: 's3://b', addressing: 'virtual' } } });
    assert.deepEqual(
      steps.map(({ args }) => args!.join(' ')),
      [
        'backup s3://b --s3-addressing=virtual --node=shop.data.svc:8371',
        'backup prune s3://b --s3-addressing=virtual --keep=7',
      ],
    );
  });

  test('the backup job runs alone, prunes after a backup to S3, and passes the network policy', () => {
    assert.ok(!render().some(({ kind }) => kind === 'CronJob'));
    const { job, steps } = backupJob(everything);
    assert.equal(job.concurrencyPolicy, 'Forbid');
    assert.deepEqual(job.jobTemplate.spec!.podFailurePolicy!.rules, [
      { action: 'FailJob', onExitCodes: { operator: 'In', values: [EXIT.config, EXIT.shrunk] } },
    ]);
    assert.deepEqual(
      steps.map(({ args }) => args!.join(' ')),
      ['backup s3://bucket/shop --node=shop.data.svc:8371', 'backup prune s3://bucket/shop --keep=30'],
    );
    const prune = backupCommand().commands.find((command) => command.name() === 'prune')!;
    for (const [command, args] of [
      [backupCommand(), steps[0]!.args!.slice(1)],
      [prune, steps[1]!.args!.slice(2)],
    ] as const)
      assert.deepEqual(command.parseOptions([...args]), { operands: ['s3://bucket/shop'], unknown: [] });
    const shared = { TMPDIR: '/tmp', AWS_ENDPOINT_URL: 'https://s3.example', AWS_REGION: 'eu' };
    const login = {
      DURE_PASSWORD: 'dure-password',
      DURE_PEERS_AUTHORITY_FILE: '/etc/dure-peers/authority.crt',
    };
    assert.deepEqual(steps.map(variablesOf), [{ ...shared, ...login }, shared]);
    for (const { envFrom } of steps) assert.deepEqual(envFrom, [{ secretRef: { name: 'shop-s3' } }]);
    assert.deepEqual(
      steps.map(({ volumeMounts }) => volumeMounts!.map(({ mountPath }) => mountPath)),
      [['/tmp', '/etc/dure-peers'], ['/tmp']],
    );
    const manifests = render(everything);
    const labels = job.jobTemplate.spec!.template.metadata!.labels!;
    const matches = (selector: object): boolean =>
      Object.entries(selector).every(([name, value]) => labels[name] === value);
    type Policy = { spec: { ingress: { from: { podSelector: { matchLabels: object } }[] }[] } };
    assert.ok(
      matches(one<Policy>(manifests, 'NetworkPolicy').spec.ingress[0]!.from[0]!.podSelector.matchLabels),
    );
    assert.ok(!matches(one<client.V1Service>(manifests, 'Service').spec!.selector!));
  });

  test("the archive job has the backup's destination and login, and none of its options", () => {
    const login = { user: 'backup', password: { secretName: 'backup-password' } };
    const values = { backup: { ...toVolume, ...login, extraArgs: ['--full'], archiveSchedule: '* * * * *' } };
    const job = one<client.V1CronJob>(render(values), 'CronJob', 'shop-archive').spec!;
    const { initContainers, containers } = job.jobTemplate.spec!.template.spec!;
    assert.deepEqual(
      [job.schedule, job.concurrencyPolicy, initContainers, containers.map(({ args }) => args!.join(' '))],
      [
        '* * * * *',
        'Forbid',
        undefined,
        ['backup /backups --node=shop.data.svc:8371 --user=backup --changes-only'],
      ],
    );
    const [backup] = backupJob(values).steps;
    assert.deepEqual([containers[0]!.env, containers[0]!.volumeMounts], [backup!.env, backup!.volumeMounts]);
  });

  test('the backup job writes to a volume, as a user of its own, over TLS', () => {
    const backup = { ...toVolume, user: 'backup', password: { secretName: 'backup-password' } };
    const { pod, steps } = backupJob({
      ...withTls({ required: true }),
      backup,
      password: { secretName: 'cluster' },
    });
    assert.equal(steps[0]!.args!.join(' '), 'backup /backups --node=shop.data.svc:8371 --user=backup');
    assert.deepEqual(variablesOf(steps[0]!), {
      TMPDIR: '/tmp',
      DURE_TLS_AUTHORITY_FILE: '/etc/dure-tls/ca.crt',
      DURE_PASSWORD: 'backup-password',
    });
    assert.deepEqual(
      steps.map(({ volumeMounts }) => volumeMounts!.map(({ mountPath }) => mountPath).join(' ')),
      ['/tmp /backups /etc/dure-tls', '/tmp /backups'],
    );
    assert.deepEqual(pod.volumes![1], { name: 'backups', ...toVolume.volume });
    assert.deepEqual(pod.volumes![2]!.secret!.items, [{ key: 'ca.crt', path: 'ca.crt' }]);
    const mutual = backupJob(withTls({ required: true, clientAuthorityFile: '/etc/dure-tls/ca.crt' }));
    assert.equal(variablesOf(mutual.steps[0]!).DURE_TLS_KEY_FILE, '/etc/dure-tls/tls.key');
    assert.equal(mutual.pod.volumes![2]!.secret!.items, undefined);
  });

  test('invalid values are refused with an explanation', () => {
    const refused = (values: Values, message: RegExp): void => assert.throws(() => render(values), message);
    refused({ founder: 3 }, /additional propert.*founder/i);
    refused({ founders: 0 }, /founders.*(?:minimum|greater than or equal to 1)/);
    refused({ config: { nodeId: 'x' } }, /nodeId/);
    for (const section of ['password', 'peers', 'tls'])
      refused({ [section]: { secretName: null } }, /secretName/);
    refused({ config: { tls: { required: true } } }, /needs a certificate/);
    refused(withTls({ certificateFile: '/etc/own.crt' }), /either the secret or these/);
    refused({ peers: { secretName: 'ca' }, config: { peers: { authorityFile: '/a' } } }, /only one of them/);
    refused({ zone: { fromPodLabel: true } }, /needs founders: 1/);
    refused({ ...everything, site: { join: ['eu-0:8371'] } }, /needs site.name/);
    refused({ site: { name: 'us', join: ['$(reboot)'] } }, /join/);
    refused({ site: { name: 'us', join: ['eu-0:8371'] } }, /needs the password.*\n.*needs the CA/);
    refused({ nodes: 2 }, /nodes must not be less than founders/);
    refused({ backup: { enabled: true } }, /need one destination/);
    refused({ backup: { ...toVolume, s3: { url: 's3://bucket' } } }, /need one destination/);
    refused({ backup: { ...toVolume, user: 'backup' } }, /must be set together/);
    const scaled = { enabled: true };
    refused({ autoscaler: { ...scaled, settings: { nodesMin: 2 } } }, /nodesMin must not be less/);
    refused({ autoscaler: scaled, persistence: { enabled: false } }, /needs persistence/);
    refused({ autoscaler: scaled, config: { storage: { engine: 'memory' } } }, /needs persistence/);
  });
});
