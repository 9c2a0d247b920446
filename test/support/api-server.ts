/**
 * A real Kubernetes API server with its etcd, on loopback. It validates, stores and patches objects. There are no
 * controllers and no kubelets, so no pod runs.
 */

import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { CHART } from './helm.ts';
import { freePortBase } from './ports.ts';
import { type Finished, run, Started } from './process.ts';
import { reference, skipWithout } from './tools.ts';
import { until } from './wait.ts';

/** The `skip` option of a test that uses it. */
export function skipWithoutApiServer(): string | false {
  return (
    skipWithout('helm') || skipWithout('kubectl') || skipWithout('etcd') || skipWithout('kube-apiserver')
  );
}

export class ApiServer {
  /** The working directory of commands. It has the chart at `deploy/helm/dure`, like a checkout. */
  readonly directory: string = mkdtempSync(join(tmpdir(), 'dure-api-server-'));
  readonly #processes: Started[] = [];

  static async start(): Promise<ApiServer> {
    const server = new ApiServer();
    try {
      await server.#start();
    } catch (error) {
      await server.end();
      throw error;
    }
    return server;
  }

  /** Runs a shell command in which `helm` and `kubectl` use this server, whatever the developer's own settings are. */
  shell(command: string): Promise<Finished> {
    const inherited = Object.keys(process.env).filter((name) => /^HELM_|^KUBERNETES_|_PROXY$/i.test(name));
    const env = {
      PATH: `${this.#at('bin')}:${process.env.PATH}`,
      HOME: this.directory,
      KUBECONFIG: this.#at('kubeconfig'),
    };
    const unset = inherited.flatMap((name) => ['-u', name]);
    return run(['env', ...unset, 'sh', '-ec', command], { cwd: this.directory, env, timeoutMs: 300_000 });
  }

  async end(): Promise<void> {
    await Promise.all(this.#processes.map((started) => started.end('SIGKILL')));
    rmSync(this.directory, { recursive: true, force: true });
  }

  #at(name: string): string {
    return join(this.directory, name);
  }

  async #start(): Promise<void> {
    const port = await freePortBase(3);
    const [store, storePeers] = [1, 2].map((offset) => `http://127.0.0.1:${port + offset}`);
    this.#writeFiles(port);
    const etcd = new Started([
      reference('etcd'),
      `--data-dir=${this.#at('etcd')}`,
      `--listen-client-urls=${store}`,
      `--advertise-client-urls=${store}`,
      `--listen-peer-urls=${storePeers}`,
      `--initial-advertise-peer-urls=${storePeers}`,
      `--initial-cluster=default=${storePeers}`,
    ]);
    this.#processes.push(etcd);
    await etcd.says(/ready to serve client requests/);
    const api = new Started([
      reference('kube-apiserver'),
      `--etcd-servers=${store}`,
      '--bind-address=127.0.0.1',
      '--advertise-address=127.0.0.1',
      '--endpoint-reconciler-type=none',
      `--secure-port=${port}`,
      `--cert-dir=${this.#at('certificates')}`,
      `--token-auth-file=${this.#at('tokens.csv')}`,
      '--service-account-issuer=test',
      `--service-account-key-file=${this.#at('accounts.key')}`,
      `--service-account-signing-key-file=${this.#at('accounts.key')}`,
      '--service-cluster-ip-range=10.96.0.0/24',
    ]);
    this.#processes.push(api);
    await api.says(/Serving securely/);
    await until(
      async () => (await this.shell('kubectl get --raw /readyz')).code === 0,
      () => `a ready API server:\n${api.stderr.slice(-2000)}`,
      180_000,
    );
  }

  #writeFiles(port: number): void {
    const token = randomUUID();
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const cluster = {
      server: `https://127.0.0.1:${port}`,
      'certificate-authority': this.#at('certificates/apiserver.crt'),
    };
    const kubeconfig = {
      apiVersion: 'v1',
      kind: 'Config',
      'current-context': 'test',
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user: { token } }],
    };
    writeFileSync(this.#at('kubeconfig'), JSON.stringify(kubeconfig), { mode: 0o600 });
    writeFileSync(this.#at('tokens.csv'), `${token},test,test,system:masters\n`);
    writeFileSync(this.#at('accounts.key'), privateKey.export({ type: 'sec1', format: 'pem' }));
    for (const folder of ['bin', 'deploy/helm']) mkdirSync(this.#at(folder), { recursive: true });
    symlinkSync(CHART, this.#at('deploy/helm/dure'));
    for (const name of ['helm', 'kubectl'] as const) {
      if (isAbsolute(reference(name))) symlinkSync(reference(name), this.#at(`bin/${name}`));
    }
  }
}
