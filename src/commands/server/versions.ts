/**
 * The Redis version that Dure reports. Clients choose their commands by the server version, so it names the
 * release whose commands and replies Dure follows.
 */

/** The latest release whose core commands all work. */
export const REDIS_VERSION = '8.4.0';

/** The version that release 0.4.0 reports. */
const earlierRedisVersion = '7.2.4';
/** The first protocol version whose nodes execute the commands of `REDIS_VERSION`. */
const redis8ProtocolVersion = 9;

/**
 * Returns the version for `redis_version` and HELLO. Any member may be the leader that executes a command, so the earlier
 * version is reported until all members are known to be upgraded.
 */
export function reportedRedisVersion(clusterVersion: number): string {
  return clusterVersion >= redis8ProtocolVersion ? REDIS_VERSION : earlierRedisVersion;
}
