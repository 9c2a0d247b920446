/**
 * A real Kubernetes API server with its etcd, on loopback. It authorizes, validates, stores and patches objects.
 * `startControllers` adds the real controller manager, which creates and deletes pods. `fake-kubelet.ts` runs them.
 */

import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { dirname, isAbsolute, join } from 'node:path';
import { json } from 'node:stream/consumers';
import { CHART } from './helm.ts';
import { freePortBase } from './ports.ts';
import { type ProcessResult, run, TestProcess } from './process.ts';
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
  readonly #processes: TestProcess[] = [];
  readonly #token: string = randomUUID();
  #port = 0;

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
  shell(command: string): Promise<ProcessResult> {
    const inherited = Object.keys(process.env).filter((name) => /^HELM_|^KUBERNETES_|_PROXY$/i.test(name));
    const env = {
      PATH: `${this.#at('bin')}:${process.env.PATH}`,
      HOME: this.directory,
      KUBECONFIG: this.#at('kubeconfig'),
    };
    const unset = inherited.flatMap((name) => ['-u', name]);
    return run(['env', ...unset, 'sh', '-ec', command], { cwd: this.directory, env, timeoutMs: 300_000 });
  }

  /** Starts the controllers that a StatefulSet needs. Their program is in the API server's package. */
  async startControllers(): Promise<void> {
    const [server, name] = [reference('kube-apiserver'), 'kube-controller-manager'];
    const manager = new TestProcess([
      isAbsolute(server) ? join(dirname(server), name) : name,
      `--kubeconfig=${this.#at('kubeconfig')}`,
      '--controllers=statefulset,garbagecollector,pvc-protection',
      '--leader-elect=false',
      '--secure-port=0',
    ]);
    this.#processes.push(manager);
    await manager.waitForOutput(/Starting stateful set controller/);
  }

  /** Calls the API as an administrator. A PATCH is a JSON merge patch. @throws Error unless it succeeds */
  call<T>(method: string, path: string, body?: object): Promise<T> {
    const text = body === undefined ? '' : JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${this.#token}`,
      'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
      'content-length': Buffer.byteLength(text),
    };
    const ca = readFileSync(this.#at('certificates/apiserver.crt'));
    return new Promise((done, fail) => {
      request({ host: '127.0.0.1', port: this.#port, method, path, headers, ca }, (response) => {
        json(response).then((answer) => {
          if (response.statusCode! < 300) done(answer as T);
          else fail(new Error(`${method} ${path}: ${JSON.stringify(answer)}`));
        }, fail);
      })
        .on('error', fail)
        .end(text);
    });
  }

  /** Returns a kubeconfig with the permissions of a service account. */
  async kubeconfigOf(namespace: string, account: string): Promise<string> {
    const path = `/api/v1/namespaces/${namespace}/serviceaccounts/${account}/token`;
    const { status } = await this.call<{ status: { token: string } }>('POST', path, { spec: {} });
    return this.#kubeconfig(status.token);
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
    this.#port = port;
    this.#writeFiles();
    const etcd = new TestProcess([
      reference('etcd'),
      `--data-dir=${this.#at('etcd')}`,
      `--listen-client-urls=${store}`,
      `--advertise-client-urls=${store}`,
      `--listen-peer-urls=${storePeers}`,
      `--initial-advertise-peer-urls=${storePeers}`,
      `--initial-cluster=default=${storePeers}`,
    ]);
    this.#processes.push(etcd);
    await etcd.waitForOutput(/ready to serve client requests/);
    const api = new TestProcess([
      reference('kube-apiserver'),
      `--etcd-servers=${store}`,
      '--bind-address=127.0.0.1',
      '--advertise-address=127.0.0.1',
      '--endpoint-reconciler-type=none',
      `--secure-port=${port}`,
      `--cert-dir=${this.#at('certificates')}`,
      `--token-auth-file=${this.#at('tokens.csv')}`,
      '--authorization-mode=RBAC',
      '--service-account-issuer=test',
      `--service-account-key-file=${this.#at('accounts.key')}`,
      `--service-account-signing-key-file=${this.#at('accounts.key')}`,
      '--service-cluster-ip-range=10.96.0.0/24',
    ]);
    this.#processes.push(api);
    await api.waitForOutput(/Serving securely/);
    await until(
      async () => (await this.shell('kubectl get --raw /readyz')).code === 0,
      () => `a ready API server:\n${api.stderr.slice(-2000)}`,
      180_000,
    );
  }

  #kubeconfig(token: string): string {
    const cluster = {
      server: `https://127.0.0.1:${this.#port}`,
      'certificate-authority': this.#at('certificates/apiserver.crt'),
    };
    return JSON.stringify({
      apiVersion: 'v1',
      kind: 'Config',
      'current-context': 'test',
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user: { token } }],
    });
  }

  #writeFiles(): void {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    writeFileSync(this.#at('kubeconfig'), this.#kubeconfig(this.#token), { mode: 0o600 });
    writeFileSync(this.#at('tokens.csv'), `${this.#token},test,test,system:masters\n`);
    writeFileSync(this.#at('accounts.key'), privateKey.export({ type: 'sec1', format: 'pem' }));
    for (const folder of ['bin', 'deploy/helm']) mkdirSync(this.#at(folder), { recursive: true });
    symlinkSync(CHART, this.#at('deploy/helm/dure'));
    for (const name of ['helm', 'kubectl'] as const) {
      if (isAbsolute(reference(name))) symlinkSync(reference(name), this.#at(`bin/${name}`));
    }
  }
}
