/**
 * Enrolls nodes in a cluster that uses peer TLS: issues join tokens, and signs a certificate for a node that
 * presents one.
 *
 * A token is stored only in the memory of the member that issued it, so single use is easy to enforce, and a
 * restart invalidates it. A certificate for an existing member's ID requires a token for exactly that ID, or
 * that member's current certificate. A node admitted as n5 therefore cannot impersonate n1.
 */

import { createPublicKey, hash, randomBytes, X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { formatAddress, httpAddresses } from '../../base/address.ts';
import { CodedError } from '../../base/errors.ts';
import type { Log } from '../../ports/log.ts';
import { encodeTopology } from '../../topology/codec.ts';
import type { Topology, TopologyMember } from '../../topology/topology.ts';
import type { CertificateWithKey } from '../net/certificate-authority.ts';
import type { Certificates } from '../net/certificates.ts';
import type { PeerTls } from '../net/peer-tls.ts';
import { writeToken } from './join-token.ts';
import {
  keyFingerprint,
  readLine,
  type SignAnswer,
  type SignRejection,
  type SignRequest,
  type TopologyFetchAnswer,
  type TopologyFetchRequest,
} from './signing.ts';

export interface EnrollmentDependencies {
  readonly config: {
    readonly nodeId: string;
    readonly clusterName: string;
    readonly self: TopologyMember;
  };
  readonly security: {
    readonly tls: PeerTls;
    readonly certificates: Certificates;
    /** Set if this node holds the CA key. */
    readonly authority: CertificateWithKey | undefined;
  };
  /** Returns the current topology. */
  readonly topology: () => Topology;
  readonly log: Log;
}

interface TokenEntry {
  /** The only node ID that the token is valid for; undefined for any ID that is not a member's. */
  readonly nodeId: string | undefined;
  readonly expiresAt: number;
  usedBy?: string;
}

const tokenLifetimeMs = 30 * 60_000;
/** Maximum number of unexpired tokens. */
const tokensMax = 1000;
/** Maximum number of member addresses in a token. */
const addressesMax = 5;
/** The same pattern as `NAME` in the configuration. */
const namePattern = /^[A-Za-z0-9._-]{1,64}$/;

export class Enrollment {
  readonly #deps: EnrollmentDependencies;
  /** By the hash of the token's secret. */
  readonly #tokens: Map<string, TokenEntry> = new Map();

  constructor(deps: EnrollmentDependencies) {
    this.#deps = deps;
    deps.security.tls.onJoiningNode((socket) => void this.#serve(socket));
  }

  /**
   * Issues a join token.
   *
   * @param nodeId a member that has lost its certificate; omit it for a joining node
   * @throws CodedError `unavailable` if this member does not hold the CA key
   */
  makeToken(nodeId?: string): { token: string; expiresAt: string } {
    const { config, security, topology, log } = this.#deps;
    if (security.authority === undefined) {
      const message = `${config.nodeId} does not hold the CA key, and cannot admit nodes; nothing was done`;
      throw new CodedError('unavailable', 'fail', message);
    }
    this.#deleteExpired();
    if (this.#tokens.size >= tokensMax) {
      throw new CodedError('overloaded', 'fail', 'there are too many unused tokens; nothing was done');
    }
    const secret = randomBytes(24).toString('base64url');
    const expiresAt = Date.now() + tokenLifetimeMs;
    this.#tokens.set(hash('sha256', secret, 'base64url'), { nodeId, expiresAt });
    log.write('info', 'join-token-created', { for: nodeId, expiresAt: new Date(expiresAt).toISOString() });
    const { self, clusterName: cluster } = config;
    const others = topology().members.filter(({ id }) => id !== self.id);
    const publicKey = new X509Certificate(security.certificates.now.cert).publicKey;
    const token = writeToken({
      cluster,
      members: httpAddresses([self, ...others]).slice(0, addressesMax),
      signer: formatAddress(self.host, self.peerPort),
      signerKey: keyFingerprint(publicKey.export({ type: 'spki', format: 'der' })),
      secret,
    });
    return { token, expiresAt: new Date(expiresAt).toISOString() };
  }

  #deleteExpired(): void {
    const now = Date.now();
    for (const [hash, { expiresAt }] of this.#tokens) if (expiresAt <= now) this.#tokens.delete(hash);
  }

  async #serve(socket: TLSSocket): Promise<void> {
    const { log } = this.#deps;
    const from = socket.remoteAddress;
    let nodeId: string | undefined;
    let answer: SignAnswer | SignRejection;
    try {
      const request = JSON.parse(await readLine(socket)) as SignRequest & Partial<TopologyFetchRequest>;
      if (request.topology === true) {
        // The topology is public, over HTTP too. This connection authenticates its source.
        const topology = Buffer.from(encodeTopology(this.#deps.topology())).toString('base64');
        socket.on('error', () => {});
        socket.end(`${JSON.stringify({ topology } satisfies TopologyFetchAnswer)}\n`);
        return;
      }
      nodeId = String(request.nodeId).slice(0, 64);
      const rejection = this.#rejectionOf(request, socket);
      answer = rejection === undefined ? await this.#sign(request) : { problem: rejection };
    } catch (error) {
      answer = { problem: (error as Error).message };
    }
    if ('problem' in answer)
      log.write('warn', 'join-rejected', { newcomer: nodeId, from, reason: answer.problem });
    else log.write('info', 'certificate-signed', { newcomer: nodeId, from });
    socket.on('error', () => {});
    socket.end(`${JSON.stringify(answer)}\n`);
  }

  /** Returns why a signing request is rejected, or undefined if it is valid. A valid token is consumed. */
  #rejectionOf({ nodeId, secret }: SignRequest, socket: TLSSocket): string | undefined {
    if (!namePattern.test(String(nodeId))) return 'that is not a valid node ID';
    const isMember = this.#deps.topology().has(String(nodeId));
    if (secret === undefined) {
      const fault = this.#deps.security.tls.faultOf(socket, nodeId);
      if (fault !== undefined) return `there is no token, and "${nodeId}" ${fault}`;
      return isMember ? undefined : `"${nodeId}" is no longer a member`;
    }
    const entry = this.#tokens.get(hash('sha256', String(secret), 'base64url'));
    if (entry === undefined) return 'unknown token: it has expired, or the node that issued it was restarted';
    if (entry.expiresAt <= Date.now()) return 'the token has expired';
    if (entry.usedBy !== undefined) return `the token was already used by "${entry.usedBy}"`;
    if (entry.nodeId !== undefined && entry.nodeId !== nodeId)
      return `the token is valid only for "${entry.nodeId}"`;
    if (isMember && entry.nodeId === undefined) {
      return `"${nodeId}" is a member; if that is this node, it needs a token for its name ("dure node token ${nodeId}")`;
    }
    entry.usedBy = nodeId;
    return undefined;
  }

  async #sign({ nodeId, publicKey }: SignRequest): Promise<SignAnswer | SignRejection> {
    const { authority } = this.#deps.security;
    if (authority === undefined) return { problem: 'this member does not hold the CA key' };
    const { signNode } = await import('../net/certificate-authority.ts');
    const key = createPublicKey(String(publicKey)).export({ type: 'spki', format: 'pem' }).toString();
    return { certificate: signNode(authority, nodeId, key), authority: authority.cert };
  }
}
