/**
 * `dure autoscale`: scales a cluster out and in with its load through Kubernetes or, in a dry run, only
 * reports its decisions. The autoscaler persists nothing: after a restart it continues from the observed
 * state of the cluster.
 */

import { Controller } from '../../autoscale/controller.ts';
import { Autoscaler } from '../../autoscaler/autoscaler.ts';
import { actionLine, decisionLine } from '../../autoscaler/decision-lines.ts';
import { AutoscaleEndpoints, listenAddressOf } from '../../autoscaler/endpoints.ts';
import { MetricsPoller } from '../../autoscaler/metrics-poller.ts';
import type { Provisioner } from '../../autoscaler/provisioner.ts';
import { type AutoscaleConfig, loadAutoscale } from '../config/autoscale.ts';
import { formatProblems } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { findSeeds, loginOf, type SeedOptions } from './cluster-seeds.ts';
import { fail, type Output } from './output.ts';

export interface AutoscaleOptions extends SeedOptions {
  /** Path of the YAML settings file, or empty. */
  readonly settings: string;
  /** Settings given as flags, by flag name. */
  readonly flags: ReadonlyMap<string, string>;
  /** Name of the StatefulSet to scale, or empty. */
  readonly statefulSet: string;
  /** If empty, the namespace of the pod or of the kubeconfig. */
  readonly namespace: string;
  /** See `AutoscalerOptions.site`. */
  readonly site?: string | undefined;
  readonly dryRun: boolean;
  /** Print JSON lines. */
  readonly json: boolean;
  /** `host:port` of the autoscaler's HTTP endpoints, or empty. */
  readonly listen: string;
}

const pollTimeoutMs = 2000;
/**
 * Lower bound of the liveness timeout: one cycle may spend this long on the API server and a scaling action.
 */
const silenceMsMin = 120_000;

/** Runs until `signal` is aborted, and returns the exit code. */
export async function runAutoscale(options: AutoscaleOptions, signal: AbortSignal): Promise<number> {
  const { flags, environment, statefulSet, dryRun } = options;
  const { config, problems } = loadAutoscale({ file: options.settings, flags, environment });
  if (config === undefined) return fail(formatProblems(problems), EXIT.config);
  if (statefulSet === '' && !dryRun) {
    process.stderr.write(
      'dure: no way to create nodes: name a StatefulSet with --kubernetes NAME, or only observe with ' +
        '--dry-run.\n' +
        'On this machine, "dure dev --autoscale" starts processes.\n',
    );
    return EXIT.config;
  }
  const seeds = findSeeds(options, process.stderr);
  if (seeds === undefined) return EXIT.failed;
  let provisioner: Provisioner | undefined;
  try {
    provisioner = await provisionerOf(options);
  } catch (error) {
    return fail(`the Kubernetes API is not available: ${(error as Error).message}`);
  }
  const poller = new MetricsPoller({ seeds, timeoutMs: pollTimeoutMs, login: loginOf(options) });
  const { intervalMs, ...settings } = config;
  const controller = new Controller(settings);
  const endpoints = new AutoscaleEndpoints({
    log: controller.log,
    silenceMsMax: Math.max(silenceMsMin, 10 * intervalMs),
  });
  try {
    if (options.listen !== '') await endpoints.listen(listenAddressOf(options.listen));
  } catch (error) {
    return fail(`--listen ${options.listen}: ${(error as Error).message}`);
  }
  const parts = { config, controller, poller, provisioner, endpoints };
  await autoscalerOf(parts, options, process.stdout).run(signal);
  await endpoints.close();
  return 0;
}

async function provisionerOf({ statefulSet, namespace }: AutoscaleOptions): Promise<Provisioner | undefined> {
  if (statefulSet === '') return undefined;
  const { kubernetesProvisioner } = await import('../../autoscaler/kubernetes.ts');
  return kubernetesProvisioner({ statefulSet, namespace: namespace || undefined });
}

/** The components of an autoscaler. */
export interface AutoscalerDependencies {
  readonly config: AutoscaleConfig;
  readonly controller: Controller;
  readonly poller: MetricsPoller;
  readonly provisioner: Provisioner | undefined;
  readonly endpoints: AutoscaleEndpoints | undefined;
}

/** Creates an autoscaler that writes its decisions and actions to `out`. */
export function autoscalerOf(
  { config, controller, poller, provisioner, endpoints }: AutoscalerDependencies,
  { dryRun, json, site }: Pick<AutoscaleOptions, 'dryRun' | 'json' | 'site'>,
  out: Output,
): Autoscaler {
  const options = (): Parameters<typeof decisionLine>[1] => ({ json, dryRun, at: Date.now() });
  return new Autoscaler({
    controller,
    poller,
    provisioner,
    site,
    dryRun,
    intervalMs: config.intervalMs,
    onPoll: (decision) => endpoints?.recordPoll(decision),
    onDecision: (decision) => out.write(decisionLine(decision, options())),
    onAction: (action) => {
      endpoints?.recordAction(action);
      out.write(actionLine(action, options()));
    },
  });
}
