/** Defines `dure node …` and `dure ring`, and validates their arguments before any node is contacted. */

import { Command } from 'commander';
import type { TopologyMember } from '../../topology/topology.ts';
import { EXIT } from '../exit-codes.ts';
import { isConfirmed } from './confirmation.ts';
import type { NodeCommand } from './membership-change.ts';
import { addSeedOptions, commonOptionsOf, exitOnBrokenPipe, type ParsedOptions } from './options.ts';
import { CommandFailure } from './output.ts';

/** Exit code after Ctrl-C. */
const exitInterrupted = 130;
/** Default offset from a node's Redis port to its peer port, and from there to its HTTP port. */
const portStep = 1000;

const interruptedMessage =
  '\nThe change continues without this command. "dure node watch" follows it; "dure node cancel" aborts it while data is being copied.\n';

export function nodeCommand(): Command {
  return new Command('node')
    .description('add, decommission, remove and list nodes')
    .addCommand(listCommand())
    .addCommand(watchCommand())
    .addCommand(tokenCommand())
    .addCommand(joinCommand())
    .addCommand(leaveCommand())
    .addCommand(removeCommand())
    .addCommand(replaceCommand())
    .addCommand(acceptLossCommand())
    .addCommand(weightCommand())
    .addCommand(drainCommand())
    .addCommand(maintenanceCommand())
    .addCommand(cancelCommand());
}

export function baseCommand(name: string, description: string): Command {
  return addSeedOptions(new Command(name)).description(description).option('--json', 'print JSON');
}

/** Creates a command that starts a membership change and watches it. */
export function changeCommand(name: string, description: string): Command {
  return baseCommand(name, description)
    .option('--plan', 'change nothing: print how much data would move, and how long it would take')
    .option('--no-wait', 'exit once the change has started; it continues in the background');
}

export async function change(
  command: NodeCommand,
  options: ParsedOptions & { wait?: boolean },
): Promise<void> {
  exitOnBrokenPipe();
  process.once('SIGINT', () => {
    process.stderr.write(interruptedMessage);
    process.exit(exitInterrupted);
  });
  const { runNodeChange } = await import('./membership-change.ts');
  process.exitCode = await runNodeChange(command, {
    ...commonOptionsOf(options),
    noWait: options.wait === false,
    plan: options.plan === true,
  });
}

function listCommand(): Command {
  return baseCommand('list', 'list the members, their shares of the data, and any change in progress').action(
    async (options: ParsedOptions) => {
      exitOnBrokenPipe();
      const { runNodeList } = await import('./membership-change.ts');
      process.exitCode = await runNodeList(commonOptionsOf(options));
    },
  );
}

function watchCommand(): Command {
  return baseCommand('watch', 'follow the membership change in progress until it ends').action(
    async (options: ParsedOptions) => {
      exitOnBrokenPipe();
      const { runNodeWatch } = await import('./membership-change.ts');
      process.exitCode = await runNodeWatch(commonOptionsOf(options));
    },
  );
}

function addMemberOptions(command: Command): Command {
  return command
    .option('--host <host>', 'address that clients and other nodes connect to', '127.0.0.1')
    .requiredOption('--peer-port <port>', 'its peer port')
    .option('--resp-port <port>', 'its Redis port; 0: none (default: the peer port - 1000)')
    .option('--http-port <port>', 'its HTTP port; 0: none (default: the peer port + 1000)')
    .option('--zone <name>', 'its failure domain: a host, a rack, an availability zone', 'default')
    .option('--site <name>', 'its data center, in a cluster with sites')
    .option('--weight <number>', 'its share of the data, relative to the others', '1');
}

/** @param name the option or argument, for the error message @throws CommandFailure */
function numberOf(name: string, value: unknown, min: number, max: number): number {
  const text = String(value);
  const read = Number(text);
  if (/^\d+(\.\d+)?$/.test(text) && read >= min && read <= max) return read;
  throw new CommandFailure(`${name} ${text}: expected a number from ${min} to ${max}`, EXIT.config);
}

/** Builds a member from the options. @throws CommandFailure if they are invalid */
function memberOf(id: string, options: ParsedOptions): TopologyMember {
  const peerPort = numberOf('--peer-port', options.peerPort, 1, 65_535);
  // The same default ports as in "dure start". A node whose ports differ from the registered ones does not
  // start.
  return {
    id,
    host: String(options.host),
    peerPort,
    respPort: numberOf('--resp-port', options.respPort ?? peerPort - portStep, 0, 65_535),
    httpPort: numberOf('--http-port', options.httpPort ?? peerPort + portStep, 0, 65_535),
    zone: String(options.zone),
    ...(options.site === undefined ? {} : { site: String(options.site) }),
    weight: numberOf('--weight', options.weight, 0.001, 1_000_000),
  };
}

function tokenCommand(): Command {
  return baseCommand(
    'token',
    'create a join token for a cluster that uses peer TLS; start the new node with --join and this token',
  )
    .argument('[id]', 'ID of a member that has lost its certificate; omit it for a joining node')
    .action(async (id: string | undefined, options: ParsedOptions) => {
      const { runNodeToken } = await import('./node-token.ts');
      process.exitCode = await runNodeToken({ ...commonOptionsOf(options), id });
    });
}

function joinCommand(): Command {
  return addMemberOptions(changeCommand('join', 'add a node to the cluster'))
    .argument('<id>', 'ID of the new node')
    .addHelpText(
      'after',
      '\n' +
        'A node started with "dure start --join http://HOST:PORT" requests to join by itself and does not ' +
        'need this\n' +
        'command. Use it to register the node first and start its process (with --join) afterwards.',
    )
    .action((id: string, options: ParsedOptions) =>
      change({ kind: 'join', member: memberOf(id, options) }, options),
    );
}

function leaveCommand(): Command {
  return changeCommand(
    'leave',
    'decommission a node: it transfers its data to the others, then its process exits',
  )
    .argument('<id>', 'node ID')
    .action((id: string, options: ParsedOptions) => change({ kind: 'leave', id }, options));
}

const removeWarning =
  'Their data is rebuilt from the other replicas. Their processes must be stopped permanently: a ' +
  'node that is\n' +
  'still running behind a network partition could keep serving stale data.\n';
const forceWarning =
  '--force proceeds even if they are most of the members, or most replicas of a key: ONE node decides alone.\n' +
  'Use it once, on one node, and only if they will never come back. Acknowledged writes that only they held\n' +
  'are lost. If a remaining node has lost its disk too, the change waits for "dure node accept-loss".\n' +
  'The change feed begins again, and its unarchived records are deleted.\n';

function removeCommand(): Command {
  return changeCommand('remove', 'remove dead nodes that will not come back')
    .argument('<ids...>', 'node IDs')
    .option('--yes', 'do not ask for confirmation')
    .option(
      '--force',
      'also without a majority, or if writes may be lost: one survivor decides alone (read --help first)',
    )
    .addHelpText('after', `\n${removeWarning}\n${forceWarning}`)
    .action(async (ids: string[], options: ParsedOptions) => {
      const force = options.force === true;
      const warning = `${removeWarning}${force ? forceWarning : ''}`;
      if (
        !skipsConfirmation(options) &&
        !(await isConfirmed(warning, `Are ${ids.join(', ')} permanently gone`))
      )
        return;
      await change({ kind: 'remove', ids, force }, options);
    });
}

/** Returns true if no confirmation is needed: `--yes` was given, or `--plan` changes nothing. */
function skipsConfirmation({ yes, plan }: ParsedOptions): boolean {
  return yes === true || plan === true;
}

function replaceCommand(): Command {
  return addMemberOptions(changeCommand('replace', 'replace a dead node with a new one'))
    .argument('<id>', 'ID of the dead node')
    .argument('<new-id>', 'ID of the new node, whose process is started with --join')
    .option('--yes', 'do not ask for confirmation')
    .action(async (id: string, newId: string, options: ParsedOptions) => {
      const member = memberOf(newId, options);
      if (!skipsConfirmation(options) && !(await isConfirmed(removeWarning, `Is ${id} permanently gone`)))
        return;
      await change({ kind: 'replace', id, member }, options);
    });
}

function acceptLossCommand(): Command {
  return baseCommand('accept-loss', 'serve again after most replicas of some keys have lost their disks')
    .option('--yes', 'do not ask for confirmation')
    .action(async (options: ParsedOptions) => {
      const { runNodeAcceptLoss } = await import('./node-accept-loss.ts');
      process.exitCode = await runNodeAcceptLoss({ ...commonOptionsOf(options), yes: options.yes === true });
    });
}

function weightCommand(): Command {
  return changeCommand('weight', 'change the share of the data that a node holds')
    .argument('<id>', 'node ID')
    .argument('<weight>', 'relative to the others: a node of weight 2 holds twice as much as one of weight 1')
    .action((id: string, weight: string, options: ParsedOptions) =>
      change({ kind: 'weight', id, weight: numberOf('weight', weight, 0.001, 1_000_000) }, options),
    );
}

function drainCommand(): Command {
  return baseCommand('drain', 'drain a node of requests before its process is stopped')
    .argument('<id>', 'node ID')
    .option('--grace <duration>', 'keep serving for this long while the readiness check fails', '0')
    .addHelpText(
      'after',
      '\n' +
        'A process drains automatically on SIGTERM (limits.drainGraceMs). Use this command to know when ' +
        'draining\n' +
        'has finished, or to give load balancers more time.',
    )
    .action(async (id: string, options: ParsedOptions) => {
      const { runNodeDrain } = await import('./node-drain.ts');
      process.exitCode = await runNodeDrain({
        ...commonOptionsOf(options),
        id,
        grace: String(options.grace),
      });
    });
}

function maintenanceCommand(): Command {
  return baseCommand('maintenance', 'keep the cluster from replacing members that are down, for a while')
    .argument('<duration>', 'such as 2h, from now on; "off" ends the window')
    .action(async (length: string, options: ParsedOptions) => {
      const { runNodeMaintenance } = await import('./node-maintenance.ts');
      process.exitCode = await runNodeMaintenance({ ...commonOptionsOf(options), length });
    });
}

function cancelCommand(): Command {
  return changeCommand(
    'cancel',
    'cancel the membership change in progress, while its data is still being copied',
  ).action((options: ParsedOptions) => change({ kind: 'cancel' }, options));
}

export function ringCommand(): Command {
  return baseCommand('ring', 'show the ring: the replicas of each partition, and the location of a key')
    .argument('[key]', 'show the slot, partition and replicas of this key')
    .action(async (key: string | undefined, options: ParsedOptions) => {
      exitOnBrokenPipe();
      const { runRing } = await import('./ring.ts');
      process.exitCode = await runRing({ ...commonOptionsOf(options), key });
    });
}
