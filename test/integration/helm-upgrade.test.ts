/**
 * Installs and upgrades the chart with Helm against a real API server. The commands of `docs/operating/kubernetes.md` run as written.
 * `test/fixtures/charts/` holds the chart of the previous release, made by `helm package`.
 */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { V1ConfigMap, V1Job, V1Secret, V1StatefulSet } from '@kubernetes/client-node';
import { loadConfig, type NodeConfig } from '../../src/main/config/config.ts';
import { ApiServer, skipWithoutApiServer } from '../support/api-server.ts';

const guide = readFileSync(new URL('../../docs/operating/kubernetes.md', import.meta.url), 'utf8');
const keepOpen = '--set config.insecure=true,config.protectedMode=false';
const releasedChart = fileURLToPath(new URL('../fixtures/charts/1761135a.tgz', import.meta.url));

/** The commands in the first shell block below a heading, without those that need Docker or running pods. */
function commandsUnder(heading: string): string[] {
  const start = guide.indexOf(`# ${heading}\n`);
  assert.notEqual(start, -1, heading);
  const [, block] = /```sh\n([^`]*)\n```/.exec(guide.slice(start))!;
  const commands = block!.replaceAll('\\\n', '').split('\n');
  return commands.filter((command) => !/^docker |^kubectl .* (?:rollout status|logs|exec) /.test(command));
}

describe('Helm against an API server', { skip: skipWithoutApiServer() }, () => {
  let server: ApiServer;
  before(async () => {
    server = await ApiServer.start();
  });
  after(() => server?.end());

  async function sh(command: string): Promise<string> {
    const { code, stdout, stderr } = await server.shell(command);
    assert.equal(code, 0, `${command}\n${stdout}${stderr}`);
    return stdout;
  }

  const get = async <T>(kind: string, name: string): Promise<T> =>
    JSON.parse(await sh(`kubectl -n data get ${kind} ${name} -o json`)) as T;
  const statefulSet = async (name: string): Promise<NonNullable<V1StatefulSet['spec']>> =>
    (await get<V1StatefulSet>('statefulset', name)).spec!;
  const install = (name: string, chart: string, flags = ''): Promise<string> =>
    sh(`helm install ${name} '${chart}' -n data --create-namespace ${flags}`);

  /** The configuration that a new pod would load. Every file that it names must be a key of a mounted secret. */
  async function nodeConfig(name: string): Promise<NodeConfig> {
    const { containers, volumes } = (await statefulSet(name)).template.spec!;
    const { env, volumeMounts } = containers[0]!;
    const file = join(server.directory, 'node.yaml');
    writeFileSync(file, (await get<V1ConfigMap>('configmap', name)).data!['common.yaml']!);
    const variables = env!.filter((each) => each.name.startsWith('DURE_TLS_'));
    const environment = Object.fromEntries(variables.map((each) => [each.name, each.value]));
    const { config, problems } = loadConfig({ file, environment });
    assert.deepEqual(problems, []);
    const mounted: string[] = [];
    for (const volume of volumes!.filter(({ secret }) => secret !== undefined)) {
      const { mountPath } = volumeMounts!.find((mount) => mount.name === volume.name)!;
      const { data } = await get<V1Secret>('secret', volume.secret!.secretName!);
      mounted.push(...Object.keys(data!).map((key) => `${mountPath}/${key}`));
    }
    for (const path of [...Object.values({ ...config!.peers }), ...Object.values({ ...config!.tls })])
      if (typeof path === 'string') assert.ok(mounted.includes(path), `${path} is not among ${mounted}`);
    return config!;
  }

  /** Runs commands. For each `helm upgrade`, returns whether pods are replaced, and what `observe` finds afterwards. */
  async function follow(
    commands: readonly string[],
    observe: (config: NodeConfig, notes: string) => object,
  ): Promise<object[]> {
    const steps: object[] = [];
    for (const command of commands) {
      if (!command.startsWith('helm upgrade')) {
        await sh(command);
        continue;
      }
      const template = async (): Promise<string> => JSON.stringify((await statefulSet('shop')).template);
      const previous = await template();
      const notes = await sh(command);
      steps.push({ restarts: (await template()) !== previous, ...observe(await nodeConfig('shop'), notes) });
    }
    return steps;
  }

  const upgrade = (name: string, flags: string): string =>
    `helm upgrade ${name} deploy/helm/dure -n data ${flags}`;
  const refusalOf = async (command: string): Promise<string> => (await server.shell(command)).stderr;
  const passwordSecretOf = async (name: string): Promise<string | undefined> =>
    (await statefulSet(name)).template.spec!.containers[0]!.env!.find((each) => each.name === 'DURE_PASSWORD')
      ?.valueFrom?.secretKeyRef?.name;

  test('the documented installation generates secrets, which upgrades and a second installation keep', async (context) => {
    context.after(() => sh('helm uninstall shop -n data'));
    const installation = commandsUnder('Kubernetes').join('\n');
    await sh(installation);
    const secrets = async (): Promise<unknown[]> => [
      await sh(commandsUnder('Password').join('\n')),
      (await get<V1Secret>('secret', 'shop-generated-ca')).data,
      await passwordSecretOf('shop'),
    ];
    const first = await secrets();
    assert.match(String(first[0]), /^\w{32}$/);
    const { peers, insecure } = await nodeConfig('shop');
    assert.deepEqual([peers !== undefined, insecure, first[2]], [true, undefined, 'shop-generated-password']);
    for (const command of [
      upgrade('shop', '--reset-values'),
      upgrade('shop', '--set config.protectedMode=false'),
      `helm uninstall shop -n data && ${installation}`,
    ]) {
      await sh(command);
      assert.deepEqual(await secrets(), first, command);
    }
    const rendered =
      'helm template shop deploy/helm/dure -n data -s templates/secrets.yaml | kubectl apply -f -';
    assert.match(await refusalOf(rendered), /immutable/);
    assert.deepEqual(await secrets(), first);
    await sh('kubectl -n data delete secret shop-generated-ca');
    assert.match(await refusalOf(upgrade('shop', '')), /shop-generated-ca was deleted/);
  });

  test('the documented steps give every pod a new password', async (context) => {
    context.after(() => sh('helm uninstall shop -n data && kubectl -n data delete secret shop-generated-ca'));
    await install(
      'shop',
      'deploy/helm/dure',
      '--set autoscaler.enabled=true,backup.enabled=true,backup.s3.url=s3://b',
    );
    await sh("printf '새 비밀번호' > password");
    assert.deepEqual(await follow(commandsUnder('Changing the password'), () => ({})), [{ restarts: true }]);
    const workloads = await sh(
      'kubectl -n data get statefulset/shop deploy/shop-autoscaler cronjob/shop-backup -o json',
    );
    assert.deepEqual(workloads.match(/shop-[\w-]*password[\w-]*/g), Array(3).fill('shop-password-2'));
  });

  test('an upgrade does not replace the secrets of a release by generated ones', async () => {
    await install('own', releasedChart, '--set password.secretName=login,peers.secretName=ca');
    assert.match(
      await refusalOf(upgrade('own', '--reset-values')),
      /--set password\.secretName=login\n.*--set peers\.secretName=ca/,
    );
    await sh(upgrade('own', '--reset-then-reuse-values'));
    assert.equal(await passwordSecretOf('own'), 'login');
  });

  test('an upgrade does not require TLS while pods without a certificate may run', async () => {
    await install('midway', releasedChart);
    await sh(upgrade('midway', keepOpen));
    const status = JSON.stringify({ status: { replicas: 3, updatedReplicas: 2 } });
    await sh(`kubectl -n data patch statefulset midway --subresource=status --type=merge -p '${status}'`);
    const refusal = await refusalOf(upgrade('midway', '--reuse-values --set config.insecure=false'));
    assert.match(refusal, /Keep config\.insecure=true until/);
  });

  test('the documented steps close the peer port of a release of 0.5.0', async (context) => {
    context.after(() => sh('helm uninstall shop -n data'));
    await install('shop', releasedChart);
    const steps = await follow(commandsUnder('TLS between nodes'), ({ peers, insecure }, notes) => ({
      hasAuthority: peers !== undefined,
      acceptsPlainText: insecure === true,
      warns: notes.includes('accepts plain text'),
    }));
    assert.deepEqual(steps, [
      { restarts: true, hasAuthority: true, acceptsPlainText: true, warns: true },
      { restarts: true, hasAuthority: true, acceptsPlainText: false, warns: false },
    ]);
  });

  test('the documented steps make clients use TLS', async (context) => {
    context.after(() => sh('helm uninstall shop -n data'));
    await install('shop', releasedChart, '--set autoscaler.enabled=true');
    await sh(upgrade('shop', `--reuse-values ${keepOpen}`));
    await sh('for file in tls.crt tls.key ca.crt; do echo content > $file; done');
    const steps = await follow(commandsUnder('TLS for clients'), ({ tls }) => ({ required: tls!.required }));
    assert.deepEqual(steps, [
      { restarts: true, required: false },
      { restarts: true, required: true },
    ]);
  });

  test('the documented steps add backups to a release of 0.5.0', async (context) => {
    context.after(() => sh('helm uninstall shop -n data'));
    await install('shop', releasedChart);
    await sh(upgrade('shop', `--reuse-values ${keepOpen}`));
    await sh(commandsUnder('Backups').join(' && '));
    const { initContainers, containers } = (await get<V1Job>('job', 'first-backup')).spec!.template.spec!;
    assert.deepEqual(
      [...initContainers!, ...containers].map(({ args }) => args!.join(' ')),
      ['backup s3://bucket/shop --node=shop.data.svc:8371', 'backup prune s3://bucket/shop --keep=7'],
    );
  });

  test('a release of 0.5.0 is upgraded once it chooses to stay open, with its old values and with the new defaults', async () => {
    const name = 'open';
    await install(name, releasedChart);
    const steps = /--set config\.protectedMode=false.*\n.*--set config\.insecure=true/;
    assert.match(await refusalOf(upgrade(name, '--reuse-values')), steps);
    for (const flags of ['--reuse-values', '--reset-values']) {
      await sh(upgrade(name, `${flags} ${keepOpen}`));
      const { insecure, protectedMode } = await nodeConfig(name);
      assert.deepEqual([insecure, protectedMode, await passwordSecretOf(name)], [true, false, undefined]);
      const { livenessProbe } = (await statefulSet(name)).template.spec!.containers[0]!;
      assert.equal(livenessProbe!.terminationGracePeriodSeconds, 10);
    }
  });

  test('an upgrade keeps the number of pods and the access mode, and refuses to change the access mode', async () => {
    await install('kept', 'deploy/helm/dure', "--set 'persistence.accessModes={ReadWriteOncePod}'");
    await sh('kubectl -n data scale statefulset kept --replicas=7');
    const reset = upgrade('kept', '--reset-values');
    await sh(reset);
    const { replicas, volumeClaimTemplates } = await statefulSet('kept');
    assert.deepEqual([replicas, volumeClaimTemplates![0]!.spec!.accessModes], [7, ['ReadWriteOncePod']]);
    // Helm 4 uses server-side apply, and kubectl now owns the field.
    const force = (await sh('helm version --short')).startsWith('v3.') ? '' : '--force-conflicts';
    await sh(`${reset} --set nodes=5 ${force}`);
    assert.equal((await statefulSet('kept')).replicas, 5);
    const refused = await server.shell(`${reset} --set 'persistence.accessModes={ReadWriteOnce}'`);
    assert.match(refused.stderr, /persistence\.accessModes cannot be changed/);
  });
});
