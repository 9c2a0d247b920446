/** Installs the Latin-1 codec of Node.js, which converts long byte strings with a single copy. */

import { accelerateLatin1 } from '../base/bytes.ts';

export function installNativeLatin1(): void {
  accelerateLatin1({
    decode: (bytes, start, end) => bufferOf(bytes).toString('latin1', start, end),
    encode: (bytes, at, text) => void bufferOf(bytes).write(text, at, 'latin1'),
  });
}

function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}
