/**
 * The Kubernetes provisioner: nodes are the pods of a StatefulSet, which is scaled through its `replicas`.
 *
 * A StatefulSet behaves like a stack: a new pod gets the next ordinal, and only the highest can be deleted.
 * The Helm chart uses the pod name as the node ID, so the next node to join or leave is known in advance.
 *
 * Only the `scale` subresource of that StatefulSet is accessed. Updates carry the resource version that was
 * read, so a concurrent change causes a conflict and a retry from a fresh read.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type {
  AppsV1Api,
  ConfigurationOptions,
  KubeConfig,
  Observable,
  RequestContext,
  ResponseContext,
  V1Scale,
} from '@kubernetes/client-node';
import type { Instance, Provisioner } from './provisioner.ts';

export interface KubernetesOptions {
  readonly statefulSet: string;
  /** Default: the namespace of the pod or of the kubeconfig. */
  readonly namespace?: string | undefined;
  /** Address of the API server and credentials. Default: those that a pod or kubectl would use. */
  readonly config?: KubeConfig | undefined;
  /** Delay before the first retry; doubles with each further retry. */
  readonly retryMs?: number;
  /** Timeout of one request to the API server. */
  readonly timeoutMs?: number;
}

/** An answer of the API server that a retry does not change, such as 403 or 404. */
export class ApiRefusal extends Error {}

const attemptsMax = 5;
const retryMsDefault = 250;
const timeoutMsDefault = 10_000;
/** Sanity limit, above the size of any Dure cluster. */
const replicasMax = 1024;

/** @throws Error if no API server is configured, or the Kubernetes client is not installed. */
export async function kubernetesProvisioner(options: KubernetesOptions): Promise<Provisioner> {
  const { AppsV1Api, KubeConfig, Observable } = await loadClient();
  const config = options.config ?? configOf(new KubeConfig());
  const namespace =
    options.namespace ?? config.getContextObject(config.getCurrentContext())?.namespace ?? 'default';
  const call = callWithTimeout(Observable, options.timeoutMs ?? timeoutMsDefault);
  return new StatefulSetProvisioner(config.makeApiClient(AppsV1Api), call, { ...options, namespace });
}

/** Loads the Kubernetes client. It is large and only needed here, so users install it separately. */
async function loadClient(): Promise<typeof import('@kubernetes/client-node')> {
  try {
    return await import('@kubernetes/client-node');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw error;
    throw new Error(
      'its client is not installed, since only this command needs it: run "npm install @kubernetes/client-node@2" ' +
        'where Dure is installed',
    );
  }
}

/**
 * Loads the configuration that kubectl or a pod would use. Without one, the client falls back to
 * localhost:8080. That fallback is rejected, since it could scale the wrong cluster.
 */
function configOf(config: KubeConfig): KubeConfig {
  let usedFallback = false;
  config.loadFromClusterAndUser = () => {
    usedFallback = true;
  };
  try {
    config.loadFromDefault();
  } catch (error) {
    throw new Error(`the kubeconfig cannot be used: ${(error as Error).message}`);
  }
  if (usedFallback) {
    throw new Error(
      'the address of the API server is unknown: there is no ~/.kube/config, KUBECONFIG names no file, ' +
        'and this is not a pod with a service account',
    );
  }
  if (config.getCurrentCluster() === null) {
    throw new Error('the kubeconfig has no current context: "kubectl config use-context NAME" chooses one');
  }
  return config;
}

class StatefulSetProvisioner implements Provisioner {
  readonly name: string;
  readonly #api: AppsV1Api;
  readonly #statefulSet: string;
  readonly #namespace: string;
  readonly #retryMs: number;
  readonly #call: ConfigurationOptions;

  constructor(
    api: AppsV1Api,
    call: ConfigurationOptions,
    options: KubernetesOptions & { readonly namespace: string },
  ) {
    this.#api = api;
    this.#call = call;
    this.#statefulSet = options.statefulSet;
    this.#namespace = options.namespace;
    this.#retryMs = options.retryMs ?? retryMsDefault;
    this.name = `StatefulSet ${options.namespace}/${options.statefulSet}`;
  }

  async list(): Promise<readonly Instance[]> {
    const count = replicasOf(await this.#read());
    return Array.from({ length: count }, (_, ordinal) => ({
      id: this.#idOf(ordinal),
      removable: ordinal === count - 1,
    }));
  }

  async add(instances: readonly Instance[]): Promise<string> {
    await this.#scale((current) => {
      // The nodes of a paused cluster still report their load while they drain.
      if (current === 0) throw new Error(`${this.name} is paused: it was scaled to 0`);
      return Math.max(current, instances.length + 1);
    });
    return this.#idOf(instances.length);
  }

  async remove(id: string): Promise<void> {
    await this.#scale((current) => {
      const ordinal = Array.from({ length: current }, (_, i) => i).find((i) => this.#idOf(i) === id);
      // Already deleted.
      if (ordinal === undefined) return current;
      if (ordinal === current - 1) return ordinal;
      throw new Error(
        `${id} is not the last pod of ${this.name}: ${this.#idOf(current - 1)} would be deleted instead`,
      );
    });
  }

  #idOf(ordinal: number): string {
    return `${this.#statefulSet}-${ordinal}`;
  }

  /** Sets the replica count to `wanted(current)`, retrying transient errors. */
  async #scale(wanted: (current: number) => number): Promise<void> {
    const parameters = { name: this.#statefulSet, namespace: this.#namespace };
    for (let attempt = 1; ; attempt++) {
      const scale = await this.#read();
      const current = replicasOf(scale);
      const replicas = wanted(current);
      if (replicas === current) return;
      try {
        // The body carries the resource version, so a concurrent change causes a conflict and is not
        // overwritten.
        const body: V1Scale = { ...scale, spec: { ...scale.spec, replicas } };
        await this.#api.replaceNamespacedStatefulSetScale({ ...parameters, body }, this.#call);
        return;
      } catch (error) {
        // The update may or may not have been applied; the next read shows which.
        if (!isTransient(error) || attempt >= attemptsMax) throw describeError(error);
        await this.#backOff(attempt);
      }
    }
  }

  async #read(): Promise<V1Scale> {
    const parameters = { name: this.#statefulSet, namespace: this.#namespace };
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#api.readNamespacedStatefulSetScale(parameters, this.#call);
      } catch (error) {
        if (!isTransient(error) || attempt >= attemptsMax) throw describeError(error);
        await this.#backOff(attempt);
      }
    }
  }

  async #backOff(attempt: number): Promise<void> {
    await delay(this.#retryMs * 2 ** (attempt - 1));
  }
}

type ObservableConstructor = new <T>(promise: Promise<T>) => Observable<T>;

/** Returns call options with a timeout. By default the client waits for minutes. */
function callWithTimeout(Observable: ObservableConstructor, timeoutMs: number): ConfigurationOptions {
  const limit = {
    pre: (context: RequestContext): Observable<RequestContext> => {
      context.setSignal(AbortSignal.timeout(timeoutMs));
      return new Observable(Promise.resolve(context));
    },
    post: (context: ResponseContext): Observable<ResponseContext> => new Observable(Promise.resolve(context)),
  };
  return { middleware: [limit], middlewareMergeStrategy: 'append' };
}

/** @throws Error if the replica count is out of range. */
function replicasOf({ spec }: V1Scale): number {
  // The API omits a zero.
  const replicas = spec?.replicas ?? 0;
  if (!Number.isInteger(replicas) || replicas < 0 || replicas > replicasMax) {
    throw new Error(`the API server reports ${replicas} replicas`);
  }
  return replicas;
}

/** Returns the HTTP status of an error, or undefined if there was no response. */
function statusOf(error: unknown): number | undefined {
  const { code } = error as { readonly code?: unknown };
  // A DOMException also has a numeric `code`, below 100.
  return typeof code === 'number' && code >= 100 ? code : undefined;
}

/** Returns true if a retry may succeed: after a conflict, throttling, a server error or a network error. */
function isTransient(error: unknown): boolean {
  const status = statusOf(error);
  return status === undefined || status === 409 || status === 429 || status >= 500;
}

function describeError(error: unknown): Error {
  const status = statusOf(error);
  if (status === undefined) {
    const { message, cause } = error as Error;
    const why = cause instanceof Error && cause.message !== '' ? `: ${cause.message}` : '';
    return new Error(`the API server cannot be reached: ${message}${why}`);
  }
  const advice = status === 403 ? '; the service account needs get and update on statefulsets/scale' : '';
  const message = `the API server answered ${status}${detailOf(error)}${advice}`;
  return isTransient(error) ? new Error(message) : new ApiRefusal(message);
}

/** Returns the API server's error message, if there is one. */
function detailOf(error: unknown): string {
  const { body } = error as { readonly body?: unknown };
  try {
    const status: unknown = typeof body === 'string' ? JSON.parse(body) : body;
    const { message } = (status ?? {}) as { readonly message?: unknown };
    return typeof message === 'string' && message !== '' ? ` (${message})` : '';
  } catch {
    return '';
  }
}
