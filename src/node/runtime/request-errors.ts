/** The errors with which requests end on any path, and their outcomes. */

import { CodedError, type ErrorCode } from '../../base/errors.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeContext } from './context.ts';
import type { InFlightRequests } from './in-flight-requests.ts';

interface QuorumErrorLane {
  readonly node: NodeContext;
  readonly topology: Topology;
}

/**
 * Returns the code to send to a peer for a row that was not stored. If the disk filled up during a write
 * batch, the row may be stored anyway, so the peer must not treat that as a definite refusal.
 */
export function refusalCode(error: CodedError): ErrorCode {
  return error.code === 'storage-full' && error.outcome === 'unknown' ? 'storage-failed' : error.code;
}

/**
 * Returns the error for an unreachable quorum. `outcome`, not the message, says what happened to the data.
 * @param notReady the number of reachable replicas that may not answer, because they are starting or
 *   rebuilding
 */
export function quorumError(
  lane: QuorumErrorLane,
  operation: 'read' | 'write',
  have: number,
  needed: number,
  outcome: 'fail' | 'unknown' | 'none',
  notReady = 0,
): CodedError {
  lane.node.counters.failuresQuorum++;
  return new CodedError(
    'quorum-unreachable',
    outcome,
    quorumMessage(lane, operation, have, needed, notReady),
  );
}

function quorumMessage(
  { topology }: QuorumErrorLane,
  operation: 'read' | 'write',
  have: number,
  needed: number,
  notReady = 0,
): string {
  let message = `only ${have} of ${topology.read.listLength} replicas of this key can `;
  if (notReady === 0) {
    message += `be reached and the ${operation} needs ${needed}`;
  } else {
    const [are, they] = notReady === 1 ? ['is', 'it is'] : ['are', 'they are'];
    message +=
      `answer and the ${operation} needs ${needed}; ${notReady} more ${are} reachable but not ready: ` +
      `${they} starting, or rebuilding after data loss`;
  }
  return message;
}

/** Returns the error for a request that timed out or was aborted by shutdown. */
export function deadlineError(
  context: NodeContext & { readonly inFlight: InFlightRequests },
  operation: string,
  outcome: 'fail' | 'unknown' | 'none',
): CodedError {
  context.counters.failuresDeadline++;
  if (context.inFlight.closed) {
    return new CodedError('unavailable', outcome, `this node stopped before the ${operation} was done`);
  }
  return new CodedError('deadline-exceeded', outcome, `the ${operation} did not finish in time`);
}

/**
 * Turns the error of a request's last attempt into the error of the request. That attempt may have written nothing while an
 * earlier one took effect, and the client must then not be told that nothing was written.
 * @param isInDoubt an earlier attempt may have been executed
 */
export function withOutcome(error: CodedError, isReadOnly: boolean, isInDoubt: boolean): CodedError {
  const { code, outcome, message } = error;
  if (isReadOnly) return outcome === 'none' ? error : new CodedError(code, 'none', asRead(message));
  if (!isInDoubt || outcome === 'unknown') return error;
  return new CodedError(code, 'unknown', message.replace(nothingDonePattern, ''));
}

const nothingDonePattern = /; nothing was (?:written|done)\b.*$/;

/** Rewords the message of an update batch or a leader for a request that only reads. */
function asRead(message: string): string {
  return message.replace(/\bthe (?:write|update)\b/, 'the read').replace('; nothing was written', '');
}
