/**
 * Decides whether a node uses TLS with its peers, and obtains a certificate if it does.
 *
 * | Certificate | `insecure` | Peer connections |
 * |---|---|---|
 * | configured, or issued by the cluster | unset or false | TLS only |
 * | configured, or issued by the cluster | true | TLS with peers that support it, otherwise plain text |
 * | none | true | plain text |
 * | none, listening on loopback | unset | plain text: no other host can connect, so TLS would only add cost |
 * | none, and the node is alone | otherwise | TLS only, with a CA that it creates |
 * | none, and it has or seeks peers | otherwise | the node does not start |
 *
 * A node that has peers must not create a CA, because they would not trust it.
 */

import { existsSync } from 'node:fs';
import { createCa, type PeerFilePaths, peerFilePathsOf } from '../../adapters/pki/peer-files.ts';
import { formatAddress } from '../../base/address.ts';
import { isLoopbackHost } from '../../base/loopback.ts';
import type { Log } from '../../ports/log.ts';
import { machineCountOf } from '../../ring/machines.ts';
import { processOf } from '../../topology/processes.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { machineDirectoryOf } from '../machine/process-config.ts';
import { readIdentity, readMembersFile } from './identity-file.ts';
import type { PeerCertificate } from './peer-certificate.ts';
import { StartError } from './start-error.ts';

export interface PeerSecurityDependencies {
  readonly config: NodeConfig;
  readonly log: Log;
  /** True if the node has a data directory. */
  readonly hasDirectory: boolean;
}

/** A row of the table above. With `certificate`, the node has one or is to get one. */
export type PeerSecurity =
  | { readonly kind: 'plain-text' | 'certificate' | 'new-ca' }
  | { readonly kind: 'refused'; readonly problem: string };

/** Returns what `securePeers` would do now. Changes nothing, and contacts no other node. */
export function peerSecurityOf(config: NodeConfig, hasDirectory: boolean): PeerSecurity {
  if (config.self.peerPort === 0) return { kind: 'plain-text' };
  const files = filesOf(config);
  const hasFiles = hasDirectory && (existsSync(files.certificateFile) || existsSync(files.authorityKeyFile));
  if (hasFiles || config.peers !== undefined || config.joinToken !== undefined)
    return { kind: 'certificate' };
  if (config.insecure ?? isLoopbackHost(config.bind)) return { kind: 'plain-text' };
  const saved = hasDirectory ? readMembersFile(config) : undefined;
  const hasPeers =
    config.members.length > 1 || config.join.length > 0 || machineCountOf(saved?.members ?? []) > 1;
  if (hasDirectory && !hasPeers) return { kind: 'new-ca' };
  return { kind: 'refused', problem: refusalOf(config, hasDirectory) };
}

/**
 * Returns the node's peer certificate, or undefined for plain text.
 *
 * @throws StartError if the files are unusable, or the operator must choose between TLS and plain text
 */
export async function securePeers(deps: PeerSecurityDependencies): Promise<PeerCertificate | undefined> {
  const { config, log, hasDirectory } = deps;
  const security = peerSecurityOf(config, hasDirectory);
  if (security.kind === 'plain-text') return undefined;
  if (security.kind === 'refused') throw new StartError(EXIT.config, security.problem);
  const files = filesOf(config);
  const given = config.peers?.own;
  if (given === undefined && !hasDirectory) {
    throw new StartError(
      EXIT.config,
      'A node without a data directory cannot store a generated certificate: set peers.certificateFile.',
    );
  }
  if (security.kind === 'new-ca') {
    await createCa(files, config.clusterName);
    log.write('info', 'ca-created', {
      folder: files.authorityKeyFile,
      meaning:
        'nodes join with a token: dure node token. Back up this key: without it no more nodes can join',
    });
  }
  const { PeerCertificate } = await import('./peer-certificate.ts');
  try {
    return await PeerCertificate.open({
      config,
      files: { ...files, ...given },
      // The first process of a machine obtains and renews the certificate. The others start after it, and only read the files.
      isClusterIssued: given === undefined && processOf(config.nodeId) === 1,
      log,
    });
  } catch (error) {
    if (error instanceof StartError) throw error;
    throw new StartError(EXIT.config, `TLS with other nodes cannot be used: ${(error as Error).message}.`);
  }
}

function filesOf(config: NodeConfig): PeerFilePaths {
  return peerFilePathsOf({ ...config, dataDir: machineDirectoryOf(config) });
}

const plainTextRisk = 'Anyone who can reach this port can then read and write all data.';

function refusalOf(config: NodeConfig, hasDirectory: boolean): string {
  const { nodeId, bind, self } = config;
  const problem = `${nodeId} cannot start: it is to accept peer connections on ${formatAddress(bind, self.peerPort)}, and has no certificate to authenticate them.`;
  return [problem, ...adviceOf(config, hasDirectory)].join('\n');
}

function adviceOf(config: NodeConfig, hasDirectory: boolean): string[] {
  const plainText = `  Plain text, on a private network: insecure: true. ${plainTextRisk}`;
  if (!hasDirectory) {
    return [
      'Choose one:',
      '  TLS: peers.authorityFile, peers.certificateFile and peers.keyFile. See docs/operating/security.md.',
      plainText,
    ];
  }
  if (readIdentity(config) !== undefined) {
    return [
      'Its data directory was used without TLS, and is unchanged. To rejoin members that use plain text, set "insecure: true".',
      plainTextRisk,
      'Then move the cluster to TLS, node by node: see "From plain text to TLS" in docs/operating/security.md.',
    ];
  }
  if (config.join.length > 0) {
    return [
      'Choose as the cluster has:',
      `  TLS, with its built-in CA: pass --join a token from "dure node token ${config.nodeId}", run on the machine of a member.`,
      '  TLS, with your own CA: the same peers settings as the members.',
      plainText,
    ];
  }
  return [
    'Choose one, the same on all members:',
    '  TLS, with the certificates, password and configurations that "dure config init DIRECTORY HOST..." writes.',
    '  TLS, with a CA shared by all bootstrap nodes: peers.authorityFile and peers.authorityKeyFile. To create one:',
    '    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7300 -subj /CN=dure \\',
    '      -keyout authority.key -out authority.crt',
    '  TLS, with no files to copy: start a single node, without members, with --standalone false --new-cluster, and let the',
    '    others join with a token ("dure node token").',
    plainText,
  ];
}
