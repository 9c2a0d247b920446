/**
 * The `dure` command line. The larger commands are defined in `src/main/cli/`, and the others here.
 *
 * Every setting is also a flag, generated from the settings schema. Unknown flags are reported together with
 * all other configuration problems.
 */

import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { Argument, Command, CommanderError, Option } from 'commander';
import { installNativeCrc32 } from '../adapters/native-crc32.ts';
import { InvalidAddress, TransferError } from '../transfer/errors.ts';
import {
  addAutoscaleSettings,
  autoscaleCommand,
  localAutoscaleOf,
  podStopCommand,
} from './cli/autoscale-commands.ts';
import { backupCommand } from './cli/backup-command.ts';
import { changesCommand } from './cli/changes-command.ts';
import { completionScript, SHELLS, type Shell } from './cli/completion.ts';
import { escapeOutput } from './cli/escaped-output.ts';
import { exportCommand } from './cli/export-command.ts';
import { importCommand } from './cli/import-command.ts';
import { initCommand } from './cli/init-command.ts';
import { nodeCommand, ringCommand } from './cli/node-commands.ts';
import { refuseDroppedOptions } from './cli/option-rules.ts';
import {
  addSeedOptions,
  commonOptionsOf,
  configOption,
  exitOnBrokenPipe,
  flagsOf,
  type ParsedOptions,
  parseDatabase,
} from './cli/options.ts';
import { CommandFailure, fail } from './cli/output.ts';
import { topCommand, usageCommand } from './cli/report-commands.ts';
import { restoreCommand } from './cli/restore-command.ts';
import { secretsCommand } from './cli/secrets-command.ts';
import { siteCommand } from './cli/site-commands.ts';
import { formatProblems, loadConfig } from './config/config.ts';
import { configJsonSchema, SETTINGS, type SettingInfo } from './config/schema.ts';
import { argumentName, holdsPem, PATH_NOT_PEM, withoutValues } from './config/secrets.ts';
import { type ConfigProblem, suggestion } from './config/sources.ts';
import { duration } from './config/values.ts';
import { DEV_NODES_DEFAULT, DEV_OWN_SETTINGS, DEV_PORT_DEFAULT, runDev } from './dev/dev-cluster.ts';
import { EXIT } from './exit-codes.ts';
import { collectByGrowth, disablePretenuring } from './process/v8-tuning.ts';
import { VERSION } from './version.ts';

/** With a longer delay, the sites would suspect each other. */
const devDelayMsMax = 200;

const nodeSettings: readonly SettingInfo[] = SETTINGS;
const devSettings: readonly SettingInfo[] = SETTINGS.filter(({ path }) => !DEV_OWN_SETTINGS.has(path));

/** Short aliases in `dure dev` for the most frequently changed settings. */
const devAliases: Readonly<Record<string, string>> = {
  engine: 'storage-engine',
  durability: 'storage-durability',
};

function addSettings(command: Command, settings: readonly SettingInfo[]): Command {
  for (const info of settings) {
    const option = new Option(`--${info.flag} <value>`, `${info.description} (default: ${info.defaultText})`);
    command.addOption(option.helpGroup('Settings:'));
  }
  // `unknownArguments` reports these together with the other problems.
  return command.allowUnknownOption().allowExcessArguments();
}

/** Returns a problem for each unknown flag and unexpected argument. */
function unknownArguments(command: Command): ConfigProblem[] {
  const known = command.options.map((option) => `--${option.name()}`);
  const problems: ConfigProblem[] = [];
  let afterFlag = false;
  for (const word of command.args) {
    if (word.startsWith('-')) {
      const name = word.split('=')[0]!;
      problems.push({ where: argumentName(name), message: `unknown flag${suggestion(name, known)}` });
    } else if (!afterFlag) {
      // The word may be the rest of a password that has a space and no quotes.
      const isFile = existsSync(word);
      const advice = isFile ? 'a configuration file needs --config' : 'quote a value that has spaces';
      const where = isFile ? word : `word ${process.argv.lastIndexOf(word) - 1} after "dure"`;
      problems.push({ where, message: `unexpected argument on the command line; ${advice}` });
    }
    afterFlag = word.startsWith('-');
  }
  return problems;
}

function startCommand(): Command {
  const command = new Command('start').description('run one node').addOption(configOption());
  command.option(
    '--accept-storage-loss',
    'start even though storage lost acknowledged data (use once, after reading the error message)',
  );
  command.option(
    '--new-cluster',
    'create a cluster despite join or standalone: false (use once, on one node)',
  );
  addSettings(command, nodeSettings);
  return command.action(
    async (options: { config?: string; acceptStorageLoss?: boolean; newCluster?: boolean }) => {
      // Imported lazily, so that other commands do not load the node's code.
      const { runStart } = await import('./process/start.ts');
      await runStart({
        sources: { file: options.config, flags: flagsOf(command, nodeSettings), environment: process.env },
        problems: unknownArguments(command),
        confirmed: {
          acceptStorageLoss: options.acceptStorageLoss === true,
          newCluster: options.newCluster === true,
        },
      });
    },
  );
}

/** Not for operators: `dure start` runs it for each of several processes. The argument names the member in `ps`. */
function processCommand(): Command {
  return new Command('process').argument('<id>').action(async () => {
    const { runProcess } = await import('./process/start.ts');
    await runProcess();
  });
}

function devCommand(): Command {
  const command = new Command('dev')
    .description('run a cluster on this machine, one process per node')
    .option(
      '--nodes <count>',
      `number of nodes (default: as in the last run, otherwise ${DEV_NODES_DEFAULT}); nodes join or leave to match`,
    )
    .option(
      '--port <port>',
      `Redis port of the first node; peer ports from +1000, HTTP from +2000 (default: as in the last run, otherwise ${DEV_PORT_DEFAULT})`,
    )
    .option(
      '--sites <count>',
      `spread the nodes over this many sites, with ${DEV_NODES_DEFAULT} each by default`,
    )
    .option('--delay <duration>', 'delay in each direction between two sites, such as 80ms')
    .option('--data-dir <directory>', "parent of the nodes' data directories", '.dure')
    .addOption(new Option('--engine <name>', 'alias of --storage-engine').conflicts('storageEngine'))
    .addOption(
      new Option('--durability <word>', 'alias of --storage-durability').conflicts('storageDurability'),
    )
    .option('--autoscale', 'scale the number of nodes with the load')
    .option('--autoscale-dry-run', 'only print what --autoscale would do');
  addAutoscaleSettings(command);
  addSettings(command, devSettings);
  command.addCommand(devRestartCommand(command));
  return command.action(async (options: Record<string, string | undefined>) => {
    const flags = flagsOf(command, devSettings);
    const { autoscale, problems } = localAutoscaleOf(command);
    for (const [alias, flag] of Object.entries(devAliases)) {
      const value = options[alias];
      if (value !== undefined) flags.set(flag, value);
    }
    const delay = duration(0, devDelayMsMax);
    const delayMs = options.delay === undefined ? undefined : delay.read(options.delay);
    const isDelayValid = options.delay === undefined || delayMs !== undefined;
    const delayProblems = isDelayValid ? [] : [{ where: '--delay', message: `expected ${delay.expected}` }];
    process.exitCode = await runDev({
      sites: options.sites === undefined ? undefined : Number(options.sites),
      delayMs,
      nodes: options.nodes === undefined ? undefined : Number(options.nodes),
      port: options.port === undefined ? undefined : Number(options.port),
      dataDir: options.dataDir!,
      flags,
      autoscale,
      problems: [...unknownArguments(command), ...problems, ...delayProblems],
    });
  });
}

function devRestartCommand(dev: Command): Command {
  return new Command('restart')
    .description('restart a stopped or running node of the running "dure dev"')
    .argument('<id>', 'node ID, such as n2')
    .usage('<id> [--data-dir <directory>]')
    .action(async (id: string) => {
      const { runDevRestart } = await import('./dev/restart.ts');
      // The parent command parses its own options, wherever they appear.
      process.exitCode = await runDevRestart(id, resolve(String(dev.opts().dataDir)));
    });
}

const watchSecondsDefault = 2;

function statusCommand(): Command {
  const command = addSeedOptions(new Command('status'))
    .description('show cluster health: every node, each problem, and what to do about it')
    .option('--json', 'print JSON')
    .option(
      '--storage',
      'show storage statistics per node: live and dead bytes, write amplification, cache hits, stalls',
    )
    .addOption(
      new Option(
        '--all',
        'show the columns for hints, anti-entropy, tombstones and phi even if no policy needs them',
      ).conflicts('storage'),
    )
    .option('--watch [seconds]', `refresh repeatedly (default: every ${watchSecondsDefault} seconds)`)
    .addOption(new Option('--check', 'exit with code 2 unless the cluster is healthy').conflicts('watch'));
  return command.action(async (options: ParsedOptions) => {
    const { watch } = options;
    const seconds = watch === true ? watchSecondsDefault : watch === undefined ? undefined : Number(watch);
    if (seconds !== undefined && !(seconds >= 0.1 && seconds <= 86_400))
      throw new CommandFailure(`--watch ${watch}: expected seconds, from 0.1 to 86400`);
    exitOnBrokenPipe();
    const { runStatus } = await import('./cli/status.ts');
    process.exitCode = await runStatus({
      ...commonOptionsOf(options),
      storage: options.storage === true,
      all: options.all === true,
      check: options.check === true,
      watchSeconds: seconds,
    });
  });
}

function repairCommand(): Command {
  const command = addSeedOptions(new Command('repair'))
    .description('run anti-entropy now: compare all replicas and repair differences')
    .option('--partition <number>', 'repair only this partition')
    .option('--json', 'print progress as JSON lines; the last has "done": true');
  return command.action(async (options: ParsedOptions) => {
    const partition = options.partition === undefined ? undefined : Number(options.partition);
    // `Number('')` is 0, so check the text itself.
    if (partition !== undefined && !/^\d{1,9}$/.test(String(options.partition)))
      throw new CommandFailure(`--partition ${options.partition}: expected a number from 0`, EXIT.config);
    exitOnBrokenPipe();
    const { runRepair } = await import('./cli/repair.ts');
    process.exitCode = await runRepair({ ...commonOptionsOf(options), partition });
  });
}

function policyCommand(): Command {
  const list = addSeedOptions(new Command('list'))
    .description('list the policies in effect on each node, by prefix')
    .option('--json', 'print JSON');
  list.action(async (options: ParsedOptions) => {
    exitOnBrokenPipe();
    const { runPolicyList } = await import('./cli/policy.ts');
    process.exitCode = await runPolicyList(commonOptionsOf(options));
  });
  const change = async (
    prefix: string,
    policyText: string | undefined,
    options: ParsedOptions,
  ): Promise<void> => {
    exitOnBrokenPipe();
    const { runPolicyChange } = await import('./cli/policy.ts');
    const database = Number(options.database ?? 0);
    const request = { prefix, policyText, database, force: options.force === true };
    process.exitCode = await runPolicyChange({ ...commonOptionsOf(options), ...request });
  };
  const changeCommand = (name: string, description: string): Command =>
    addSeedOptions(new Command(name))
      .description(description)
      .argument('<prefix>', '"" for the default')
      .option('--database <number>', 'database number (default: 0)', parseDatabase)
      .option(
        '--force',
        'make the change although a member is unreachable; its updates of these keys may be lost',
      )
      .option('--json', 'print JSON');
  const set = changeCommand('set', 'set the policy of the keys that begin with a prefix, on all nodes')
    .argument(
      '<words...>',
      'PA/EL, PA/EC, PC/EL, PC/EC, or R=1 W=3 STRICT; then modifiers, such as SIBLINGS TTL=30s',
    )
    .action((prefix: string, words: string[], options: ParsedOptions) =>
      change(prefix, words.join(' '), options),
    );
  const unset = changeCommand(
    'unset',
    'remove a policy that was set at run time, so that the configured one applies again',
  ).action((prefix: string, options: ParsedOptions) => change(prefix, undefined, options));
  return new Command('policy')
    .description('show and change the consistency policies of key prefixes in a running cluster')
    .addCommand(list)
    .addCommand(set)
    .addCommand(unset);
}

function configCommand(): Command {
  const check = new Command('check').description(
    'validate a configuration and report every problem, without starting a node',
  );
  addSettings(check.addOption(configOption()), nodeSettings);
  check.action(async (options: { config?: string }) => {
    const sources = { file: options.config, flags: flagsOf(check, nodeSettings), environment: process.env };
    const { config, problems, warnings } = loadConfig(sources);
    const all = [...unknownArguments(check), ...problems];
    for (const warning of warnings) process.stderr.write(`dure: warning: ${warning}\n`);
    if (config === undefined || all.length > 0) throw new CommandFailure(formatProblems(all), EXIT.config);
    const { peerSecurityOf } = await import('./process/peer-security.ts');
    const security = peerSecurityOf(config, true);
    if (security.kind === 'refused') throw new CommandFailure(security.problem, EXIT.config);
    const { previewDefaultPolicy } = await import('./process/default-policy.ts');
    const { standaloneProblem } = await import('./process/standalone.ts');
    const { problem = standaloneProblem(config), note } = await previewDefaultPolicy(config);
    if (problem !== undefined) throw new CommandFailure(problem, EXIT.config);
    const { nodeId, clusterName, members, storage, dataDir, processes } = config;
    const count = members.length === 1 ? '1 member' : `${members.length} members`;
    process.stdout.write(
      `The configuration is valid: node ${nodeId}${processes > 1 ? ` with ${processes} processes` : ''} of cluster ${clusterName}, ${count}, ${storage.engine} ` +
        `in ${dataDir}.\n`,
    );
    if (note !== undefined) process.stdout.write(`\n${note}\n`);
  });
  const schema = new Command('schema')
    .description('print the JSON Schema of the YAML file, for completion and validation in editors')
    .action(() => {
      process.stdout.write(`${JSON.stringify(configJsonSchema(), undefined, 2)}\n`);
    });
  return new Command('config')
    .description('create the files of a secure cluster, validate configurations, and print their schema')
    .addCommand(initCommand())
    .addCommand(check)
    .addCommand(secretsCommand())
    .addCommand(schema);
}

function completionCommand(): Command {
  const command = new Command('completion')
    .description('print a shell completion script for commands, flags and values')
    .addArgument(new Argument('<shell>', 'yours').choices(SHELLS))
    .addHelpText(
      'after',
      '\n' +
        'bash: source <(dure completion bash)\n' +
        'zsh:  source <(dure completion zsh)\n' +
        'fish: dure completion fish | source\n' +
        'Add the line to ~/.bashrc, ~/.zshrc or config.fish to make it permanent.',
    );
  return command.action((shell: Shell) => {
    exitOnBrokenPipe();
    process.stdout.write(completionScript(command.parent!, shell));
  });
}

/** Gives a command that streams a cluster's data the runtime settings of a node, which bound its memory. */
function tuned(command: Command): Command {
  return command.hook('preAction', () => {
    installNativeCrc32();
    disablePretenuring();
    collectByGrowth();
  });
}

/** Makes the usage errors of a command and its subcommands throw, hide values, and name the help. */
function configureErrors(command: Command, path: string): void {
  const advice = `(${path} --help ${command.parent === null ? 'lists the commands' : 'shows the usage'})`;
  command.exitOverride().showHelpAfterError(advice);
  command.configureOutput({ outputError: (text, write) => write(withoutValues(text)) });
  for (const inner of command.commands) configureErrors(inner, `${path} ${inner.name()}`);
}

/** The error of opening a file has its path, which must therefore not be a private key. */
function refuseKeysAsPaths(command: Command): void {
  for (const option of command.options) {
    if (option.name().endsWith('-file') && holdsPem(String(command.getOptionValue(option.attributeName()))))
      command.error(`error: --${option.name()} expects ${PATH_NOT_PEM}`);
  }
}

async function main(): Promise<void> {
  for (const out of [process.stdout, process.stderr]) escapeOutput(out, process.env);
  const program = new Command('dure')
    .description('Dure: a distributed key-value store that speaks the Redis protocol')
    .version(VERSION, '-v, --version')
    .addCommand(devCommand())
    .addCommand(startCommand())
    .addCommand(processCommand(), { hidden: true })
    .addCommand(statusCommand())
    .addCommand(topCommand())
    .addCommand(usageCommand())
    .addCommand(repairCommand())
    .addCommand(policyCommand())
    .addCommand(changesCommand())
    .addCommand(tuned(backupCommand()))
    .addCommand(tuned(restoreCommand()))
    .addCommand(tuned(importCommand()))
    .addCommand(tuned(exportCommand()))
    .addCommand(nodeCommand())
    .addCommand(siteCommand())
    .addCommand(ringCommand())
    .addCommand(autoscaleCommand())
    .addCommand(podStopCommand())
    .addCommand(configCommand())
    .addCommand(completionCommand());
  configureErrors(program, 'dure');
  refuseDroppedOptions(program);
  program.hook('preAction', (_, command) => refuseKeysAsPaths(command));
  try {
    await program.parseAsync(process.argv);
  } catch (error) {
    if (error instanceof CommandFailure) process.exitCode = fail(error.message, error.exitCode);
    else if (error instanceof TransferError)
      process.exitCode = fail(error.message, error instanceof InvalidAddress ? EXIT.config : EXIT.failed);
    else if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? 0 : EXIT.config;
      process.disconnect?.();
    } else throw error;
  }
}

await main();
