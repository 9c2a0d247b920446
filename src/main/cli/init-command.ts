/** `dure config init`: writes the files of a secure cluster (`src/main/setup/`), and prints what to do with them. */

import { basename, dirname, join } from 'node:path';
import { Command } from 'commander';
import { formatAddress } from '../../base/address.ts';
import { plural } from '../../base/format.ts';
import { isLoopbackHost } from '../../base/loopback.ts';
import { EXIT } from '../exit-codes.ts';
import { APPLICATION_USER, clientSettings } from '../setup/client-settings.ts';
import { type ClusterPlan, CONFIG_FILE, PlanError, planCluster } from '../setup/cluster-plan.ts';
import { AUTHORITY_FILE, AUTHORITY_KEY_FILE, PASSWORD_FILE } from '../setup/shared-secrets.ts';
import { exitOnBrokenPipe } from './options.ts';
import { alignedLines, fail } from './output.ts';

const help = `
Example:
  dure config init shop 10.0.0.1 10.0.0.2 10.0.0.3 --cluster-name shop --zones a,b,c

It creates only missing files. Run it again with one more host to add a node, or after deleting a
node.crt to renew that certificate.`;

export function initCommand(): Command {
  return new Command('init')
    .description(
      'create the certificates, the password and the configurations of a secure cluster, and print client settings',
    )
    .argument('<directory>', 'where to create them, with a folder for each node')
    .argument(
      '<hosts...>',
      'the name or IP address of each node, or HOST:PORT for another Redis port than 6371',
    )
    .option('--cluster-name <name>', 'cluster name (default: dure)')
    .option('--zones <zones>', 'the failure domain of each host, separated by commas')
    .addHelpText('after', help)
    .action(async (directory: string, hosts: string[], options: { clusterName?: string; zones?: string }) => {
      exitOnBrokenPipe();
      try {
        const { clusterName, zones } = options;
        const plan = planCluster({ directory, hosts, clusterName, zones: zones?.split(',') });
        const { createClusterFiles } = await import('../setup/node-files.ts');
        const created = await createClusterFiles(directory, plan);
        process.stdout.write(
          `${[...nodeLines(directory, plan, created), ...clientLines(directory, plan)].join('\n')}\n`,
        );
      } catch (error) {
        const { message } = error as Error;
        process.exitCode =
          error instanceof PlanError ? fail(`${message}. Nothing was created.`, EXIT.config) : fail(message);
      }
    });
}

function nodeLines(
  directory: string,
  { clusterName, nodes }: ClusterPlan,
  created: readonly string[],
): string[] {
  const rows = nodes.map(({ id, host, respPort, zone }) => {
    const folder = join(directory, id);
    const names = created.filter((path) => dirname(path) === folder).map((path) => basename(path));
    return [`  ${folder}`, formatAddress(host, respPort), zone, names.join(', ') || 'nothing'];
  });
  const isLocal = isLoopbackHost(nodes[0]!.host);
  const config = join(isLocal ? 'FOLDER' : '/etc/dure', CONFIG_FILE);
  return [
    `Cluster ${clusterName}, ${plural(nodes.length, 'node')}:`,
    '',
    ...alignedLines([['  FOLDER', 'HOST', 'ZONE', 'CREATED'], ...rows]),
    '',
    ...(isLocal ? [] : ["Copy the files of each folder to /etc/dure on that node's host, and to no other."]),
    `Start each node:  dure start --config ${config}`,
    `Check them:       dure status --config ${config}`,
    '',
    `Keep ${directory} private, and back it up. No node needs ${AUTHORITY_KEY_FILE}, but adding a node or renewing a certificate does.`,
  ];
}

function clientLines(directory: string, plan: ClusterPlan): string[] {
  const { host, respPort } = plan.nodes[0]!;
  return [
    '',
    `Clients need ${join(directory, AUTHORITY_FILE)}, and a login in DURE_USER and DURE_PASSWORD. The administrator is "default",`,
    `with the password in ${join(directory, PASSWORD_FILE)}. As that user, create a restricted one for your application:`,
    '',
    `  $ redis-cli --tls --cacert ${join(directory, AUTHORITY_FILE)} -h ${host} -p ${respPort} --askpass`,
    `  > ${APPLICATION_USER}`,
    ...Object.entries(clientSettings(plan)).flatMap(([library, code]) => ['', `--- ${library} ---`, code]),
  ];
}
