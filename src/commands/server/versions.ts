/**
 * The Redis version that Dure reports. Clients choose their commands by the server version, so it names the
 * release whose commands and replies Dure follows.
 */

/** Sent as `redis_version` and in HELLO. Differential tests compare with a Redis 7.2 server. */
export const REDIS_VERSION = '7.2.4';
