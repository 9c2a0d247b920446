/** Releases of the Helm chart with running nodes: a real API server and controller manager, and `FakeKubelet`. */

import assert from 'node:assert/strict';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, type TestContext } from 'node:test';
import type { V1Deployment, V1StatefulSet } from '@kubernetes/client-node';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import type { StatusResponse } from '../../src/http/status.ts';
import { ApiServer } from './api-server.ts';
import { addressOf, FakeKubelet, NAMESPACE } from './fake-kubelet.ts';
import type { Values } from './helm.ts';
import { freePortBase } from './ports.ts';
import type { TestProcess } from './process.ts';
import { until } from './wait.ts';

const apps = `/apis/apps/v1/namespaces/${NAMESPACE}`;
const defaultTimeoutMs = 180_000;

/** Starts a control plane for the current suite. Returns a function that gives a test its own kubelet and ports. */
export function useControlPlane(): (context: TestContext) => Promise<ChartReleases> {
  let server: ApiServer;
  before(async () => {
    server = await ApiServer.start();
    await server.startControllers();
    await server.call('POST', '/api/v1/namespaces', { metadata: { name: NAMESPACE } });
  });
  after(() => server?.end());
  return async (context) => {
    const releases = new ChartReleases(server, await freePortBase(1));
    context.after(() => releases.close());
    return releases;
  };
}

/** The releases of one test. Methods refer to the release `shop` unless they are given another. */
export class ChartReleases {
  readonly kubelet: FakeKubelet;
  /** The Redis port of every node. The HTTP port is 2000 higher. */
  readonly port: number;
  /** The working directory of `sh`. */
  readonly directory: string;
  readonly #server: ApiServer;
  readonly #autoscalers: TestProcess[] = [];

  constructor(server: ApiServer, port: number) {
    this.#server = server;
    this.port = port;
    this.directory = server.directory;
    this.kubelet = new FakeKubelet(server, mkdtempSync(join(server.directory, 'kubelet-')));
  }

  async sh(command: string): Promise<string> {
    const { code, stdout, stderr } = await this.#server.shell(command);
    assert.equal(code, 0, `${command}\n${stdout}${stderr}\n${this.kubelet.describe()}`);
    return stdout;
  }

  /** Installs the chart, and waits until its pods are ready. */
  async install(values: Values = {}, release = 'shop', chart = 'deploy/helm/dure'): Promise<void> {
    const fast = {
      ports: { resp: this.port, peer: this.port + 1000, http: this.port + 2000 },
      stop: { drainGrace: '0s' },
      probes: { startup: { periodSeconds: 1 }, readiness: { periodSeconds: 1 } },
      // Comparing partitions takes most of the time of a membership change.
      config: { partitions: 64 },
    };
    writeFileSync(join(this.directory, 'fast.json'), JSON.stringify(fast));
    writeFileSync(join(this.directory, 'values.json'), JSON.stringify(values));
    await this.sh(`helm install ${release} ${chart} -n data -f fast.json -f values.json`);
    await this.rolledOut(release);
  }

  async upgrade(flags: string): Promise<void> {
    await this.sh(`helm upgrade shop deploy/helm/dure -n data --reuse-values ${flags}`);
  }

  /** Returns the password that the chart has generated, by the command in the release's notes. */
  async password(): Promise<string> {
    return await this.sh(
      /^ *kubectl .* get secret .*$/m.exec(await this.sh('helm get notes shop -n data'))![0],
    );
  }

  async scale(size: number): Promise<void> {
    await this.sh(`kubectl -n data scale statefulset shop --replicas=${size}`);
  }

  async size(release = 'shop'): Promise<number> {
    return (await this.#statefulSet(release)).spec!.replicas!;
  }

  /** Waits until exactly the desired pods exist, and all are ready and have the latest template. */
  rolledOut(release = 'shop'): Promise<void> {
    return this.until(async () => {
      const { metadata, spec, status } = await this.#statefulSet(release);
      const counts = [status!.replicas, status!.readyReplicas, status!.updatedReplicas];
      return (
        status!.observedGeneration === metadata!.generation &&
        counts.every((count = 0) => count === spec!.replicas)
      );
    }, `the rollout of ${release}`);
  }

  /** Waits until `shop-0` reports these members and no membership change. */
  hasMembers(ids: string): Promise<void> {
    return this.until(async () => {
      const status = await this.status('shop-0');
      return status?.change === undefined && status?.members.map(({ id }) => id).join(' ') === ids;
    }, `the members ${ids}`);
  }

  /** Returns undefined if the pod's node does not respond. */
  async status(pod: string): Promise<StatusResponse | undefined> {
    try {
      const response = await httpCall(`${addressOf(pod)}:${this.port + 2000}`, '/status', {
        timeoutMs: 10_000,
      });
      return response.status === 200
        ? (JSON.parse(await readBodyText(response)) as StatusResponse)
        : undefined;
    } catch {
      return undefined;
    }
  }

  until(
    condition: () => boolean | Promise<boolean>,
    what: string,
    timeoutMs: number = defaultTimeoutMs,
  ): Promise<void> {
    const decisions = (): string => this.#autoscalers.map(({ stdout, stderr }) => stdout + stderr).join('');
    return until(condition, () => `${what}\n${this.kubelet.describe()}\n${decisions()}`, timeoutMs);
  }

  /** Runs the pod of the autoscaler's Deployment, for which no controller runs. */
  async startAutoscaler(release = 'shop'): Promise<TestProcess> {
    const name = `${release}-autoscaler`;
    const { spec } = await this.#server.call<V1Deployment>('GET', `${apps}/deployments/${name}`);
    this.#autoscalers.push(await this.kubelet.runTemplate(name, spec!.template.spec!));
    return this.#autoscalers.at(-1)!;
  }

  async close(): Promise<void> {
    await Promise.all(this.#autoscalers.map((autoscaler) => autoscaler.end('SIGKILL')));
    await this.kubelet.close();
    await this.sh(`for release in $(helm list -n data --short); do helm uninstall "$release" -n data; done
      kubectl -n data delete pods --all --force --grace-period=0
      kubectl -n data delete persistentvolumeclaims,secrets,controllerrevisions --all`);
  }

  #statefulSet(release: string): Promise<V1StatefulSet> {
    return this.#server.call('GET', `${apps}/statefulsets/${release}`);
  }
}
