/**
 * HTTP server defaults that the configuration needs. They are separate so that reading the configuration does
 * not load Fastify.
 */

/**
 * Idle timeout of a keep-alive connection, in milliseconds. It exceeds the 60 s that common load balancers
 * use.
 */
export const KEEP_ALIVE_MS_DEFAULT = 75_000;

/** The limit on the bodies of all in-flight requests, and on their responses. */
export const BODY_BYTES_DEFAULT: number = 256 * 1024 * 1024;
