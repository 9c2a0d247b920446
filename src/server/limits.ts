/**
 * The limits of the RESP server: how much one client, and all of them together, may ask of the node. Every
 * buffer a client can fill has its bound here. docs/internals/resp-server.md tells what happens at each.
 */

import {
  REQUEST_LIMITS_DEFAULT,
  REQUEST_LIMITS_UNAUTHENTICATED,
  type RequestLimits,
} from '../resp/parser.ts';

const KiB = 1024;
const MiB = 1024 * KiB;

export interface ServerLimits {
  /** Connections at a time; one more is told so and closed. */
  readonly clientsMax: number;
  /** A client that completes no command for so long is closed, milliseconds; 0: never. */
  readonly idleTimeoutMs: number;
  /** A client that has not shown the password after so long is closed, milliseconds; 0: never. */
  readonly handshakeTimeoutMs: number;
  /** Commands of one connection under way at a time; beyond it the socket is not read. */
  readonly pendingCommandsMax: number;
  /** The same in bytes of commands and replies, by the largest of late. More would not be stored before its deadline. */
  readonly pendingBytesMax: number;
  /** Replies of one connection that its peer has not taken; beyond it the socket is not read, while it takes them. */
  readonly outputBytesPause: number;
  /** A peer that takes nothing for so long may wait for us to read: we go on, milliseconds. */
  readonly outputStallMs: number;
  /**
   * Beyond this the connection is closed at once. Three quarters are for a peer that takes nothing, the rest is for
   * replies to what is under way.
   */
  readonly outputBytesHard: number;
  /** Beyond this the connection is closed if the peer takes nothing for `outputSoftMs`. */
  readonly outputBytesSoft: number;
  readonly outputSoftMs: number;
  /** Replies a client may leave unread before it has shown the password. */
  readonly outputBytesUnauthenticated: number;
  /** Queries and replies buffered for all connections; beyond it commands are refused, unread ones too. */
  readonly bufferedBytesMax: number;
  /** What the parser accepts, before and after the password. */
  readonly request: RequestLimits;
  readonly requestUnauthenticated: RequestLimits;
  /** How long a client may take to close a connection that we ended, milliseconds. */
  readonly lingerMs: number;
}

/** As Redis 7 where it has the limit. */
export const SERVER_LIMITS_DEFAULT: ServerLimits = {
  clientsMax: 10_000,
  idleTimeoutMs: 0,
  handshakeTimeoutMs: 10_000,
  pendingCommandsMax: 1024,
  pendingBytesMax: 2 * MiB,
  outputBytesPause: MiB,
  outputStallMs: 200,
  outputBytesHard: 32 * MiB,
  outputBytesSoft: 8 * MiB,
  outputSoftMs: 30_000,
  outputBytesUnauthenticated: KiB,
  bufferedBytesMax: 256 * MiB,
  request: REQUEST_LIMITS_DEFAULT,
  requestUnauthenticated: REQUEST_LIMITS_UNAUTHENTICATED,
  lingerMs: 2000,
};
