/**
 * A fake scheduler and kubelet, which run the pods of a real API server as processes on this machine.
 *
 * It follows the pod's specification as the API documents it: command, environment, volumes, restarts, the three probes,
 * the preStop hook and grace periods. It reports readiness, and removes a deleted pod once its container has ended.
 *
 * A container is a process group. A pod has a loopback address of its own in place of its DNS name, and folders of its own
 * in place of its mount paths. Images, resource limits and the special rules for process 1 are not imitated.
 */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type {
  V1ConfigMap,
  V1Container,
  V1Pod,
  V1PodList,
  V1PodSpec,
  V1Probe,
  V1Secret,
  V1Volume,
} from '@kubernetes/client-node';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import type { ApiServer } from './api-server.ts';
import { DURE, TestProcess } from './process.ts';
import { delay } from './wait.ts';

export const NAMESPACE = 'data';

const api = `/api/v1/namespaces/${NAMESPACE}`;
const pollMs = 250;
const restartMs = 1000;
/** The kubelet allows this long between SIGTERM and SIGKILL, even if the hook has used up the grace period. */
const graceMsMin = 2000;

/** Returns the address of a pod of the release `shop`, or of one other release. */
export function addressOf(pod: string): string {
  const [, release, ordinal] = /^(.*)-(\d+)$/.exec(pod)!;
  return `127.0.${release === 'shop' ? 1 : 2}.${Number(ordinal) + 1}`;
}

export class FakeKubelet {
  /** In order: `deleted`, `start`, `ready`, `unhealthy`, `exit` with the code, and `removed`, each with the pod's name. */
  readonly events: string[] = [];
  /** Pods for which this is false stay pending, like those that fit on no machine. */
  canRun: (pod: V1Pod) => boolean = () => true;
  /** Called when the deletion of a running pod is noticed, before its hook starts. */
  onDeleted: (name: string) => Promise<void> = async () => {};
  readonly #server: ApiServer;
  readonly #folder: string;
  /** By UID, including removed ones. */
  readonly #pods: Map<string, PodWorker> = new Map();
  readonly #loop: Promise<void>;
  #isClosed = false;

  constructor(server: ApiServer, folder: string) {
    this.#server = server;
    this.#folder = folder;
    this.addImage('', DURE);
    this.#loop = this.#run();
  }

  /** Sets what `dure` runs in the image with a tag. Other images have the present code. */
  addImage(tag: string, command: readonly string[]): void {
    const bin = join(this.#folder, 'bin', tag);
    mkdirSync(bin, { recursive: true });
    const script = `#!/bin/sh\nexec ${command.map((word) => `'${word}'`).join(' ')} "$@"\n`;
    writeFileSync(join(bin, 'dure'), script, { mode: 0o755 });
  }

  /** The names of the pods that have started and have not been removed. */
  get pods(): string[] {
    return [...this.#pods.values()].flatMap((pod) => (pod.isRemoved ? [] : [pod.name])).sort();
  }

  /** The latest pod of that name. */
  pod(name: string): PodWorker {
    return [...this.#pods.values()].findLast((pod) => pod.name === name)!;
  }

  /** The events, and the last output of every pod, for the message of a failure. */
  describe(): string {
    const outputs = [...this.#pods.values()].map(({ name, output }) => `--- ${name}\n${output.slice(-1000)}`);
    return [this.events.join(', '), ...outputs].join('\n');
  }

  /** Starts the only container of a pod template once, outside the API server. */
  async runTemplate(name: string, spec: V1PodSpec): Promise<TestProcess> {
    const sandbox = new Sandbox(this.#server, this.#folder, { metadata: { name, uid: name }, spec });
    await sandbox.mount();
    return sandbox.exec(['dure', ...spec.containers[0]!.args!]);
  }

  /** Kills all containers. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#loop;
    await Promise.all([...this.#pods.values()].map((pod) => pod.close()));
  }

  async #run(): Promise<void> {
    for (; !this.#isClosed; await delay(pollMs)) {
      for (const pod of (await this.#server.call<V1PodList>('GET', `${api}/pods`)).items) {
        const { uid, deletionTimestamp, deletionGracePeriodSeconds } = pod.metadata!;
        if (deletionTimestamp !== undefined) this.#pods.get(uid!)?.delete(deletionGracePeriodSeconds!);
        else if (!this.#pods.has(uid!) && this.canRun(pod)) await this.#admit(pod);
      }
    }
  }

  async #admit(pod: V1Pod): Promise<void> {
    const { name, uid } = pod.metadata!;
    // The API server deletes a pod that is not bound to a machine without a grace period.
    const binding = { metadata: { name, uid }, target: { name: 'machine' } };
    const isBound = await this.#server.call('POST', `${api}/pods/${name}/binding`, binding).then(
      () => true,
      () => false,
    );
    if (isBound)
      this.#pods.set(uid!, new PodWorker(this, this.#server, new Sandbox(this.#server, this.#folder, pod)));
  }
}

/** The files, the environment and the processes of a pod. */
class Sandbox {
  readonly pod: V1Pod;
  readonly container: V1Container;
  readonly address: string;
  readonly #server: ApiServer;
  readonly #root: string;
  readonly #folder: string;
  /** Folders by mount path. */
  readonly #mounts: Map<string, string> = new Map();
  readonly #env: Record<string, string>;

  constructor(server: ApiServer, root: string, pod: V1Pod) {
    const { name, uid } = pod.metadata!;
    this.pod = pod;
    this.container = pod.spec!.containers[0]!;
    this.address = pod.spec!.subdomain === undefined ? '127.0.0.1' : addressOf(name!);
    this.#server = server;
    this.#root = root;
    this.#folder = join(root, uid!);
    const tag = this.container.image!.split(':').at(-1)!;
    this.#env = {
      PATH: `${join(root, 'bin', tag)}:${join(root, 'bin')}:${process.env.PATH}`,
      KUBECONFIG: join(this.#folder, 'kubeconfig'),
    };
    // All pods share this machine's network, so each node listens only at its own address.
    if (pod.spec!.subdomain !== undefined) this.#env.DURE_BIND = this.address;
  }

  async mount(): Promise<void> {
    const { volumes = [], serviceAccountName } = this.pod.spec!;
    mkdirSync(this.#folder, { recursive: true });
    writeFileSync(this.#env.KUBECONFIG!, await this.#server.kubeconfigOf(NAMESPACE, serviceAccountName!));
    const mounted = this.container.volumeMounts!.map(({ name, mountPath }) => ({
      mountPath,
      volume: volumes.find((each) => each.name === name)!,
    }));
    for (const { mountPath, volume } of mounted) this.#mounts.set(mountPath, await this.#folderOf(volume));
    for (const { mountPath, volume } of mounted) {
      const folder = this.#mounts.get(mountPath)!;
      mkdirSync(folder, { recursive: true });
      for (const [file, text] of await this.#filesOf(volume)) writeFileSync(join(folder, file), text);
    }
    const fields: Record<string, string> = {
      'metadata.name': this.pod.metadata!.name!,
      'status.podIP': this.address,
    };
    for (const { name, value, valueFrom: { secretKeyRef, fieldRef } = {} } of this.container.env ?? []) {
      const text = value?.replaceAll(/\$\((\w+)\)/g, (_, other: string) => this.#env[other]!);
      if (secretKeyRef === undefined)
        this.#env[name] = this.#translate(text ?? fields[fieldRef!.fieldPath] ?? '');
      else this.#env[name] = (await this.#secret(secretKeyRef.name!)).get(secretKeyRef.key)!;
    }
  }

  /** Starts a process group, which ends with its first process. */
  exec(command: readonly string[]): TestProcess {
    const argv = ['setsid', ...command.map((word) => this.#translate(word))];
    const started = new TestProcess(argv, { env: this.#env, cwd: this.#folder });
    const killGroup = (): void => {
      process.off('exit', killGroup);
      try {
        process.kill(-started.pid, 'SIGKILL');
      } catch {
        // The group has no other process.
      }
    };
    started.child.once('exit', killGroup);
    process.once('exit', killGroup);
    return started;
  }

  /** A persistent volume lasts as long as its claim, and any other as long as the pod. */
  async #folderOf({ name, persistentVolumeClaim }: V1Volume): Promise<string> {
    if (persistentVolumeClaim === undefined) return join(this.#folder, name);
    const path = `${api}/persistentvolumeclaims/${persistentVolumeClaim.claimName}`;
    return join(this.#root, (await this.#server.call<V1Pod>('GET', path)).metadata!.uid!);
  }

  async #filesOf({ configMap, secret }: V1Volume): Promise<[name: string, text: string][]> {
    if (configMap !== undefined) {
      const { data } = await this.#server.call<V1ConfigMap>('GET', `${api}/configmaps/${configMap.name}`);
      return Object.entries(data!).map(([name, text]) => [name, this.#translate(text)]);
    }
    if (secret === undefined) return [];
    const values = await this.#secret(secret.secretName!);
    return secret.items?.map(({ key, path }) => [path, values.get(key)!]) ?? [...values];
  }

  async #secret(name: string): Promise<Map<string, string>> {
    const { data } = await this.#server.call<V1Secret>('GET', `${api}/secrets/${name}`);
    return new Map(Object.entries(data!).map(([key, text]) => [key, Buffer.from(text, 'base64').toString()]));
  }

  /** Maps addresses and paths in the pod to those on this machine. A service is its first pod. */
  #translate(text: string): string {
    const paths = new RegExp(`(?:${[...this.#mounts.keys()].join('|')})(?![\\w-])`, 'g');
    return text
      .replaceAll('127.0.0.1:', `${this.address}:`)
      .replaceAll(/\*:\d+/g, `${this.address}:0`)
      .replaceAll(/\b(\w+-\d+)\.\w+-nodes\.data\.svc/g, (_, pod: string) => addressOf(pod))
      .replaceAll(/\b(\w+)\.data\.svc(?=:)/g, (_, service: string) => addressOf(`${service}-0`))
      .replaceAll(paths, (path) => this.#mounts.get(path)!);
  }
}

/** Runs one pod, from its first container to its removal. */
export class PodWorker {
  readonly name: string;
  isReady = false;
  isRemoved = false;
  readonly #kubelet: FakeKubelet;
  readonly #server: ApiServer;
  readonly #sandbox: Sandbox;
  /** Containers and hooks, oldest first. */
  readonly #processes: TestProcess[] = [];
  readonly #done: Promise<void>;
  #container: TestProcess | undefined;
  /** Defined once the pod is deleted. */
  #graceSeconds: number | undefined;
  #isClosed = false;

  constructor(kubelet: FakeKubelet, server: ApiServer, sandbox: Sandbox) {
    this.name = sandbox.pod.metadata!.name!;
    this.#kubelet = kubelet;
    this.#server = server;
    this.#sandbox = sandbox;
    this.#done = this.#run();
  }

  get output(): string {
    return this.#processes.map(({ stdout, stderr }) => stdout + stderr).join('\n');
  }

  /** Suspends the node, which then neither responds nor handles SIGTERM, like one whose event loop is blocked. */
  freeze(): void {
    const { pid } = this.#container!;
    const child = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'));
    process.kill(child || pid, 'SIGSTOP');
  }

  delete(graceSeconds: number): void {
    this.#graceSeconds ??= graceSeconds;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const { child } of this.#processes) child.kill('SIGKILL');
    await this.#done;
  }

  get #isWanted(): boolean {
    return this.#graceSeconds === undefined && !this.#isClosed;
  }

  async #run(): Promise<void> {
    await this.#sandbox.mount();
    while (this.#isWanted) {
      await this.#runContainer();
      if (this.#isWanted) await delay(restartMs);
    }
    if (this.#isClosed) return;
    const options = { gracePeriodSeconds: 0, preconditions: { uid: this.#sandbox.pod.metadata!.uid } };
    await this.#server.call('DELETE', `${api}/pods/${this.name}`, options);
    this.isRemoved = true;
    this.#record('removed');
  }

  async #runContainer(): Promise<void> {
    const { command, startupProbe, livenessProbe, readinessProbe } = this.#sandbox.container;
    const container = this.#exec(command!);
    this.#container = container;
    this.#record('start');
    await this.#setReady(false);
    const isProbed = (): boolean => !container.ended && this.#isWanted;
    let failed =
      (await this.#probeUntil(startupProbe!, isProbed, () => true)) === false ? startupProbe : undefined;
    let readiness: Promise<unknown> | undefined;
    if (failed === undefined) {
      readiness = this.#followReadiness(readinessProbe!, isProbed);
      if ((await this.#probeUntil(livenessProbe!, isProbed, (isUp) => !isUp)) === false)
        failed = livenessProbe;
    }
    if (failed !== undefined) {
      this.#record('unhealthy');
      await this.#kill(
        container,
        failed.terminationGracePeriodSeconds ?? this.#sandbox.pod.spec!.terminationGracePeriodSeconds!,
      );
    } else if (this.#graceSeconds !== undefined && !container.ended) {
      this.#record('deleted');
      await this.#kubelet.onDeleted(this.name);
      await this.#kill(container, this.#graceSeconds);
    }
    const { code, signal } = await container.finished();
    this.#record('exit', code ?? signal!);
    await readiness;
    await this.#setReady(false);
  }

  async #followReadiness(probe: V1Probe, isProbed: () => boolean): Promise<void> {
    for (;;) {
      const isUp = await this.#probeUntil(probe, isProbed, (each) => each !== this.isReady);
      if (isUp === undefined) return;
      await this.#setReady(isUp);
    }
  }

  /** Probes until a result reaches its threshold and satisfies `isFinal`. Returns undefined if probing ends first. */
  async #probeUntil(
    probe: V1Probe,
    isProbed: () => boolean,
    isFinal: (isUp: boolean) => boolean,
  ): Promise<boolean | undefined> {
    const { httpGet, periodSeconds, timeoutSeconds, successThreshold, failureThreshold } = probe;
    const { containerPort } = this.#sandbox.container.ports!.find(({ name }) => name === httpGet!.port)!;
    let [last, count] = [false, 0];
    while (isProbed()) {
      const nextAt = performance.now() + periodSeconds! * 1000;
      const isUp = await httpCall(`${this.#sandbox.address}:${containerPort}`, httpGet!.path!, {
        timeoutMs: timeoutSeconds! * 1000,
      })
        .then(async (response) => (await readBodyText(response)) !== undefined && response.status < 400)
        .catch(() => false);
      [last, count] = [isUp, isUp === last ? count + 1 : 1];
      if (isProbed() && count >= (isUp ? successThreshold! : failureThreshold!) && isFinal(isUp)) return isUp;
      await waitWhile(isProbed, nextAt);
    }
    return undefined;
  }

  /** The hook and the time after SIGTERM share the grace period. The hook ends with its container. */
  async #kill(container: TestProcess, graceSeconds: number): Promise<void> {
    const deadline = performance.now() + graceSeconds * 1000;
    const hook = this.#exec(this.#sandbox.container.lifecycle!.preStop!.exec!.command!);
    await waitWhile(() => !hook.ended && !container.ended, deadline);
    container.child.kill('SIGTERM');
    await waitWhile(() => !container.ended, Math.max(deadline, performance.now() + graceMsMin));
    await Promise.all([container.end('SIGKILL'), hook.end('SIGKILL')]);
  }

  #exec(command: readonly string[]): TestProcess {
    const started = this.#sandbox.exec(command);
    this.#processes.push(started);
    return started;
  }

  async #setReady(isReady: boolean): Promise<void> {
    const lastTransitionTime = new Date().toISOString();
    const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime }];
    await this.#server.call('PATCH', `${api}/pods/${this.name}/status`, {
      status: { phase: 'Running', conditions },
    });
    this.isReady = isReady;
    if (isReady) this.#record('ready');
  }

  #record(...[event, ...details]: readonly (string | number)[]): void {
    this.#kubelet.events.push([event, this.name, ...details].join(' '));
  }
}

async function waitWhile(condition: () => boolean, deadline: number): Promise<void> {
  while (condition() && performance.now() < deadline) await delay(50);
}
