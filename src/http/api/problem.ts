/**
 * Errors of the data API: the table that maps error codes to HTTP statuses, and the response body
 * (`application/problem+json`, RFC 9457).
 *
 * `outcome` states whether data was changed (`unknown` if it may have been), so clients never need to infer
 * that from the status.
 */

import { CodedError, type ErrorCode, type Outcome } from '../../base/errors.ts';
import { CursorExpired, FeedOff } from '../../node/api/changes.ts';

interface ProblemKind {
  readonly status: number;
  readonly title: string;
  /** The same request may succeed later or on another node. */
  readonly retryable?: true;
}

/**
 * The status and title of every code, and whether a retry can help. docs/reference/http.md has the same
 * table.
 */
const kinds = {
  'quorum-unreachable': { status: 503, title: 'Quorum unreachable', retryable: true },
  'deadline-exceeded': { status: 504, title: 'The quorum did not answer in time', retryable: true },
  overloaded: { status: 503, title: 'The node is overloaded', retryable: true },
  unavailable: { status: 503, title: 'The node is unavailable', retryable: true },
  'pair-too-large': { status: 413, title: 'Key and value are too large' },
  'clock-offset': { status: 503, title: 'Clock skew exceeds the limit', retryable: true },
  'storage-failed': { status: 500, title: 'Storage failed', retryable: true },
  'storage-full': { status: 507, title: 'Storage is full', retryable: true },
  corrupt: { status: 500, title: 'Stored data is corrupt', retryable: true },
  protocol: { status: 502, title: 'Invalid reply from a peer', retryable: true },
  straggler: { status: 503, title: 'The write arrived too late', retryable: true },
  unsupported: { status: 503, title: 'A peer does not support this operation', retryable: true },
  siblings: { status: 409, title: 'The key has several siblings' },
  'siblings-full': { status: 409, title: 'The key has reached the sibling limit' },
  invalid: { status: 400, title: 'Invalid request' },
  'not-found': { status: 404, title: 'No such key' },
  'no-such-page': { status: 404, title: 'No such page' },
  'no-such-path': { status: 404, title: 'The value has no such path' },
  'method-not-allowed': { status: 405, title: 'Method not allowed' },
  'precondition-failed': { status: 412, title: 'Precondition failed' },
  'idempotency-key-reused': { status: 422, title: 'The idempotency key belongs to another request' },
  'not-acceptable': { status: 406, title: 'No acceptable media type for the value' },
  'wrong-type': { status: 409, title: 'The key holds another type' },
  'patch-failed': { status: 409, title: 'The patch does not fit the value' },
  'feed-off': { status: 409, title: 'The change feed is off' },
  'cursor-expired': { status: 410, title: 'Changes after the cursor have been dropped' },
  unauthorized: { status: 401, title: 'Authentication required' },
  forbidden: { status: 403, title: 'Permission denied' },
  'protected-mode': { status: 403, title: 'Without a password, only local clients are served' },
  'tls-required': { status: 426, title: 'TLS required' },
  'host-refused': { status: 421, title: 'Unknown host name' },
  'origin-refused': { status: 403, title: 'Requests from other sites are refused' },
  'body-too-large': { status: 413, title: 'The body is too large' },
  'answer-too-large': { status: 413, title: 'The response is too large' },
  'unsupported-media-type': { status: 415, title: 'Unsupported media type' },
  'request-timeout': { status: 408, title: 'The request did not arrive in time', retryable: true },
  'headers-too-large': { status: 431, title: 'The headers are too large' },
  internal: { status: 500, title: 'Internal server error' },
} as const;

/** The codes of `src/base/errors.ts`, and those that are specific to HTTP. */
export type ProblemCode = keyof typeof kinds;

export const PROBLEM_KINDS: Readonly<Record<ProblemCode | ErrorCode, ProblemKind>> = kinds;

export const PROBLEM_TYPE = 'application/problem+json';

/** The value of `Retry-After`. */
const retryAfterSeconds = 1;

/** A failed operation of a transaction: its zero-based index and the reason. */
export interface FailedOperation {
  readonly operation: number;
  readonly detail: string;
}

/** The error that HTTP handlers throw: a code from the table, with a message for this occurrence. */
export class Problem extends Error {
  readonly code: ProblemCode;
  readonly outcome: Outcome;
  /** Additional response headers. */
  readonly headers: Readonly<Record<string, string>>;
  readonly failed: readonly FailedOperation[] | undefined;

  constructor(
    code: ProblemCode,
    detail: string,
    outcome: Outcome = 'none',
    headers: Readonly<Record<string, string>> = {},
    failed?: readonly FailedOperation[],
  ) {
    super(detail);
    this.code = code;
    this.outcome = outcome;
    this.headers = headers;
    this.failed = failed;
  }
}

/** Returns the error for a write that is refused before it has any effect. */
export function notWritten(code: ProblemCode, reason: string): Problem {
  return new Problem(code, `${reason}; nothing was written`, 'fail');
}

/** Like `notWritten`, for any request. For a read, `withRequestOutcome` corrects the outcome. */
export function notDone(code: ProblemCode, reason: string): Problem {
  return new Problem(code, `${reason}; nothing was done`, 'fail');
}

/** The body of an error response. */
export interface ProblemBody {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail: string;
  readonly code: ProblemCode;
  /**
   * `fail`: nothing was or will be written. `unknown`: the write may have been applied. `none`: the request
   * was a read.
   */
  readonly outcome: Outcome;
  /** True if retrying the request is safe and may succeed. */
  readonly retryable: boolean;
  readonly failed?: readonly FailedOperation[];
}

/** @param idempotent whether the request may be retried after an `unknown` outcome */
export function problemBody(
  { code, outcome, message, failed }: Pick<Problem, 'code' | 'outcome' | 'message'> & Partial<Problem>,
  idempotent: boolean,
): ProblemBody {
  const { status, title, retryable = false } = PROBLEM_KINDS[code];
  return {
    type: `urn:dure:problem:${code}`,
    title,
    status,
    detail: message,
    code,
    outcome,
    retryable: retryable && (outcome !== 'unknown' || idempotent),
    ...(failed === undefined ? {} : { failed }),
  };
}

/**
 * Adjusts a problem's outcome to the request: it is always `none` for a read, and `none` becomes `fail` for a
 * write.
 */
export function withRequestOutcome(problem: Problem, isRead: boolean): Problem {
  const outcome = isRead ? 'none' : problem.outcome === 'none' ? 'fail' : problem.outcome;
  if (outcome === problem.outcome) return problem;
  return new Problem(problem.code, problem.message, outcome, problem.headers, problem.failed);
}

/** Returns the headers of an error response, except `Content-Type`. */
export function problemHeaders(
  problem: Pick<Problem, 'code' | 'outcome'> & Partial<Problem>,
): Readonly<Record<string, string>> {
  const isTemporary = PROBLEM_KINDS[problem.code].status === 503 || problem.code === 'storage-full';
  return {
    'dure-outcome': problem.outcome,
    ...(isTemporary ? { 'retry-after': String(retryAfterSeconds) } : {}),
    ...problem.headers,
  };
}

/** Converts an error into a problem. Returns undefined for an unexpected error, which is a bug. */
export function problemOf(error: unknown): Problem | undefined {
  if (error instanceof Problem) return error;
  if (error instanceof FeedOff) return new Problem('feed-off', error.message);
  if (error instanceof CursorExpired) return new Problem('cursor-expired', error.message);
  if (error instanceof CodedError) return new Problem(error.code, error.message, error.outcome);
  const { code, statusCode, message } = error as { code?: string; statusCode?: number; message?: string };
  switch (code) {
    case 'FST_ERR_CTP_BODY_TOO_LARGE':
      return notDone('body-too-large', 'the body exceeds the size limit of this route');
    case 'FST_ERR_CTP_INVALID_MEDIA_TYPE':
      return notDone('unsupported-media-type', 'the content-type is malformed');
    case 'FST_ERR_CTP_INVALID_CONTENT_LENGTH':
      return notDone('invalid', 'the length of the body does not match content-length');
    default:
      // Any other client error that Fastify detects has a 4xx status.
      if (statusCode !== undefined && statusCode >= 400 && statusCode < 500) {
        return notDone('invalid', `${message ?? 'the request cannot be understood'}`);
      }
      return undefined;
  }
}
