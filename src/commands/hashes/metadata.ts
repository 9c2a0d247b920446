/** Metadata of the hash commands. The fields are described in `src/commands/table/command.ts`. */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

/** HEXPIRE and its variants. */
const setFieldExpiry = {
  flags: 'write denyoom fast',
  keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
  since: '7.4.0',
  complexity: 'O(N) where N is the number of specified fields',
  event: null,
} as const;

/** HTTL and its variants. */
const getFieldExpiry = {
  flags: 'readonly fast',
  keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
  since: '7.4.0',
  complexity: 'O(N) where N is the number of specified fields',
  syntax: 'key (fields=FIELDS numfields:integer field...)',
} as const;

/** HGETALL, HKEYS and HVALS. */
const readAll = {
  flags: 'readonly',
  tips: 'nondeterministic_output_order',
  keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
  since: '2.0.0',
  complexity: 'O(N) where N is the size of the hash',
  syntax: 'key',
} as const;

export const HASHES_COMMANDS: readonly CommandSpec[] = commandFamily('hash', [
  {
    name: 'hset',
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '2.0.0',
    summary: 'Set the string value of a hash field',
    complexity:
      'O(1) for each field/value pair added, so O(N) to add N field/value pairs when the command is called with multiple field/value pairs',
    syntax: 'key (data=field value)...',
  },
  {
    name: 'hsetnx',
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW insert' },
    since: '2.0.0',
    summary: 'Set the value of a hash field, only if the field does not exist',
    complexity: 'O(1)',
    syntax: 'key field value',
    event: 'hset',
  },
  {
    name: 'hmset',
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '2.0.0',
    summary: 'Set multiple hash fields to multiple values',
    complexity: 'O(N) where N is the number of fields being set',
    syntax: 'key (data=field value)...',
    event: 'hset',
  },
  {
    name: 'hget',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.0.0',
    summary: 'Get the value of a hash field',
    complexity: 'O(1)',
    syntax: 'key field',
  },
  {
    name: 'hmget',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.0.0',
    summary: 'Get the values of all the given hash fields',
    complexity: 'O(N) where N is the number of fields being requested',
    syntax: 'key field...',
    differs: 'The reply is limited to 32 MiB.',
  },
  {
    ...readAll,
    name: 'hgetall',
    summary: 'Get all the fields and values in a hash',
    differs:
      'Fields are always returned in byte order. Redis returns the fields of a small hash in insertion order.',
  },
  {
    name: 'hdel',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '2.0.0',
    summary: 'Delete one or more hash fields',
    complexity: 'O(N) where N is the number of fields to be removed',
    syntax: 'key field...',
  },
  {
    name: 'hlen',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '2.0.0',
    summary: 'Get the number of fields in a hash',
    complexity: 'O(1)',
    syntax: 'key',
  },
  {
    name: 'hexists',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '2.0.0',
    summary: 'Determine if a hash field exists',
    complexity: 'O(1)',
    syntax: 'key field',
  },
  {
    ...readAll,
    name: 'hkeys',
    summary: 'Get all the fields in a hash',
  },
  {
    ...readAll,
    name: 'hvals',
    summary: 'Get all the values in a hash',
  },
  {
    name: 'hincrby',
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access update' },
    since: '2.0.0',
    summary: 'Increment the integer value of a hash field by the given number',
    complexity: 'O(1)',
    syntax: 'key field increment',
  },
  {
    name: 'hincrbyfloat',
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access update' },
    since: '2.6.0',
    summary: 'Increment the float value of a hash field by the given amount',
    complexity: 'O(1)',
    syntax: 'key field increment:double',
    differs: 'Hexadecimal numbers (`0x10`) are rejected.',
  },
  {
    name: 'hstrlen',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '3.2.0',
    summary: 'Get the length of the value of a hash field',
    complexity: 'O(1)',
    syntax: 'key field',
  },
  {
    name: 'hrandfield',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '6.2.0',
    summary: 'Get one or multiple random fields from a hash',
    complexity: 'O(N) where N is the number of fields returned',
    syntax: 'key [options=count [WITHVALUES]]',
    differs:
      'With a negative count the reply is limited to 1,048,576 fields and 16 MiB; a larger one fails with `out of range`.',
  },
  {
    name: 'hscan',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '2.8.0',
    summary: 'Incrementally iterate hash fields and associated values',
    complexity:
      'O(1) for every call. O(N) for a complete iteration, including enough command calls for the cursor to return back to 0. N is the number of elements inside the collection',
    syntax: 'key cursor [MATCH pattern] [COUNT count] [NOVALUES]',
  },
  {
    ...setFieldExpiry,
    name: 'hexpire',
    summary: 'Set expiry for hash field using relative time to expire (seconds)',
    syntax: 'key seconds [condition=NX|XX|GT|LT] (fields=FIELDS numfields:integer field...)',
    differs: 'An expired field is immediately invisible to `HLEN` and `HDEL`.',
  },
  {
    ...setFieldExpiry,
    name: 'hpexpire',
    summary: 'Set expiry for hash field using relative time to expire (milliseconds)',
    syntax: 'key milliseconds [condition=NX|XX|GT|LT] (fields=FIELDS numfields:integer field...)',
  },
  {
    ...setFieldExpiry,
    name: 'hexpireat',
    summary: 'Set expiry for hash field using an absolute Unix timestamp (seconds)',
    syntax: 'key unix-time-seconds [condition=NX|XX|GT|LT] (fields=FIELDS numfields:integer field...)',
  },
  {
    ...setFieldExpiry,
    name: 'hpexpireat',
    summary: 'Set expiry for hash field using an absolute Unix timestamp (milliseconds)',
    syntax: 'key unix-time-milliseconds [condition=NX|XX|GT|LT] (fields=FIELDS numfields:integer field...)',
  },
  {
    name: 'hpersist',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '7.4.0',
    summary: 'Removes the expiration time for each specified field',
    complexity: 'O(N) where N is the number of specified fields',
    syntax: 'key (fields=FIELDS numfields:integer field...)',
  },
  {
    name: 'hgetex',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access update' },
    since: '8.0.0',
    summary: 'Get the values of fields, and optionally set their expiration',
    complexity: 'O(N) where N is the number of specified fields',
    syntax:
      'key [expiration=EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|PERSIST] (fields=FIELDS numfields:integer field...)',
    event: null,
    differs: 'A reply with more than 32 MiB of values is rejected.',
  },
  {
    name: 'hsetex',
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '8.0.0',
    summary: 'Set the values of fields, and optionally their expiration',
    complexity: 'O(N) where N is the number of specified fields',
    syntax:
      'key [key-condition=NX|XX] [condition=FNX|FXX] [expiration=EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL] (fields=FIELDS numfields:integer (data=field value)...)',
    event: null,
  },
  {
    name: 'hgetdel',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access delete' },
    since: '8.0.0',
    summary: 'Get the values of fields and delete the fields',
    complexity: 'O(N) where N is the number of specified fields',
    syntax: 'key (fields=FIELDS numfields:integer field...)',
    event: 'hdel',
    differs: 'A reply with more than 32 MiB of values is rejected.',
  },
  {
    ...getFieldExpiry,
    name: 'httl',
    summary: 'Returns the TTL in seconds of a hash field',
  },
  {
    ...getFieldExpiry,
    name: 'hpttl',
    summary: 'Returns the TTL in milliseconds of a hash field',
  },
  {
    ...getFieldExpiry,
    name: 'hexpiretime',
    summary: 'Returns the expiration time of a hash field as a Unix timestamp, in seconds',
  },
  {
    ...getFieldExpiry,
    name: 'hpexpiretime',
    summary: 'Returns the expiration time of a hash field as a Unix timestamp, in msec',
  },
]);
