/** The body of a PUT or PATCH of a key, which must be whole and unencoded. */

import type { FastifyRequest } from 'fastify';
import { BYTES_EMPTY } from '../../base/bytes.ts';
import { notWritten } from './problem.ts';

/** @throws Problem */
export function rawBodyOf(request: FastifyRequest): Uint8Array {
  const { headers } = request;
  const encoding = headers['content-encoding'];
  if (encoding !== undefined && encoding.toLowerCase() !== 'identity') {
    throw notWritten(
      'unsupported-media-type',
      `content-encoding ${encoding} is not supported: send the value unencoded`,
    );
  }
  if (headers['content-range'] !== undefined) {
    throw notWritten('invalid', 'partial writes (content-range) are not supported');
  }
  if (/^multipart\//i.test(headers['content-type'] ?? '')) {
    throw notWritten(
      'unsupported-media-type',
      'multipart forms are not supported: send the value itself as the body (curl --data-binary @FILE)',
    );
  }
  return (request.body as Uint8Array | undefined) ?? BYTES_EMPTY;
}
