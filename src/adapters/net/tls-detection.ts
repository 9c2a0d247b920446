/** Tells how somebody who connected begins to speak, by TLS or in plain text, so that one port takes both. */

import type { Socket } from 'node:net';

/** Of a TLS record that begins a handshake: RFC 8446, section 5.1. */
export const TLS_HANDSHAKE_BYTE = 22;

/**
 * Waits for the first byte, and gives it back to the socket. Whoever is told gets the socket, and listens for errors.
 * @param patienceMs who says nothing for so long is taken for one in plain text
 */
export function hearFirst(socket: Socket, patienceMs: number, tell: (isTls: boolean) => void): void {
  const look = (): void => {
    clearTimeout(timer);
    socket.off('readable', look);
    socket.off('error', ignore);
    const first = socket.read() as Buffer | null;
    if (first !== null) socket.unshift(first);
    tell(first?.[0] === TLS_HANDSHAKE_BYTE);
  };
  const ignore = (): void => {};
  const timer = setTimeout(look, patienceMs);
  socket.on('error', ignore);
  socket.once('close', () => clearTimeout(timer));
  socket.on('readable', look);
}
