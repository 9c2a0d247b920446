/**
 * Decides whether a node uses TLS with its peers, and obtains a certificate if it does.
 *
 * | Certificate | `insecure` | Peer connections |
 * |---|---|---|
 * | configured, or issued by the cluster | unset or false | TLS only |
 * | configured, or issued by the cluster | true | TLS with peers that support it, otherwise plain text |
 * | none, listening on loopback | unset | plain text: no other host can connect, so TLS would only add cost |
 * | none, listening elsewhere | true | plain text |
 * | none, listening elsewhere | unset | see `withoutCertificate` |
 *
 * `insecure` was added after the first release. Existing clusters that do not set it continue in plain text
 * with a warning, since failing to start or rejoin after an upgrade would be worse. Only a new cluster must
 * choose, and not even that if it is bootstrapped from a single node, which creates its own CA.
 */

import { existsSync } from 'node:fs';
import { createCa, type PeerFilePaths, peerFilePathsOf } from '../../adapters/pki/peer-files.ts';
import { storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { hasLevelDb } from '../../adapters/storage/leveldb/database.ts';
import { formatAddress, httpAddresses } from '../../base/address.ts';
import { isLoopback } from '../../base/loopback.ts';
import type { Log } from '../../ports/log.ts';
import { processOf } from '../../topology/processes.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { machineDirectoryOf } from '../machine/process-config.ts';
import { readIdentity } from './identity-file.ts';
import { queryTopology } from './joining.ts';
import type { PeerCertificate } from './peer-certificate.ts';
import { StartError } from './start-error.ts';

export interface PeerSecurityDependencies {
  readonly config: NodeConfig;
  readonly log: Log;
  /** True if the node has a data directory. */
  readonly hasDirectory: boolean;
  readonly isEmbedded: boolean;
}

/**
 * Returns the node's peer certificate, or undefined for plain text.
 *
 * @throws StartError if the files are unusable, or the operator must choose between TLS and plain text
 */
export async function securePeers(deps: PeerSecurityDependencies): Promise<PeerCertificate | undefined> {
  const { config, log, hasDirectory } = deps;
  if (config.self.peerPort === 0) return undefined;
  const files = peerFilePathsOf({ ...config, dataDir: machineDirectoryOf(config) });
  const given = config.peers?.own;
  // The first process of a machine obtains and renews the certificate. The others start after it, and only read the files.
  const isFirst = processOf(config.nodeId) === 1;
  if (
    given === undefined &&
    !(isFirst ? await usesClusterCa(deps, files) : existsSync(files.certificateFile))
  )
    return undefined;
  const { PeerCertificate } = await import('./peer-certificate.ts');
  const own = given === undefined ? files : undefined;
  if (own !== undefined && !hasDirectory) {
    throw new StartError(
      EXIT.config,
      'A node without a data directory cannot store a generated certificate: set peers.certificateFile.',
    );
  }
  try {
    return await PeerCertificate.open({
      config,
      files: { ...files, ...given },
      isClusterIssued: given === undefined && isFirst,
      log,
    });
  } catch (error) {
    if (error instanceof StartError) throw error;
    throw new StartError(EXIT.config, `TLS with other nodes cannot be used: ${(error as Error).message}.`);
  }
}

/** Returns true if this node has, or is to get, a certificate from the cluster's own CA. */
async function usesClusterCa(deps: PeerSecurityDependencies, files: PeerFilePaths): Promise<boolean> {
  const { config, hasDirectory } = deps;
  if (config.peers !== undefined || config.joinToken !== undefined) return true;
  if (hasDirectory && (existsSync(files.certificateFile) || existsSync(files.authorityKeyFile))) return true;
  if (config.insecure === true || (config.insecure === undefined && isLocal(config.bind))) return false;
  return await withoutCertificate(deps, files);
}

const plainMeaning =
  'anyone who can reach the peer port can read and write all data; see docs/operating/security.md to ' +
  'enable TLS between nodes, or set "insecure: true" if this is intended';

/**
 * Handles a node that has no certificate: creates a CA, continues in plain text, or requires the operator to
 * choose. Returns true if it is to use TLS.
 *
 * @throws StartError
 */
async function withoutCertificate(
  { config, log, hasDirectory, isEmbedded }: PeerSecurityDependencies,
  files: PeerFilePaths,
): Promise<boolean> {
  const isAlone = config.members.length === 1 && config.join.length === 0;
  const isTlsRequested = config.insecure === false;
  // A later step reports that it needs a join token.
  if (isTlsRequested && config.join.length > 0) return true;
  // An embedding application or an existing cluster may predate `insecure`. The memory engine leaves no data
  // that would show whether its cluster is new.
  const mayPredateTls = isEmbedded || config.storage.engine === 'memory' || wasUsed(config);
  if (isAlone && hasDirectory && (isTlsRequested || !mayPredateTls)) {
    await createCa(files, config.clusterName);
    log.write('info', 'ca-created', {
      folder: files.authorityKeyFile,
      meaning:
        'nodes join with a token: dure node token. Back up this key: without it no more nodes can join',
    });
    return true;
  }
  const allowsPlainText = mayPredateTls || config.join.length > 0 || (await isRunning(config));
  if (isTlsRequested || !allowsPlainText) throw new StartError(EXIT.config, choiceRequiredMessage(config));
  log.write('warn', 'peers-in-plain-text', {
    bind: config.bind,
    port: config.self.peerPort,
    meaning: plainMeaning,
  });
  return false;
}

function isLocal(host: string): boolean {
  return host === 'localhost' || isLoopback(host);
}

/** Returns true if a node has used the data directory before. */
function wasUsed({ dataDir }: NodeConfig): boolean {
  return (
    readIdentity({ dataDir }) !== undefined || existsSync(storeDirectory(dataDir)) || hasLevelDb(dataDir)
  );
}

/** Returns true if another member responds, in which case this node is rejoining after losing its disk. */
async function isRunning(config: NodeConfig): Promise<boolean> {
  return (await queryTopology(config, httpAddresses(config.members), 0)).answers > 0;
}

function choiceRequiredMessage({ nodeId, bind, self }: NodeConfig): string {
  return [
    `${nodeId} is to accept peer connections on ${formatAddress(bind, self.peerPort)}, and has no certificate to authenticate them. Choose one:`,
    '  TLS, with a CA shared by all bootstrap nodes: peers.authorityFile and peers.authorityKeyFile. To create one:',
    '    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7300 -subj /CN=dure \\',
    '      -keyout authority.key -out authority.crt',
    '  TLS, with no files to copy: bootstrap the cluster with a single node, without members, and let the others join with',
    '    a token ("dure node token").',
    '  Plain text, on a private network: insecure: true. Anyone who can reach this port can read and write all data.',
  ].join('\n');
}
