/**
 * Manages the certificate that a node presents to its peers: loads, requests or issues it at startup, and
 * renews it at run time. Also sets up peer TLS and the enrollment of joining nodes.
 *
 * A certificate from the cluster's own CA is valid for a year, and is renewed in the last third of that time.
 * A node that holds the CA key renews its own. Any other node asks a member that holds the key, and
 * authenticates with its current certificate.
 */

import { X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { CertificateWithKey } from '../../adapters/net/certificate-authority.ts';
import { Certificates } from '../../adapters/net/certificates.ts';
import { HTTP_PROTOCOL, JOINING_NODE_PROTOCOL, namesIn, PeerTls } from '../../adapters/net/peer-tls.ts';
import { Enrollment } from '../../adapters/pki/enrollment.ts';
import {
  certificateStateOf,
  issueOwnCertificate,
  type PeerFilePaths,
  publicKeyOf,
  readCa,
} from '../../adapters/pki/peer-files.ts';
import {
  callMember,
  requestSigning,
  requestWithToken,
  type SignAnswer,
  type TopologyFetchAnswer,
  type TopologyFetchRequest,
} from '../../adapters/pki/signing.ts';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import { formatAddress } from '../../base/address.ts';
import type { PeerCertificateView } from '../../http/certificate.ts';
import type { CallTls } from '../../http/client/call-tls.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { LOG_SILENT, type Log } from '../../ports/log.ts';
import type { PeerAddress } from '../../ports/transport.ts';
import { machineOf } from '../../ring/machines.ts';
import { decodeTopology } from '../../topology/codec.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { NEW_CLUSTER_ADVICE, type PeerTlsMode } from './joining.ts';
import type { VerifyTopology } from './member-query.ts';
import { StartError } from './start-error.ts';

export interface PeerCertificateDependencies {
  readonly config: NodeConfig;
  readonly files: PeerFilePaths;
  /** True if the cluster issues the certificate; false if the operator supplies it. */
  readonly isClusterIssued: boolean;
  readonly log: Log;
}

/** Interval between renewal checks, in milliseconds. */
const renewalCheckIntervalMs = 3_600_000;
/** Delay before the first check, in milliseconds, so that peers are connected by then. */
const firstRenewalCheckMs = 10_000;

export class PeerCertificate {
  readonly #deps: PeerCertificateDependencies;
  readonly certificates: Certificates;
  readonly tls: PeerTls;
  #timer: NodeJS.Timeout | undefined;

  private constructor(deps: PeerCertificateDependencies, certificates: Certificates) {
    this.#deps = deps;
    this.certificates = certificates;
    const isRequired = deps.config.insecure !== true;
    this.tls = new PeerTls({ certificates, isRequired, log: deps.log });
  }

  /** @throws StartError; Error if the files are unusable */
  static async open(deps: PeerCertificateDependencies): Promise<PeerCertificate> {
    const { files, isClusterIssued, log } = deps;
    if (isClusterIssued) await ensureCertificate(deps);
    const { authorityFile: clientAuthorityFile, certificateFile, keyFile } = files;
    return new PeerCertificate(
      deps,
      await Certificates.open({ certificateFile, keyFile, clientAuthorityFile }, log),
    );
  }

  get tlsMode(): PeerTlsMode {
    return this.tls.isRequired ? 'tls' : 'both';
  }

  /** Undefined while plain text is allowed: other members may have no certificate that this node can verify. */
  get dialPeer(): CallTls['dialPeer'] {
    return this.tls.isRequired ? (host, port) => this.tls.dial(host, port, HTTP_PROTOCOL) : undefined;
  }

  /** Opens the same certificate for listeners that ask for none in return. `certificates` already logs its problems. */
  openForClients(): Promise<Certificates> {
    const { certificateFile, keyFile } = this.#deps.files;
    return Certificates.open({ certificateFile, keyFile }, LOG_SILENT);
  }

  /** @throws StartError if members would reject this node's certificate because it names another node */
  checkName(): void {
    const { config, files } = this.#deps;
    const names = namesIn(new X509Certificate(this.certificates.now.cert).subjectAltName);
    if (!this.tls.isRequired || names.includes(machineOf(config.nodeId))) return;
    throw new StartError(
      EXIT.config,
      `The certificate in ${files.certificateFile} lacks the DNS name "${config.nodeId}" (nodeId), so the members would reject this node. It has not joined.`,
    );
  }

  /** The CA, if this node holds its key. */
  get authority(): CertificateWithKey | undefined {
    return readCa(this.#deps.files);
  }

  /**
   * Starts enrolling joining nodes and renewing the certificate.
   *
   * @param unproven see `TcpTransport.unproven`
   * @returns the view shown to operators
   */
  start(
    node: Pick<NodeApi, 'topology'>,
    unproven: () => ReadonlyMap<string, string> | undefined,
  ): PeerCertificateView {
    const { config, isClusterIssued, log } = this.#deps;
    const enrollment = new Enrollment({ config, security: this, topology: () => node.topology, log });
    if (isClusterIssued) this.#scheduleRenewal(() => node.topology.members);
    return {
      isRequired: this.tls.isRequired,
      certificates: this.certificates,
      isOwn: isClusterIssued,
      get unproven() {
        return unproven() ?? new Map();
      },
      makeToken: (id) => enrollment.makeToken(id),
    };
  }

  /**
   * Verifies a topology received over HTTP, by fetching it again from an authenticated member. Undefined if
   * plain text is allowed.
   */
  get confirm(): VerifyTopology | undefined {
    if (!this.tls.isRequired) return undefined;
    return async (unverified, address, waitMs) => {
      const others = unverified.members.filter(({ id }) => id !== this.#deps.config.nodeId);
      const member =
        others.find(({ host, httpPort }) => formatAddress(host, httpPort) === address) ?? others[0];
      if (member === undefined) throw new Error('no member is available to authenticate');
      const { id, host, peerPort } = member;
      const socket = this.tls.dial(host, peerPort, JOINING_NODE_PROTOCOL);
      const request: TopologyFetchRequest = { topology: true };
      const answer = await callMember<TopologyFetchAnswer>(
        socket,
        () => this.tls.faultOf(socket, id),
        request,
        waitMs,
      );
      if (typeof answer.topology === 'string') return decodeTopology(Buffer.from(answer.topology, 'base64'));
      throw new Error(`${id} failed authentication at ${formatAddress(host, peerPort)}: ${answer.problem}`);
    };
  }

  /** Schedules the renewal checks. @param members returns the current members, which may be asked to sign */
  #scheduleRenewal(members: () => readonly PeerAddress[]): void {
    const checkAfter = (ms: number): void => {
      this.#timer = setTimeout(() => {
        const timer = this.#timer;
        void this.renew(members()).finally(() => this.#timer === timer && checkAfter(renewalCheckIntervalMs));
      }, ms).unref();
    };
    checkAfter(firstRenewalCheckMs);
  }

  /** Renews the certificate if it is due. Never throws. */
  async renew(members: readonly PeerAddress[]): Promise<void> {
    const { files, config, log } = this.#deps;
    const problems: string[] = [];
    try {
      if (certificateStateOf(files) === 'good') return;
      const { authority } = this;
      if (authority !== undefined) {
        await issueOwnCertificate(files, authority, config.nodeId);
        return;
      }
      const request = { nodeId: config.nodeId, publicKey: await publicKeyOf(files) };
      for (const { id, host, peerPort } of members) {
        if (id === config.nodeId) continue;
        const socket = this.tls.dial(host, peerPort, JOINING_NODE_PROTOCOL);
        const answer = await requestSigning(socket, () => this.tls.faultOf(socket, id), request);
        if ('certificate' in answer) {
          writeCertificates(files, answer);
          return;
        }
        problems.push(`${id}: ${answer.problem}`);
      }
    } catch (error) {
      problems.push((error as Error).message);
    }
    log.write('warn', 'certificate-not-renewed', {
      problems: problems.join('; '),
      expiresAt: new Date(this.certificates.now.expiresAt).toISOString(),
    });
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.certificates.close();
  }
}

/** Ensures that a usable certificate exists. @throws StartError; Error */
async function ensureCertificate({ config, files, log }: PeerCertificateDependencies): Promise<void> {
  const state = certificateStateOf(files);
  if (state === 'good') return;
  const { joinToken, nodeId } = config;
  const authority = readCa(files);
  if (authority !== undefined) {
    await issueOwnCertificate(files, authority, nodeId);
    return;
  }
  // Still valid: a member renews it once this node has started.
  if (state === 'due') return;
  if (joinToken === undefined) {
    const problem =
      state === 'none' ? 'has no peer certificate' : 'has a certificate that has expired or is unusable';
    throw new StartError(EXIT.config, `${nodeId} ${problem}. ${adviceOf(nodeId)}`);
  }
  const answer = await requestWithToken(joinToken, { nodeId, publicKey: await publicKeyOf(files) });
  if ('problem' in answer) {
    const problem = `${nodeId} got no certificate from ${joinToken.signer}: ${answer.problem}`;
    throw new StartError(EXIT.failed, `${problem}. ${adviceOf(nodeId)}`);
  }
  writeCertificates(files, answer);
  log.write('info', 'certificate-received', { from: joinToken.signer });
}

function adviceOf(nodeId: string): string {
  return `Start it with --join and a new token, from "dure node token ${nodeId}" on a running member. ${NEW_CLUSTER_ADVICE}.`;
}

function writeCertificates(files: PeerFilePaths, { certificate, authority }: SignAnswer): void {
  mkdirSync(dirname(files.certificateFile), { recursive: true, mode: 0o700 });
  if (!existsSync(files.authorityFile) || readFileSync(files.authorityFile, 'utf8') !== authority) {
    writeDurably(files.authorityFile, authority);
  }
  writeDurably(files.certificateFile, certificate);
}
