/**
 * The fatal error of a parser: the peer violated the protocol or exceeded a limit. The parser cannot find the
 * next command boundary, so the connection is closed after the error is sent.
 */

/** Thrown by the parsers. The message is that of Redis, without the `ERR` prefix. */
export class ProtocolError extends Error {
  override readonly name = 'ProtocolError';

  /** @param problem the text after `Protocol error: ` */
  constructor(problem: string) {
    super(`Protocol error: ${problem}`);
  }
}
