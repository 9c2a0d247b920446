/**
 * The Redis version that Dure reports. Clients choose their commands by the server version, so it names the
 * release whose commands and replies Dure follows.
 */

/** The latest release whose core commands all work. */
export const REDIS_VERSION = '8.4.0';
