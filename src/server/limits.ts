/**
 * The RESP server's limits, per client and in total. Every buffer that a client can fill is bounded here.
 * docs/internals/resp-server.md describes what happens at each limit.
 */

import { REQUEST_BYTES_MAX_DEFAULT } from '../node/api/request-cost.ts';
import {
  REQUEST_LIMITS_DEFAULT,
  REQUEST_LIMITS_UNAUTHENTICATED,
  type RequestLimits,
} from '../resp/parser.ts';

const KiB = 1024;
const MiB = 1024 * KiB;

export interface ServerLimits {
  /** Maximum concurrent connections; further ones get an error and are closed. */
  readonly clientsMax: number;
  /** A client that completes no command for this long is closed; 0 disables it. */
  readonly idleTimeoutMs: number;
  /** A client that has not authenticated within this time is closed; 0 disables it. */
  readonly handshakeTimeoutMs: number;
  /** Maximum commands in flight per connection; beyond it the socket is not read. */
  readonly pendingCommandsMax: number;
  /**
   * The same limit in bytes, estimated from the largest recent command or reply. More could not be stored
   * before the deadline. At most an eighth of `outputBytesHard` applies.
   */
  readonly pendingBytesMax: number;
  /** Unread output per connection above which the socket is not read, as long as the client keeps reading. */
  readonly outputBytesPause: number;
  /** A client that reads nothing for this long may be blocked on writing, so the server resumes reading. */
  readonly outputStallMs: number;
  /**
   * Output above this closes the connection immediately. A stalled client may fill three quarters; the rest
   * is for commands in flight.
   */
  readonly outputBytesHard: number;
  /** Output above this closes the connection if the client reads nothing for `outputSoftMs`. */
  readonly outputBytesSoft: number;
  readonly outputSoftMs: number;
  /** Maximum unread output before authentication. */
  readonly outputBytesUnauthenticated: number;
  /**
   * Maximum input, output, queued commands and watched keys of all connections; beyond it commands are rejected,
   * including those not yet read.
   */
  readonly bufferedBytesMax: number;
  /** The heap that one command or transaction may take (`src/node/api/request-cost.ts`). It also sizes `CommandBudget`. */
  readonly requestBytesMax: number;
  /** The parser's limits after and before authentication. */
  readonly request: RequestLimits;
  readonly requestUnauthenticated: RequestLimits;
  /** How long a client may take to close a connection that the server has ended. */
  readonly lingerMs: number;
}

/** The defaults match Redis 7 where it has the same limit. */
export const SERVER_LIMITS_DEFAULT: ServerLimits = {
  clientsMax: 10_000,
  idleTimeoutMs: 0,
  handshakeTimeoutMs: 10_000,
  pendingCommandsMax: 1024,
  pendingBytesMax: 2 * MiB,
  outputBytesPause: MiB,
  outputStallMs: 200,
  outputBytesHard: 128 * MiB,
  outputBytesSoft: 8 * MiB,
  outputSoftMs: 30_000,
  outputBytesUnauthenticated: KiB,
  bufferedBytesMax: 256 * MiB,
  requestBytesMax: REQUEST_BYTES_MAX_DEFAULT,
  request: REQUEST_LIMITS_DEFAULT,
  requestUnauthenticated: REQUEST_LIMITS_UNAUTHENTICATED,
  lingerMs: 2000,
};
