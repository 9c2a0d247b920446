/**
 * Run-time validation of option names. TypeScript checks for excess properties only in object literals, and
 * JavaScript never does. Without this check a misspelled option would be ignored, and `{ ttl: 5 }` would
 * store a value forever.
 */

import { invalid } from './errors.ts';

/** The valid option names of a method, and what error messages call that method. */
export interface OptionNames {
  readonly of: string;
  readonly known: ReadonlySet<string>;
}

function names(of: string, ...known: readonly string[]): OptionNames {
  return { of, known: new Set(known) };
}

// All calls share one list: a TTL is harmless on a get, and `update` passes its options on to `put`.
const call = ['signal', 'deadlineMs', 'consistency', 'merge', 'fresh', 'context', 'ttlMs', 'repeat'];

export const CALL_NAMES: OptionNames = names('a call', ...call);
export const UPDATE_NAMES: OptionNames = names('update', ...call, 'keepTtl');
export const OBJECT_CHANGE_NAMES: OptionNames = names(
  'a change of an object',
  'signal',
  'deadlineMs',
  'consistency',
  'repeat',
);
export const SCAN_NAMES: OptionNames = names('scan', 'prefix', 'count', 'signal', 'deadlineMs');
export const BATCH_OPERATION_NAMES: OptionNames = names(
  'a batch operation',
  'get',
  'put',
  'delete',
  'value',
  'ttlMs',
  'context',
);
export const STEP_NAMES: OptionNames = names(
  'an operation of a transaction',
  'get',
  'put',
  'delete',
  'increment',
  'check',
  'value',
  'ttlMs',
  'keepTtl',
  'by',
  'exists',
  'context',
  'set',
  'unset',
  'field',
  'push',
  'shift',
  'add',
  'remove',
);
export const COLLECTION_NAMES: OptionNames = names('a collection', 'codec');
const wait = ['waitMs', 'signal', 'consistency'];
export const TAKE_NAMES: OptionNames = names('take', 'from', ...wait);
export const MOVE_NAMES: OptionNames = names('move', 'from', 'to', ...wait);
export const TAKE_RANKED_NAMES: OptionNames = names('take', 'order', ...wait);
export const RANGE_NAMES: OptionNames = names(
  'entries',
  'order',
  'min',
  'max',
  'offset',
  'limit',
  'from',
  'to',
  'signal',
  'deadlineMs',
  'consistency',
);
export const ADD_NAMES: OptionNames = names(
  'add',
  'maxLength',
  'repeat',
  'signal',
  'deadlineMs',
  'consistency',
);
export const FOLLOW_NAMES: OptionNames = names('follow', 'after', 'signal', 'consistency');
export const CHANGES_NAMES: OptionNames = names('changes.follow', 'after', 'signal', 'idleMs');
export const CONSUME_NAMES: OptionNames = names('consume', 'claimAfterMs', 'begin', 'signal', 'consistency');
export const LOCK_NAMES: OptionNames = names('lock', 'ttlMs', 'waitMs', 'signal');
export const SPACE_NAMES: OptionNames = names(
  'a space',
  'codec',
  'merge',
  'consistency',
  'ttlMs',
  'repeatWrites',
  'documents',
);
export const CONSISTENCY_NAMES: OptionNames = names(
  'consistency',
  'preset',
  'r',
  'w',
  'quorum',
  'leaderless',
  'conflicts',
);
export const CONNECT_NAMES: OptionNames = names(
  'connect',
  'nodes',
  'fallbackSites',
  'user',
  'password',
  'tls',
  'database',
  'codec',
  'merge',
  'consistency',
  'repeatWrites',
  'requestIds',
  'deadlineMs',
  'retryBudget',
  'nearCache',
  'routing',
  'connectionsPerNode',
  'callsMax',
  'inFlightMax',
  'outboxBytesMax',
  'connectTimeoutMs',
  'pingIntervalMs',
  'silenceMsMax',
  'topologyRefreshMs',
  'clientName',
  'dial',
  'random',
);
export const TOPICS_NAMES: OptionNames = names('a subscription', 'channels', 'patterns');
export const SUBSCRIBE_NAMES: OptionNames = names(
  'subscribe',
  'codec',
  'signal',
  'deadlineMs',
  'onGap',
  'waitingBytesMax',
);
export const PUBLISH_NAMES: OptionNames = names('publish', 'codec', 'signal', 'deadlineMs');
export const SCRIPT_NAMES: OptionNames = names(
  'defineScript',
  'lua',
  'function',
  'keys',
  'read',
  'isReadOnly',
);
export const BUDGET_NAMES: OptionNames = names('retryBudget', 'share', 'reserve', 'attemptsMax');
export const NEAR_CACHE_NAMES: OptionNames = names(
  'nearCache',
  'entriesMax',
  'bytesMax',
  'ttlMs',
  'tracking',
);

/**
 * Validates the option names in `given`.
 * @throws DureError `invalid` for an unknown name, or if `given` is not an object
 */
export function checkOptionNames(given: object | undefined, { of, known }: OptionNames): void {
  if (given === undefined) return;
  if (given === null || typeof given !== 'object') throw invalid(`${of} takes an object with options`);
  for (const name in given) {
    if (known.has(name)) continue;
    throw invalid(`\`${name}\` is not an option of ${of}: expected ${[...known].join(', ')}`);
  }
}
