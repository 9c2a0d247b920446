/** Defines `dure autoscale`, the pod hooks, and the autoscaler's flags, which `dure dev` shares. */

import { Command, Option } from 'commander';
import type { Pod } from '../../autoscaler/pod-stop.ts';
import { AUTOSCALE_SETTINGS, loadAutoscale } from '../config/autoscale.ts';
import type { ConfigProblem } from '../config/sources.ts';
import { duration } from '../config/values.ts';
import type { LocalAutoscale } from '../dev/autoscale.ts';
import { EXIT } from '../exit-codes.ts';
import { addSeedOptions, exitOnBrokenPipe, flagsOf, type ParsedOptions, seedOptionsOf } from './options.ts';
import { fail } from './output.ts';

const text = (value: string | true | undefined): string => String(value ?? '');

/** Adds a flag for each autoscaler setting. */
export function addAutoscaleSettings(command: Command): Command {
  for (const { flag, description, defaultText } of AUTOSCALE_SETTINGS) {
    const option = new Option(`--${flag} <value>`, `${description} (default: ${defaultText})`);
    command.addOption(option.helpGroup('Autoscaling:'));
  }
  return command.addOption(
    new Option('--autoscale-settings <file>', 'YAML file with these settings').helpGroup('Autoscaling:'),
  );
}

/**
 * Reads the autoscaling options of `dure dev`. `autoscale` is undefined if autoscaling is off or
 * misconfigured.
 */
export function localAutoscaleOf(command: Command): {
  readonly autoscale: LocalAutoscale | undefined;
  readonly problems: readonly ConfigProblem[];
} {
  const { autoscale, autoscaleDryRun, autoscaleSettings } = command.opts<ParsedOptions>();
  const flags = flagsOf(command, AUTOSCALE_SETTINGS);
  if (autoscale !== true && autoscaleDryRun !== true) {
    const given = [...flags.keys(), ...(autoscaleSettings === undefined ? [] : ['autoscale-settings'])];
    const message = 'requires --autoscale';
    return { autoscale: undefined, problems: given.map((flag) => ({ where: `--${flag}`, message })) };
  }
  const file = String(autoscaleSettings ?? '');
  const { config, problems } = loadAutoscale({ file, flags, environment: process.env });
  if (config === undefined) return { autoscale: undefined, problems };
  return { autoscale: { config, dryRun: autoscaleDryRun === true }, problems };
}

export function autoscaleCommand(): Command {
  const command = addSeedOptions(new Command('autoscale'))
    .description('scale a cluster out and in with its load')
    .option('--kubernetes <name>', 'add and remove nodes by scaling this StatefulSet')
    .option(
      '--namespace <name>',
      'namespace of the StatefulSet (default: that of the pod or of the kubeconfig)',
    )
    .option('--site <name>', 'scale this site, by the load of its nodes')
    .option('--dry-run', 'log decisions without acting on them')
    .option('--json', 'print JSON lines')
    .option('--listen <address:port>', 'serve /health/live, /metrics and /decisions at this address');
  addAutoscaleSettings(command);
  command.addCommand(podStartCommand(), { hidden: true });
  return command.action(async (options: ParsedOptions) => {
    exitOnBrokenPipe();
    const stop = new AbortController();
    for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => stop.abort());
    const { runAutoscale } = await import('./autoscale.ts');
    process.exitCode = await runAutoscale(
      {
        ...seedOptionsOf(options),
        settings: text(options.autoscaleSettings),
        flags: flagsOf(command, AUTOSCALE_SETTINGS),
        statefulSet: text(options.kubernetes),
        namespace: text(options.namespace),
        site: options.site === undefined ? undefined : String(options.site),
        dryRun: options.dryRun === true,
        json: options.json === true,
        listen: text(options.listen),
      },
      stop.signal,
    );
  });
}

/** The counterpart of `pod-stop`, used by the Helm chart. */
function podStartCommand(): Command {
  return new Command('pod-start')
    .description('pod start hook: empty the data directory if its node has been decommissioned')
    .requiredOption('--id <node>', "this node's ID, which is the pod name")
    .requiredOption('--volume <dir>', "this node's data directory")
    .action(async ({ id, volume }: ParsedOptions) => {
      const { emptyIfLeft } = await import('./pod-start.ts');
      try {
        await emptyIfLeft({ id: String(id), dataDir: String(volume) }, process.stdout);
      } catch (error) {
        process.exitCode = fail((error as Error).message);
      }
    });
}

export function podStopCommand(): Command {
  const command = addSeedOptions(new Command('pod-stop'))
    .description(
      'pod stop hook: decommission the node if the StatefulSet is scaling in (exit code 0), otherwise keep it a member (1)',
    )
    .requiredOption('--id <node>', "this node's ID, which is the pod name")
    .requiredOption('--kubernetes <name>', 'name of the StatefulSet')
    .option('--namespace <name>', 'namespace of the StatefulSet (default: that of the pod)')
    // The chart sets these by variables, which the image of an earlier release ignores.
    .addOption(
      new Option('--founders <count>', 'number of bootstrap pods; a smaller size pauses the cluster')
        .env('POD_FOUNDERS')
        .default('1'),
    )
    .addOption(
      new Option('--data-lost-on <event>', "the event that deletes the node's data")
        .env('POD_DATA_LOST_ON')
        .choices(['never', 'scale-in', 'stop'])
        .default('scale-in'),
    )
    .addOption(
      new Option(
        '--wait <duration>',
        'longest wait for an unavailable member, unless stopping could lose data',
      )
        .env('POD_WAIT')
        .default('0s'),
    );
  return command.action(async (options: ParsedOptions) => {
    const { read, expected } = duration(0);
    const bootstrapPods = Number(options.founders);
    const waitMs = read(options.wait);
    const refuse = (message: string): never => command.error(`dure: ${message}`, { exitCode: EXIT.config });
    if (!Number.isInteger(bootstrapPods) || bootstrapPods < 1)
      refuse(`--founders ${options.founders}: expected a whole number, at least 1`);
    const { runPodStop } = await import('./pod-stop.ts');
    process.exitCode = await runPodStop({
      ...seedOptionsOf(options),
      id: text(options.id),
      statefulSet: text(options.kubernetes),
      namespace: text(options.namespace),
      bootstrapPods,
      dataLostOn: options.dataLostOn as Pod['dataLostOn'],
      waitMs: waitMs ?? refuse(`--wait ${options.wait}: expected ${expected}`),
    });
  });
}
