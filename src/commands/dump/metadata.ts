/**
 * Metadata of the commands that move values between servers. `src/commands/table/command.ts` documents the
 * fields.
 */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

const restore = {
  keys: { first: 1, last: 1, step: 1, flags: 'OW update' },
  complexity: 'O(N*log(N)) where N is the number of elements',
  syntax: 'key ttl:integer serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency:integer]',
  categories: 'keyspace write slow dangerous',
} as const;

export const DUMP_COMMANDS: readonly CommandSpec[] = commandFamily('generic', [
  {
    name: 'dump',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.6.0',
    summary: 'Return the value of a key in the Redis serialization format',
    complexity: 'O(N) where N is the length of the value',
    syntax: 'key',
    differs:
      'Redis 5 and later and Valkey can restore the payload; a stream needs Redis 7. The bytes differ from what Redis produces for the same value. Two kinds of values have no payload that every server accepts, so use `DURE.DUMP` for them: a hash with field expiry restores only on Redis 7.4 and later, and Redis 8.8 and Valkey 9 reject a stream with a field or value of exactly 16,378 or 2,097,146 bytes.',
  },
  {
    name: 'dure.dump',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    categories: 'keyspace read slow',
    family: 'dure',
    since: '0.1.0',
    summary: 'Return the value of a key in the format that a given version of Redis or Valkey restores',
    complexity: 'O(N) where N is the length of the value',
    syntax: 'key (server=REDIS|VALKEY) version',
    differs:
      'Like `DUMP`, for the server that will restore the payload: `DURE.DUMP cart VALKEY 9.1.0`. Give its actual version, because a payload for another version can crash it. A hash with field expiry is rejected for Redis before 7.4 and Valkey before 9.0.',
  },
  {
    ...restore,
    name: 'restore',
    flags: 'write denyoom',
    since: '2.6.0',
    summary: 'Create a key from a DUMP payload of Dure or Redis',
    differs:
      'Accepts payloads from Redis 5 to 8.12 and Valkey up to 9.2, except types that Dure lacks. Of module values it accepts JSON documents, but not in the binary encoding of Redis 8.8. `IDLETIME` and `FREQ` are validated and ignored. A linearizable key, as under the default policy, is restored atomically, or the command is refused. The limit is 64 MiB of uncompressed names and values, counting 12 more bytes for each element (34 in a list), and about 250,000 short elements for each GiB of the memory budget; `dure import` has neither limit. Under other policies, outside MULTI and scripts, a collection of more than 10,000 elements or 4 MiB is validated and then written in steps. Until the last step, other clients see it incomplete, with an expiry in the year 10889. After a failure the incomplete key is deleted; if that fails too, the reply is `UNKNOWN`. `REPLACE` deletes the old value with the first step.',
  },
  {
    ...restore,
    name: 'restore-asking',
    flags: 'write denyoom asking',
    family: 'server',
    since: '3.0.0',
    summary: 'An alias of RESTORE, which Redis Cluster nodes send during MIGRATE',
  },
  {
    name: 'migrate',
    flags: 'write',
    tips: 'nondeterministic_output',
    categories: 'keyspace write slow dangerous',
    since: '2.6.0',
    summary: 'Move keys to another server',
    complexity: 'O(1)',
    syntax: 'host port:integer key destination-db timeout [COPY] [REPLACE] [AUTH password] [KEYS key]...',
    order: 'free',
    refusal:
      'MIGRATE is not supported: use DUMP here and RESTORE on the target; MIGRATE on a Redis server can move keys into Dure',
  },
]);
