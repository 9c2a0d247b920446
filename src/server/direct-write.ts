/**
 * Writes to a socket's descriptor without its stream, which allocates a native request and schedules a callback for
 * every write, even if the operating system accepts it at once.
 *
 * The descriptor is undocumented, and missing on Windows. Without one, and with TLS, all output takes the stream.
 */

import { writeSync } from 'node:fs';
import type { Socket } from 'node:net';

/** Writes up to `length` bytes without waiting, and returns their count. The caller passes the rest to the stream. */
export type DirectWrite = (bytes: Uint8Array, length: number) => number;

/** @param socket a connected socket */
export function directWriteTo(socket: Socket): DirectWrite {
  const descriptor = (socket as unknown as { _handle?: { fd?: number } | null })._handle?.fd ?? -1;
  if (descriptor < 0 || 'encrypted' in socket) return () => 0;
  return (bytes, length) => {
    // The descriptor of a destroyed socket may belong to another file by now.
    if (!socket.writable || socket.writableLength > 0) return 0;
    try {
      return writeSync(descriptor, bytes, 0, length);
    } catch {
      // The stream waits if the send buffer is full, and reports a broken connection.
      return 0;
    }
  };
}
