/**
 * Listens on a peer port for a short time, and reports who dials it. It admits nobody: each connection is closed without
 * an answer, so the caller soon dials again.
 */

import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { CodedError } from '../../base/errors.ts';
import { FrameSplitter } from '../../wire/frame-splitter.ts';
import { decodeHandshake, HANDSHAKE_BYTES_MAX, type Hello } from '../../wire/handshake.ts';
import type { DialTarget } from './dial-targets.ts';
import type { PeerTls } from './peer-tls.ts';
import { TLS_HANDSHAKE_BYTE } from './tls-detection.ts';

export interface Caller {
  /** Its IP address. */
  readonly from: string;
  /** Undefined for a Dure node that dials with TLS, while this node has no certificate. */
  readonly hello: Hello | undefined;
}

/** The ALPN list of a node that dials a peer (`peer-tls.ts`), as it appears in a TLS ClientHello. */
const peerProtocolList = Buffer.from('\x00\x05\x04dure', 'latin1');
const clientHelloBytesMax = 16_384;

/**
 * @param tls if it is required, only callers with a valid certificate are reported
 * @returns a function that frees the port at once
 * @throws the system's error if the port cannot be bound
 */
export async function listenForCallers(
  bind: DialTarget,
  tls: PeerTls | undefined,
  onCaller: (caller: Caller) => void,
): Promise<() => void> {
  const sockets = new Set<Socket>();
  const read = (socket: Socket): void =>
    readHello(socket, (hello) => {
      const isTrusted = !tls?.isRequired || (hello && tls.faultOf(socket, hello.nodeId) === undefined);
      if (isTrusted) onCaller({ from: socket.remoteAddress ?? '', hello });
    });
  tls?.onPeer(read);
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    if (tls === undefined) read(socket);
    else tls.accept(socket);
  });
  await once(server.listen(bind), 'listening');
  server.on('error', () => {});
  return () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
}

/** Calls `done` if the socket belongs to a Dure node, and then closes it. */
function readHello(socket: Socket, done: (hello: Hello | undefined) => void): void {
  const finish = (hello: Hello | undefined): void => {
    if (!socket.destroyed) done(hello);
    socket.destroy();
  };
  const splitter = new FrameSplitter((frame) => {
    const message = decodeHandshake(frame);
    if (message.kind === 'hello') finish(message);
    else socket.destroy();
  }, HANDSHAKE_BYTES_MAX);
  let received = Buffer.alloc(0);
  socket.on('error', () => {});
  socket.on('data', (chunk: Buffer) => {
    received = Buffer.concat([received, chunk]);
    try {
      if (received.length > clientHelloBytesMax) socket.destroy();
      else if (received[0] !== TLS_HANDSHAKE_BYTE) splitter.push(chunk);
      else if (received.includes(peerProtocolList)) finish(undefined);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      socket.destroy();
    }
  });
}
