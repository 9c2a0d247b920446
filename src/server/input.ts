/**
 * Reads accepted sockets into one shared, reused buffer.
 *
 * Node.js allocates 64 KiB for each read and discards most of it. A dialed socket can read into the caller's
 * buffer instead (`onread` of `net.Socket`), and so can an accepted one if given the same internal fields.
 * That is undocumented, so a probe socket checks that the fields exist; otherwise 'data' events are used.
 */

import { Socket } from 'node:net';

const bufferBytes = 64 * 1024;

/** Receives a chunk, which is valid only until the call returns. */
type ChunkHandler = (chunk: Uint8Array) => void;

/**
 * The shared buffer, and the private symbols under which a socket stores its `onread` buffer and callback.
 */
interface OnreadInternals {
  readonly buffer: Uint8Array;
  readonly bufferKey: symbol;
  readonly callbackKey: symbol;
}

interface Handle {
  useUserBuffer?: (buffer: Uint8Array) => void;
}

function probeOnread(): OnreadInternals | undefined {
  const buffer = new Uint8Array(bufferBytes);
  const callback = (): boolean => true;
  const socket = new Socket({ onread: { buffer, callback } });
  const fields = socket as unknown as Record<symbol, unknown>;
  const keyOf = (value: unknown): symbol | undefined =>
    Object.getOwnPropertySymbols(socket).find((key) => fields[key] === value);
  const bufferKey = keyOf(buffer);
  const callbackKey = keyOf(callback);
  socket.destroy();
  return bufferKey === undefined || callbackKey === undefined
    ? undefined
    : { buffer, bufferKey, callbackKey };
}

const internals = probeOnread();

/** Passes all input of an accepted socket to `onChunk`. */
export function readFrom(socket: Socket, onChunk: ChunkHandler): void {
  const { _handle: handle } = socket as unknown as { _handle?: Handle | null };
  if (internals === undefined || typeof handle?.useUserBuffer !== 'function') {
    socket.on('data', onChunk);
    return;
  }
  // TLS detection may have read the first bytes and put them back.
  const early = socket.readableLength > 0 ? (socket.read() as Uint8Array | null) : null;
  if (early !== null) process.nextTick(onChunk, early);
  const { buffer, bufferKey, callbackKey } = internals;
  const fields = socket as unknown as Record<symbol, unknown>;
  const memory = buffer.buffer;
  fields[bufferKey] = buffer;
  fields[callbackKey] = (length: number): boolean => {
    onChunk(new Uint8Array(memory, 0, length));
    return true;
  };
  handle.useUserBuffer(buffer);
  socket.resume();
}
