/**
 * The files of `dure config init`:
 *
 * ```
 * authority.key             the CA key, which only this command uses
 * authority.crt, password   the originals of the nodes' copies
 * n1/, n2/, …               node.yaml, node.crt, node.key, authority.crt and password of each node
 * ```
 *
 * A node has one certificate, for its peers and its clients. It cannot renew it, because it lacks the CA key. In return, whoever
 * takes over one machine cannot issue certificates for the others.
 */

import { createPublicKey } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { Document, isMap, isSeq } from 'yaml';
import { makeKey, signNode } from '../../adapters/net/certificate-authority.ts';
import { certificatesIn, privateKeyIn } from '../../adapters/net/certificate-chain.ts';
import { httpAddresses } from '../../base/address.ts';
import { isLoopbackHost } from '../../base/loopback.ts';
import { HTTPS_PREFIX } from '../config/values.ts';
import { type ClusterPlan, CONFIG_FILE, PlanError, type PlannedNode } from './cluster-plan.ts';
import { exists, NewFiles } from './new-files.ts';
import { AUTHORITY_FILE, AUTHORITY_KEY_FILE, addSharedSecrets, PASSWORD_FILE } from './shared-secrets.ts';

const certificateFile = 'node.crt';
const keyFile = 'node.key';
/**
 * Long, because an operator must renew the certificate. Apple's systems reject one that lasts more than 825 days, also from a private CA
 * (https://support.apple.com/103769), and `signNode` backdates it by an hour.
 */
const certificateDays = 824;

/** Creates the files that the directory lacks, and returns their paths. @throws PlanError before it writes; Error */
export async function createClusterFiles(directory: string, plan: ClusterPlan): Promise<string[]> {
  const files = new NewFiles();
  await addSharedSecrets(files, directory);
  const authority = {
    cert: files.read(join(directory, AUTHORITY_FILE)),
    key: files.read(join(directory, AUTHORITY_KEY_FILE)),
  };
  for (const node of plan.nodes) {
    const at = (name: string): string => join(directory, node.id, name);
    // First, so that a run that is interrupted has recorded which host the other files are for.
    files.add(at(CONFIG_FILE), () => configurationOf(node, plan));
    for (const name of [PASSWORD_FILE, AUTHORITY_FILE]) addCopy(files, join(directory, name), at(name));
    if (exists(at(certificateFile))) checkCertificate(at(certificateFile), at(keyFile), node.host);
    files.add(at(keyFile), makeKey);
    files.add(at(certificateFile), () => {
      const publicKey = createPublicKey(privateKeyIn(files.read(at(keyFile)), at(keyFile)));
      const pem = publicKey.export({ type: 'spki', format: 'pem' }).toString();
      return signNode(authority, node.id, pem, certificateDays, node.host);
    });
  }
  return files.write();
}

/** @throws PlanError if the node could not use a certificate that exists */
function checkCertificate(path: string, keyPath: string, host: string): void {
  if (!exists(keyPath))
    throw new PlanError(`${keyPath} is missing. Restore it, or delete ${path} to get a new pair`);
  const certificate = certificatesIn(readFileSync(path), path)[0]!;
  const match = isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host);
  if (match === undefined)
    throw new PlanError(`${path} is not issued for ${host}. Delete it to get a new one`);
}

/** @throws PlanError if a copy exists and differs, because nodes with different secrets cannot form a cluster */
function addCopy(files: NewFiles, original: string, copy: string): void {
  files.add(copy, () => files.read(original));
  if (files.read(copy).trimEnd() === files.read(original).trimEnd()) return;
  throw new PlanError(
    exists(original)
      ? `${copy} differs from ${original}. Replace the outdated one by the other`
      : `${original} is missing, and a new one would not match ${copy}. Restore it`,
  );
}

/** Paths are relative, so the folder works wherever it is copied to. */
function configurationOf(node: PlannedNode, { clusterName, members, earlier }: ClusterPlan): string {
  const { id, host, respPort, zone } = node;
  const own = { authorityFile: AUTHORITY_FILE, certificateFile, keyFile };
  const document = new Document({
    nodeId: id,
    clusterName,
    ...(isLoopbackHost(host)
      ? { dataDir: 'data' }
      : // The host may be a public address that the machine does not have, or a name that it resolves to loopback.
        { dataDir: '/var/lib/dure', bind: host.includes(':') ? '::' : '0.0.0.0' }),
    ...(members.some((member) => member.id === id)
      ? { members }
      : {
          host,
          ports: { resp: respPort },
          zone,
          join: httpAddresses(earlier).map((each) => HTTPS_PREFIX + each),
        }),
    passwordFile: PASSWORD_FILE,
    tls: { ...own, required: true },
    peers: own,
  });
  const listed = document.get('members');
  if (isSeq(listed)) for (const member of listed.items) if (isMap(member)) member.flow = true;
  return document.toString({ lineWidth: 0 });
}
