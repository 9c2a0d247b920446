/**
 * Mutual TLS between nodes. Each end presents a certificate that the cluster's CA signed and that contains
 * its node id: a peer claiming to be `n4`, or its process `n4~2`, must present n4's certificate.
 *
 * The TLS handshake admits everyone, and `faultOf` verifies the peer afterwards. Both ends can therefore
 * report why a peer was rejected, and a cluster migrating to TLS knows which members still lack a
 * certificate.
 */

import { constants } from 'node:crypto';
import type { LookupFunction, Socket } from 'node:net';
import {
  connect,
  createSecureContext,
  createServer,
  type SecureContext,
  type SecureContextOptions,
  type Server,
  TLSSocket,
} from 'node:tls';
import type { Log } from '../../ports/log.ts';
import { machineOf } from '../../ring/machines.ts';
import { expiredIssuer, expiryOf } from './certificate-chain.ts';
import type { Certificates } from './certificates.ts';
import { detectTls } from './tls-detection.ts';

export interface PeerTlsOptions {
  /** Includes the CAs that sign node certificates. */
  readonly certificates: Pick<Certificates, 'now' | 'onChange'>;
  /**
   * If true, peers without a valid certificate are rejected. Otherwise they are accepted, even in plaintext.
   */
  readonly isRequired: boolean;
  readonly log: Log;
}

/** ALPN name with which a node that has no certificate yet connects to the peer port. */
export const JOINING_NODE_PROTOCOL = 'dure-newcomer';
/** ALPN name for HTTP calls between nodes that carry a password; they also use the peer port. */
export const HTTP_PROTOCOL = 'dure-http';
const peerProtocol = 'dure';

/** Limit from connecting to the end of the TLS handshake. */
const handshakeTimeoutMs = 5000;

const faults: Readonly<Record<string, string>> = {
  CERT_NOT_YET_VALID: 'is not valid yet: the clock of one of the two nodes is wrong',
  INVALID_PURPOSE: 'is not valid for both ends of a connection (serverAuth and clientAuth)',
};

export class PeerTls {
  readonly #options: PeerTlsOptions;
  readonly #server: Server;
  #context: SecureContext;
  #servePeer: (socket: Socket) => void = (socket) => socket.destroy();
  #serveJoiningNode: (socket: TLSSocket) => void = (socket) => socket.destroy();
  #serveHttp: (socket: Socket) => void = (socket) => socket.destroy();

  constructor(options: PeerTlsOptions) {
    const { certificates, log } = options;
    this.#options = options;
    this.#context = createSecureContext(contextOf(certificates));
    this.#server = createServer({
      ...contextOf(certificates),
      requestCert: true,
      rejectUnauthorized: false,
      handshakeTimeout: handshakeTimeoutMs,
      ALPNProtocols: [peerProtocol, JOINING_NODE_PROTOCOL, HTTP_PROTOCOL],
    });
    certificates.onChange(() => {
      this.#context = createSecureContext(contextOf(certificates));
      this.#server.setSecureContext(contextOf(certificates));
    });
    this.#server.on('secureConnection', (socket) => {
      if (socket.alpnProtocol === JOINING_NODE_PROTOCOL) this.#serveJoiningNode(socket);
      else if (socket.alpnProtocol === HTTP_PROTOCOL) this.#acceptHttp(socket);
      else this.#servePeer(socket);
    });
    this.#server.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
      // A peer that hung up has timed out and will retry.
      const level = error.code === 'ECONNRESET' ? 'debug' : 'warn';
      log.write(level, 'peer-refused', { from: socket.remoteAddress, reason: error.message });
      // After a handshake timeout Node.js leaves the socket open.
      socket.destroy();
    });
  }

  get isRequired(): boolean {
    return this.#options.isRequired;
  }

  onPeer(serve: (socket: Socket) => void): void {
    this.#servePeer = serve;
  }

  /** @param serve receives the connections of nodes that request a first or a renewed certificate */
  onJoiningNode(serve: (socket: TLSSocket) => void): void {
    this.#serveJoiningNode = serve;
  }

  /** @param serve receives the HTTP connections of nodes whose certificate the CA signed */
  onHttp(serve: (socket: Socket) => void): void {
    this.#serveHttp = serve;
  }

  #acceptHttp(socket: TLSSocket): void {
    if (socket.authorized) {
      this.#serveHttp(socket);
      return;
    }
    const reason = `an HTTP caller ${this.faultOf(socket, '')}`;
    this.#options.log.write('warn', 'peer-refused', { from: socket.remoteAddress, reason });
    socket.destroy();
  }

  /** Accepts a connection to the peer port, in TLS or plaintext. */
  accept(socket: Socket): void {
    detectTls(socket, handshakeTimeoutMs, (isTls) => {
      if (isTls) this.#server.emit('connection', socket);
      else this.#servePeer(socket);
    });
  }

  /** Dials a peer. The caller must verify it with `faultOf` on 'secureConnect'. */
  dial(host: string, port: number, protocol: string = peerProtocol, lookup?: LookupFunction): TLSSocket {
    return connect({
      host,
      port,
      lookup,
      secureContext: this.#context,
      ALPNProtocols: [protocol],
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
    });
  }

  /**
   * Returns why the other end has not proved to be `nodeId`, as a phrase that follows its name, or undefined
   * if it has.
   */
  faultOf(socket: Socket, nodeId: string): string | undefined {
    if (!(socket instanceof TLSSocket)) return 'uses plain text, and this node requires TLS';
    const certificate = socket.getPeerX509Certificate();
    if (certificate === undefined) return 'presents no certificate';
    if (!socket.authorized) {
      const code = String(socket.authorizationError);
      if (code === 'CERT_HAS_EXPIRED')
        return `presents a certificate that ${this.#expiryFault(expiryOf(certificate))}`;
      return `presents a certificate that ${faults[code] ?? `this cluster's CA did not sign (${code})`}`;
    }
    const names = namesIn(certificate.subjectAltName);
    if (names.includes(machineOf(nodeId))) return undefined;
    return `presents the certificate of ${names.length === 0 ? 'nobody' : names.map((name) => `"${name}"`).join(', ')}`;
  }

  /**
   * Describes what has expired; OpenSSL uses one code for any certificate in the chain.
   *
   * @param expiresAt expiry of the peer's own certificate
   */
  #expiryFault(expiresAt: number): string {
    const { validities } = this.#options.certificates.now;
    const authorities = validities.filter(({ role }) => role === 'authority');
    const authority = expiredIssuer(authorities);
    if (authority !== undefined) return `cannot be verified on this node: ${authority}`;
    return expiresAt <= Date.now() ? 'has expired' : 'is still valid, but one of its issuers has expired';
  }
}

/** Returns the node ids in a certificate: the DNS names among its subject alternative names. */
export function namesIn(subjectAltName: string | undefined): string[] {
  // Node.js quotes a name that could be parsed as several. No node id needs quotes.
  if (subjectAltName === undefined || subjectAltName.includes('"')) return [];
  return subjectAltName.split(', ').flatMap((name) => (name.startsWith('DNS:') ? [name.slice(4)] : []));
}

function contextOf({ now: { cert, key, ca } }: Pick<Certificates, 'now'>): SecureContextOptions {
  return {
    cert,
    key,
    ca,
    minVersion: 'TLSv1.3',
    ciphers: 'TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256',
    // Connections are long-lived, and a resumed session would present no certificate.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}
