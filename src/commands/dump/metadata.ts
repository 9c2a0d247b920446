/**
 * Metadata of the commands that move values between servers. `src/commands/core/command.ts` documents the
 * fields.
 */

import type { CommandSpec } from '../core/command.ts';

const restore = {
  arity: -4,
  keys: { first: 1, last: 1, step: 1, flags: 'OW update' },
  categories: 'keyspace write slow dangerous',
  complexity: 'O(N*log(N)) where N is the number of elements',
  syntax: 'key ttl:integer serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency:integer]',
  order: 'update',
} as const;

export const DUMPS_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'dump',
    arity: 2,
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    categories: 'keyspace read slow',
    group: 'generic',
    since: '2.6.0',
    summary: 'Return the value of a key in the format of Redis',
    complexity: 'O(N) where N is the length of the value',
    syntax: 'key',
    order: 'read',
    differs:
      'Redis 5 and later and Valkey restore it; a stream needs Redis 7. Two kinds of values have no payload that all servers accept, and `DURE.DUMP` writes them for a given server: a hash with fields that expire restores only in Redis 7.4 and later, and Redis 8.8 and Valkey 9 refuse a stream with a field or value of exactly 16,378 or 2,097,146 bytes. The bytes differ from those of Redis for the same value.',
  },
  {
    name: 'dure.dump',
    arity: 4,
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    categories: 'keyspace read slow',
    group: 'dure',
    since: '0.1.0',
    summary: 'Return the value of a key in the format that a given version of Redis or Valkey restores',
    complexity: 'O(N) where N is the length of the value',
    syntax: 'key (server=REDIS|VALKEY) version',
    order: 'read',
    differs:
      'As DUMP, for the server that will restore the payload: `DURE.DUMP cart VALKEY 9.1.0`. Give its true version, because a payload for another version can crash it. A hash with fields that expire is refused for Redis before 7.4 and Valkey before 9.0.',
  },
  {
    ...restore,
    name: 'restore',
    flags: 'write denyoom',
    group: 'generic',
    since: '2.6.0',
    summary: 'Create a key from what DUMP gave, here or at a Redis',
    differs:
      'Takes what Redis 5 to 8.8 and Valkey dump, but no values of modules. `IDLETIME` and `FREQ` are read and not kept.',
  },
  {
    ...restore,
    name: 'restore-asking',
    flags: 'write denyoom asking',
    group: 'server',
    since: '3.0.0',
    summary: 'The same as RESTORE: a node of a Redis Cluster sends it for MIGRATE',
  },
  {
    name: 'migrate',
    arity: -6,
    flags: 'write',
    tips: 'nondeterministic_output',
    categories: 'keyspace write slow dangerous',
    group: 'generic',
    since: '2.6.0',
    summary: 'Move keys to another server',
    complexity: 'O(1)',
    syntax: 'host port:integer key destination-db timeout [COPY] [REPLACE] [AUTH password] [KEYS key]...',
    order: 'free',
    refusal:
      'a node sends no keys to other servers: RESTORE there what DUMP gives here; the MIGRATE of a Redis brings keys here',
  },
];
