/** Detects whether a new connection starts with TLS or plaintext, so that one port can serve both. */

import type { Socket } from 'node:net';

/** The first byte of a TLS handshake record (RFC 8446, section 5.1). */
export const TLS_HANDSHAKE_BYTE = 22;

/**
 * Peeks at the socket's first byte. The callback takes over the socket and must listen for errors.
 *
 * @param timeoutMs a connection that is silent for this long is treated as plaintext
 */
export function detectTls(socket: Socket, timeoutMs: number, done: (isTls: boolean) => void): void {
  const peek = (): void => {
    clearTimeout(timer);
    socket.off('readable', peek);
    socket.off('error', ignore);
    const first = socket.read() as Buffer | null;
    if (first !== null) socket.unshift(first);
    done(first?.[0] === TLS_HANDSHAKE_BYTE);
  };
  const ignore = (): void => {};
  const timer = setTimeout(peek, timeoutMs);
  socket.on('error', ignore);
  socket.once('close', () => clearTimeout(timer));
  socket.on('readable', peek);
}
