/**
 * Errors of the data API: the table that maps error codes to HTTP statuses, and the response body
 * (`application/problem+json`, RFC 9457).
 *
 * `outcome` states whether data was changed (`unknown` if it may have been), so clients never need to infer
 * that from the status.
 */

import { CodedError, type ErrorCode, type Outcome } from '../../base/errors.ts';
import { CursorExpired, FeedOff } from '../../node/api/changes.ts';

/** HTTP-specific error codes, in addition to those in `src/base/errors.ts`. */
export type HttpCode =
  | 'not-found'
  | 'no-such-page'
  | 'no-such-path'
  | 'patch-failed'
  | 'method-not-allowed'
  | 'precondition-failed'
  | 'idempotency-key-reused'
  | 'not-acceptable'
  | 'wrong-type'
  | 'feed-off'
  | 'cursor-expired'
  | 'unauthorized'
  | 'forbidden'
  | 'protected-mode'
  | 'tls-required'
  | 'host-refused'
  | 'origin-refused'
  | 'body-too-large'
  | 'answer-too-large'
  | 'unsupported-media-type'
  | 'request-timeout'
  | 'headers-too-large';

export type ProblemCode = ErrorCode | HttpCode;

interface ProblemKind {
  readonly status: number;
  readonly title: string;
  /** The same request may succeed later or on another node. */
  readonly retryable: boolean;
}

function kind(status: number, title: string, retryable = false): ProblemKind {
  return { status, title, retryable };
}

/**
 * The status and title of every code, and whether a retry can help. docs/reference/http.md has the same
 * table.
 */
export const PROBLEM_KINDS: Readonly<Record<ProblemCode, ProblemKind>> = {
  'quorum-unreachable': kind(503, 'Quorum unreachable', true),
  'deadline-exceeded': kind(504, 'The quorum did not answer in time', true),
  overloaded: kind(503, 'The node is overloaded', true),
  unavailable: kind(503, 'The node is unavailable', true),
  'pair-too-large': kind(413, 'Key and value are too large'),
  'clock-offset': kind(503, 'Clock skew exceeds the limit', true),
  'storage-failed': kind(500, 'Storage failed', true),
  'storage-full': kind(507, 'Storage is full', true),
  corrupt: kind(500, 'Stored data is corrupt', true),
  protocol: kind(502, 'Invalid reply from a peer', true),
  straggler: kind(503, 'The write arrived too late', true),
  unsupported: kind(503, 'A peer does not support this operation', true),
  siblings: kind(409, 'The key has several siblings'),
  'siblings-full': kind(409, 'The key has reached the sibling limit'),
  invalid: kind(400, 'Invalid request'),
  'not-found': kind(404, 'No such key'),
  'no-such-page': kind(404, 'No such page'),
  'no-such-path': kind(404, 'The value has no such path'),
  'method-not-allowed': kind(405, 'Method not allowed'),
  'precondition-failed': kind(412, 'Precondition failed'),
  'idempotency-key-reused': kind(422, 'The idempotency key belongs to another request'),
  'not-acceptable': kind(406, 'No acceptable media type for the value'),
  'wrong-type': kind(409, 'The key holds another type'),
  'patch-failed': kind(409, 'The patch does not fit the value'),
  'feed-off': kind(409, 'The change feed is off'),
  'cursor-expired': kind(410, 'Changes after the cursor have been dropped'),
  unauthorized: kind(401, 'Authentication required'),
  forbidden: kind(403, 'Permission denied'),
  'protected-mode': kind(403, 'Without a password, only local clients are served'),
  'tls-required': kind(426, 'TLS required'),
  'host-refused': kind(421, 'Unknown host name'),
  'origin-refused': kind(403, 'Requests from other sites are refused'),
  'body-too-large': kind(413, 'The body is too large'),
  'answer-too-large': kind(413, 'The response is too large'),
  'unsupported-media-type': kind(415, 'Unsupported media type'),
  'request-timeout': kind(408, 'The request did not arrive in time', true),
  'headers-too-large': kind(431, 'The headers are too large'),
  internal: kind(500, 'Internal server error'),
};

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
  const { status, title, retryable } = PROBLEM_KINDS[code];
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
