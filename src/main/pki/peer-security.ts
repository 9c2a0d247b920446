/**
 * Decides how a node speaks with other nodes, and gets what it needs for that.
 *
 * | It has | and `insecure` is | It speaks |
 * |---|---|---|
 * | a certificate: named in the configuration, or made by the cluster | not set, or false | TLS only |
 * | a certificate | true | TLS with those who can, plain text with the others |
 * | none, and listens on loopback | not set | plain text: nobody else reaches it, and nothing is to cost more |
 * | none, and listens elsewhere | true | plain text |
 * | none, and listens elsewhere | not set | see `withoutCertificate` |
 *
 * `insecure` came after the first release. What runs without it goes on, with a warning: a cluster that would not start after
 * an upgrade, or a node that could not come back to it, is worse than one that is as open as it was. Only who founds a
 * cluster anew is asked to choose; a founder who is alone needs to choose nothing, since there is nobody yet to agree with.
 */

import { existsSync } from 'node:fs';
import { storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { hasLevelDb } from '../../adapters/storage/leveldb/database.ts';
import { isLoopback } from '../../base/loopback.ts';
import type { Log } from '../../ports/log.ts';
import { EXIT } from '../common/exit-codes.ts';
import { addressWords } from '../common/http-call.ts';
import { StartError } from '../common/start-error.ts';
import type { NodeConfig } from '../config/config.ts';
import { readIdentity } from '../process/identity-file.ts';
import { askForNews } from '../process/joining.ts';
import type { PeerCertificate } from './peer-certificate.ts';
import { foundAuthority, type OwnFiles, ownFilesOf } from './peer-files.ts';

export interface PeerSecurityParts {
  readonly config: NodeConfig;
  readonly log: Log;
  /** The node has a directory of its own. */
  readonly hasDirectory: boolean;
  readonly isEmbedded: boolean;
}

/**
 * @returns undefined for plain text
 * @throws StartError if the files cannot be used, or somebody has to choose
 */
export async function securePeers(parts: PeerSecurityParts): Promise<PeerCertificate | undefined> {
  const { config, log, hasDirectory } = parts;
  if (config.self.peerPort === 0) return undefined;
  const files = ownFilesOf(config);
  const given = config.peers?.own;
  if (given === undefined && !(await hasOwn(parts, files))) return undefined;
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
      isOwn: given === undefined,
      log,
    });
  } catch (error) {
    if (error instanceof StartError) throw error;
    throw new StartError(EXIT.config, `TLS with other nodes cannot be used: ${(error as Error).message}.`);
  }
}

/** Whether this node has a certificate of the cluster's own authority; if not, it is seen to whether it gets one now. */
async function hasOwn(parts: PeerSecurityParts, files: OwnFiles): Promise<boolean> {
  const { config, hasDirectory } = parts;
  if (config.peers !== undefined || config.joinToken !== undefined) return true;
  if (hasDirectory && (existsSync(files.certificateFile) || existsSync(files.authorityKeyFile))) return true;
  if (config.insecure === true || (config.insecure === undefined && isLocal(config.bind))) return false;
  return await withoutCertificate(parts, files);
}

const plainMeaning =
  'anyone who can reach the peer port can read and write all data; see docs/operating/security.md to ' +
  'enable TLS between nodes, or set "insecure: true" if this is intended';

/** @returns whether there is an authority now. @throws StartError */
async function withoutCertificate(
  { config, log, hasDirectory, isEmbedded }: PeerSecurityParts,
  files: OwnFiles,
): Promise<boolean> {
  const isAlone = config.members.length === 1 && config.join.length === 0;
  const isAsked = config.insecure === false;
  // It is told then that it needs a token.
  if (isAsked && config.join.length > 0) return true;
  // What an application or a cluster of the first release does not say it could not know of. Of what the memory engine
  // held nothing is left that would tell.
  const isOlder = isEmbedded || config.storage.engine === 'memory' || wasUsed(config);
  if (isAlone && hasDirectory && (isAsked || !isOlder)) {
    await foundAuthority(files, config.clusterName);
    log.write('info', 'ca-created', {
      folder: files.authorityKeyFile,
      meaning:
        'nodes join with a token: dure node token. Back up this key: without it no more nodes can join',
    });
    return true;
  }
  const goesOn = isOlder || config.join.length > 0 || (await isRunning(config));
  if (isAsked || !goesOn) throw new StartError(EXIT.config, choiceWords(config));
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

/** Whether the data directory has been used by a node. */
function wasUsed({ dataDir }: NodeConfig): boolean {
  return (
    readIdentity({ dataDir }) !== undefined || existsSync(storeDirectory(dataDir)) || hasLevelDb(dataDir)
  );
}

/** Whether another member is there: then this one comes back to a cluster, and has lost its disk. */
async function isRunning(config: NodeConfig): Promise<boolean> {
  const addresses = config.members.filter(({ httpPort }) => httpPort > 0);
  const news = await askForNews(
    config,
    addresses.map(({ host, httpPort }) => addressWords(host, httpPort)),
    0,
  );
  return news.answers > 0;
}

function choiceWords({ nodeId, bind, self }: NodeConfig): string {
  return [
    `${nodeId} is to accept peer connections on ${addressWords(bind, self.peerPort)}, and has no certificate to authenticate them. Choose one:`,
    '  TLS, with a CA shared by all bootstrap nodes: peers.authorityFile and peers.authorityKeyFile. To create one:',
    '    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7300 -subj /CN=dure \\',
    '      -keyout authority.key -out authority.crt',
    '  TLS, with no files to copy: bootstrap the cluster with a single node, without members, and let the others join with',
    '    a token ("dure node token").',
    '  Plain text, on a private network: insecure: true. Anyone who can reach this port can read and write all data.',
  ].join('\n');
}
