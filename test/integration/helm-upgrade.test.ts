/**
 * Installs and upgrades the chart with Helm against a real API server. The commands of `docs/operating/kubernetes.md` run as written.
 * `test/fixtures/charts/` holds the charts of the released commits, made by `helm package`.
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
const security = readFileSync(new URL('../../docs/operating/security.md', import.meta.url), 'utf8');
const createCa = /^openssl req .*$/m.exec(security)![0];
const releasedChart = (commit: string): string =>
  fileURLToPath(new URL(`../fixtures/charts/${commit}.tgz`, import.meta.url));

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

  for (const from of ['this chart', 'cfb33fa1', '37bd41f']) {
    test(`the documented steps close the peer port of a release installed from ${from}`, async (context) => {
      context.after(() => sh('helm uninstall shop -n data; kubectl -n data delete secret shop-peers'));
      if (from === 'this chart') await sh(commandsUnder('Kubernetes').join('\n'));
      else await install('shop', releasedChart(from));
      await sh(createCa);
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
  }

  test('the documented steps make clients use TLS', async (context) => {
    context.after(() => sh('helm uninstall shop -n data'));
    await install('shop', releasedChart('cfb33fa1'), '--set autoscaler.enabled=true');
    await sh('for file in tls.crt tls.key ca.crt; do echo content > $file; done');
    const steps = await follow(commandsUnder('TLS for clients'), ({ tls }) => ({ required: tls!.required }));
    assert.deepEqual(steps, [
      { restarts: true, required: false },
      { restarts: true, required: true },
    ]);
  });

  test('the documented steps add backups to a release of 0.2.0', async (context) => {
    context.after(() => sh('helm uninstall shop -n data'));
    await install('shop', releasedChart('cfb33fa1'));
    await sh(commandsUnder('Backups').join(' && '));
    const { initContainers, containers } = (await get<V1Job>('job', 'first-backup')).spec!.template.spec!;
    assert.deepEqual(
      [...initContainers!, ...containers].map(({ args }) => args!.join(' ')),
      ['backup s3://bucket/shop --node=shop.data.svc:8371', 'backup prune s3://bucket/shop --keep=7'],
    );
  });

  for (const commit of ['3f7f19d8', '83cbe0ae', 'cfb33fa1', '37bd41f', '1761135a']) {
    test(`a release of ${commit} is upgraded, with its old values and with the new defaults`, async () => {
      const name = `from-${commit}`;
      await install(name, releasedChart(commit));
      for (const flags of ['--reuse-values', '--reset-values']) {
        await sh(`helm upgrade ${name} deploy/helm/dure -n data ${flags}`);
        assert.equal((await nodeConfig(name)).insecure, true);
        const { livenessProbe } = (await statefulSet(name)).template.spec!.containers[0]!;
        assert.equal(livenessProbe!.terminationGracePeriodSeconds, 10);
      }
    });
  }

  test('an upgrade keeps the number of pods and the access mode, and refuses to change the access mode', async () => {
    await install('kept', 'deploy/helm/dure', "--set 'persistence.accessModes={ReadWriteOncePod}'");
    await sh('kubectl -n data scale statefulset kept --replicas=7');
    const upgrade = 'helm upgrade kept deploy/helm/dure -n data --reset-values';
    await sh(upgrade);
    const { replicas, volumeClaimTemplates } = await statefulSet('kept');
    assert.deepEqual([replicas, volumeClaimTemplates![0]!.spec!.accessModes], [7, ['ReadWriteOncePod']]);
    // Helm 4 uses server-side apply, and kubectl now owns the field.
    const force = (await sh('helm version --short')).startsWith('v3.') ? '' : '--force-conflicts';
    await sh(`${upgrade} --set nodes=5 ${force}`);
    assert.equal((await statefulSet('kept')).replicas, 5);
    const refused = await server.shell(`${upgrade} --set 'persistence.accessModes={ReadWriteOnce}'`);
    assert.match(refused.stderr, /persistence\.accessModes cannot be changed/);
  });
});
