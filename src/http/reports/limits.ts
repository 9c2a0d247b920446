/** The defaults and limits of the reports' parameters, which the command line shares. */

export const REPORT_DEFAULTS = {
  depth: 1,
  separators: ':/',
  limit: 20,
  topSeconds: 2,
  usageSeconds: 5,
} as const;

/** With the time for a retry at other replicas, `seconds` stays below the HTTP server's timeout for inactive sockets. */
export const REPORT_LIMITS = {
  depth: 8,
  limit: 500,
  seconds: 25,
  prefixLength: 2048,
  separators: /^[ -~]{1,32}$/ as RegExp,
} as const;

/** How long a node waits for a member beyond the time of sampling, in milliseconds. */
export const MEMBER_GRACE_MS = 3000;

/** The most reports of each kind for which a node samples at once. */
export const SAMPLINGS_MAX = 8;

/** Returns how long a client should wait for a report: for a member that hangs, and then for the replica that replaces it. */
export function reportTimeoutMs(seconds: number): number {
  return (seconds + 3) * 1000 + 2 * MEMBER_GRACE_MS;
}
