/**
 * TLS between nodes. Each end shows a certificate that the authority of the cluster signed and that has the name of the node in
 * it; who says to be `n4` must come with that of n4.
 *
 * TLS itself lets everybody in, and `faultOf` judges: so both ends can say in words why somebody is refused, and while a
 * cluster is brought to TLS those who cannot show a certificate yet are known by name.
 */

import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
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
import { expiredIssuer, expiryOf } from './certificate-chain.ts';
import type { Certificates } from './certificates.ts';
import { hearFirst } from './tls-detection.ts';

export interface PeerTlsOptions {
  /** With the authorities that sign nodes. */
  readonly certificates: Pick<Certificates, 'now' | 'onChange'>;
  /** Nodes that show no proper certificate are refused; else they are taken, in plain text too. */
  readonly isRequired: boolean;
  readonly log: Log;
}

/** A node that has no certificate yet comes to the same port and says so by ALPN. */
export const NEWCOMER_PROTOCOL = 'dure-newcomer';
/** A node that calls the HTTP routes of another one with a password comes to the same port, too. */
export const HTTP_PROTOCOL = 'dure-http';
const peerProtocol = 'dure';

/** From connecting to the end of the TLS handshake, milliseconds. */
const patienceMs = 5000;

const faults: Readonly<Record<string, string>> = {
  CERT_NOT_YET_VALID: 'is not valid yet: the clock of one of the two nodes is wrong',
  INVALID_PURPOSE: 'is not valid for both ends of a connection (serverAuth and clientAuth)',
};

export class PeerTls {
  readonly #options: PeerTlsOptions;
  readonly #server: Server;
  #context: SecureContext;
  #servePeer: (socket: Socket) => void = (socket) => socket.destroy();
  #serveNewcomer: (socket: TLSSocket) => void = (socket) => socket.destroy();
  #serveHttp: (socket: Socket) => void = (socket) => socket.destroy();

  constructor(options: PeerTlsOptions) {
    const { certificates, log } = options;
    this.#options = options;
    this.#context = createSecureContext(contextOf(certificates));
    this.#server = createServer({
      ...contextOf(certificates),
      requestCert: true,
      rejectUnauthorized: false,
      handshakeTimeout: patienceMs,
      ALPNProtocols: [peerProtocol, NEWCOMER_PROTOCOL, HTTP_PROTOCOL],
    });
    certificates.onChange(() => {
      this.#context = createSecureContext(contextOf(certificates));
      this.#server.setSecureContext(contextOf(certificates));
    });
    this.#server.on('secureConnection', (socket) => {
      if (socket.alpnProtocol === NEWCOMER_PROTOCOL) this.#serveNewcomer(socket);
      else if (socket.alpnProtocol === HTTP_PROTOCOL) this.#acceptHttp(socket);
      else this.#servePeer(socket);
    });
    this.#server.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
      // Who hung up has given up waiting, and comes again.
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

  /** @param serve gets those who have no certificate yet, or want a new one */
  onNewcomer(serve: (socket: TLSSocket) => void): void {
    this.#serveNewcomer = serve;
  }

  /** @param serve gets the HTTP connections of nodes whose certificate the authority signed */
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

  /** Takes somebody who has connected to the port for peers. */
  accept(socket: Socket): void {
    hearFirst(socket, patienceMs, (isTls) => {
      if (isTls) this.#server.emit('connection', socket);
      else this.#servePeer(socket);
    });
  }

  /** Dials a peer. Who is there is to be judged by `faultOf` on 'secureConnect'. */
  dial(host: string, port: number, protocol: string = peerProtocol): TLSSocket {
    return connect({
      host,
      port,
      secureContext: this.#context,
      ALPNProtocols: [protocol],
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
    });
  }

  /** @returns why whoever is at the other end has not proved to be this node, in words that go on from its name */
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
    if (names.includes(nodeId)) return undefined;
    return `presents the certificate of ${names.length === 0 ? 'nobody' : names.map((name) => `"${name}"`).join(', ')}`;
  }

  /** OpenSSL gives one code for any expired certificate on the path. @param expiresAt of the peer's own certificate */
  #expiryFault(expiresAt: number): string {
    const { validities = [] } = this.#options.certificates.now;
    const authorities = validities.filter(({ role }) => role === 'authority');
    const authority = expiredIssuer(authorities);
    if (authority !== undefined) return `cannot be verified on this node: ${authority}`;
    return expiresAt <= Date.now() ? 'has expired' : 'is still valid, but one of its issuers has expired';
  }
}

/** Names of nodes in a certificate: the DNS names among its alternative names. */
export function namesIn(subjectAltName: string | undefined): string[] {
  // Node.js puts a name in quotes that could be taken for several. No name of a node needs them.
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
    // Connections last. A session that is taken up again would show no certificate.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}
