/**
 * Run-time validation of option names. TypeScript checks for excess properties only in object literals, and
 * JavaScript never does. Without this check a misspelled option would be ignored, and `{ ttl: 5 }` would
 * store a value forever.
 */

import { invalid } from './errors.ts';

/** The valid option names of a method, and what error messages call that method. */
export interface Names {
  readonly of: string;
  readonly known: ReadonlySet<string>;
}

function names(of: string, ...known: readonly string[]): Names {
  return { of, known: new Set(known) };
}

// All calls share one list: a TTL is harmless on a get, and `update` passes its options on to `put`.
const call = ['signal', 'deadlineMs', 'consistency', 'merge', 'fresh', 'context', 'ttlMs', 'repeat'];

export const CALL_NAMES: Names = names('a call', ...call);
export const SCAN_NAMES: Names = names('scan', 'prefix', 'count', 'signal', 'deadlineMs');
export const LINE_NAMES: Names = names(
  'a batch operation',
  ...['get', 'put', 'delete', 'value', 'ttlMs', 'context'],
);
export const STEP_NAMES: Names = names(
  'an operation of a transaction',
  ...['get', 'put', 'delete', 'increment', 'check', 'value', 'ttlMs', 'by', 'exists', 'context'],
  ...['set', 'unset', 'field', 'push', 'shift', 'add', 'remove'],
);
export const COLLECTION_NAMES: Names = names('a collection', 'codec');
const wait = ['waitMs', 'signal', 'consistency'];
export const TAKE_NAMES: Names = names('take', 'from', ...wait);
export const MOVE_NAMES: Names = names('move', 'from', 'to', ...wait);
export const TAKE_RANKED_NAMES: Names = names('take', 'order', ...wait);
export const RANGE_NAMES: Names = names(
  'entries',
  ...['order', 'min', 'max', 'offset', 'limit', 'from', 'to', 'signal', 'deadlineMs', 'consistency'],
);
export const ADD_NAMES: Names = names('add', 'maxLength', 'repeat', 'signal', 'deadlineMs', 'consistency');
export const FOLLOW_NAMES: Names = names('follow', 'after', 'signal', 'consistency');
export const CONSUME_NAMES: Names = names('consume', 'claimAfterMs', 'begin', 'signal', 'consistency');
export const LOCK_NAMES: Names = names('lock', 'ttlMs', 'waitMs', 'signal');
export const SPACE_NAMES: Names = names(
  'a space',
  ...['codec', 'merge', 'consistency', 'ttlMs', 'repeatWrites'],
);
export const CONSISTENCY_NAMES: Names = names('consistency', 'preset', 'r', 'w', 'quorum', 'conflicts');
export const CONNECT_NAMES: Names = names(
  'connect',
  ...[
    'nodes',
    'user',
    'password',
    'tls',
    'database',
    'codec',
    'merge',
    'consistency',
    'repeatWrites',
    'deadlineMs',
    'retryBudget',
  ],
  ...['nearCache', 'routing', 'connectionsPerNode', 'callsMax', 'inFlightMax', 'outboxBytesMax'],
  ...[
    'connectTimeoutMs',
    'pingIntervalMs',
    'silenceMsMax',
    'topologyRefreshMs',
    'clientName',
    'dial',
    'random',
  ],
);
export const TOPICS_NAMES: Names = names('a subscription', 'channels', 'patterns');
export const SUBSCRIBE_NAMES: Names = names(
  'subscribe',
  ...['codec', 'signal', 'deadlineMs', 'onGap', 'waitingBytesMax'],
);
export const PUBLISH_NAMES: Names = names('publish', 'codec', 'signal', 'deadlineMs');
export const SCRIPT_NAMES: Names = names(
  'defineScript',
  ...['lua', 'function', 'keys', 'read', 'isReadOnly'],
);
export const BUDGET_NAMES: Names = names('retryBudget', 'share', 'reserve', 'attemptsMax');
export const NEAR_CACHE_NAMES: Names = names('nearCache', ...['entriesMax', 'bytesMax', 'ttlMs', 'tracking']);

/**
 * Validates the option names in `given`.
 * @throws DureError `invalid` for an unknown name, or if `given` is not an object
 */
export function checkNames(given: object | undefined, { of, known }: Names): void {
  if (given === undefined) return;
  if (given === null || typeof given !== 'object') throw invalid(`${of} takes an object with options`);
  for (const name in given) {
    if (known.has(name)) continue;
    throw invalid(`\`${name}\` is not an option of ${of}: expected ${[...known].join(', ')}`);
  }
}
