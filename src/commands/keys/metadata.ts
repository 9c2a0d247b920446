/**
 * Metadata of the generic key commands, which apply to any data type.
 *
 * Names, arities, flags and categories match Redis, because tools read them. `src/commands/table/command.ts`
 * documents the fields.
 */

import type { CommandSpec } from '../table/command.ts';
import { CONTAINER, helpSubcommand } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

/** EXPIRE and its variants. */
const setExpiry = {
  flags: 'write fast',
  keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
  complexity: 'O(1)',
  differs: 'An expiry time beyond the year 10889 is clamped to that limit.',
} as const;

/** TTL and its variants. */
const getExpiry = {
  flags: 'readonly fast',
  keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
  complexity: 'O(1)',
  syntax: 'key',
} as const;

/** The subcommands of OBJECT. */
const inspect = {
  flags: 'readonly',
  tips: 'nondeterministic_output',
  keys: { first: 2, last: 2, step: 1, flags: 'RO' },
  complexity: 'O(1)',
  syntax: 'key',
} as const;

export const KEYS_COMMANDS: readonly CommandSpec[] = commandFamily('generic', [
  {
    name: 'del',
    flags: 'write',
    tips: 'request_policy:multi_shard response_policy:agg_sum',
    keys: { first: 1, last: -1, step: 1, flags: 'RM delete' },
    since: '1.0.0',
    summary: 'Delete a key',
    complexity: 'O(N) where N is the number of keys',
    syntax: 'key...',
    differs: 'Atomic within [limits](../coding/transactions.md#multi-key-commands).',
  },
  {
    name: 'unlink',
    flags: 'write fast',
    tips: 'request_policy:multi_shard response_policy:agg_sum',
    keys: { first: 1, last: -1, step: 1, flags: 'RM delete' },
    since: '4.0.0',
    summary: 'Delete a key',
    complexity: 'O(N) where N is the number of keys',
    syntax: 'key...',
    differs: 'The same as `DEL`.',
  },
  {
    name: 'exists',
    flags: 'readonly fast',
    tips: 'request_policy:multi_shard response_policy:agg_sum',
    keys: { first: 1, last: -1, step: 1, flags: 'RO' },
    since: '1.0.0',
    summary: 'Determine if a key exists',
    complexity: 'O(N) where N is the number of keys to check',
    syntax: 'key...',
    differs: 'A snapshot within [limits](../coding/transactions.md#multi-key-commands).',
  },
  {
    name: 'type',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '1.0.0',
    summary: 'Determine the type stored at key',
    complexity: 'O(1)',
    syntax: 'key',
  },
  {
    name: 'touch',
    flags: 'readonly fast',
    tips: 'request_policy:multi_shard response_policy:agg_sum',
    keys: { first: 1, last: -1, step: 1, flags: 'RO' },
    since: '3.2.1',
    summary: 'Alter the last access time of keys; returns how many of them exist',
    complexity: 'O(N) where N is the number of keys that will be touched',
    syntax: 'key...',
    differs:
      'Counts the keys that exist. It reads them, which counts as an access in engines that track access times.',
  },
  {
    ...setExpiry,
    name: 'expire',
    since: '1.0.0',
    summary: "Set a key's time to live in seconds",
    syntax: 'key seconds [condition=NX|XX|GT|LT]',
  },
  {
    ...setExpiry,
    name: 'pexpire',
    since: '2.6.0',
    summary: "Set a key's time to live in milliseconds",
    syntax: 'key milliseconds [condition=NX|XX|GT|LT]',
  },
  {
    ...setExpiry,
    name: 'expireat',
    since: '1.2.0',
    summary: 'Set the expiration for a key as a UNIX timestamp',
    syntax: 'key unix-time-seconds [condition=NX|XX|GT|LT]',
  },
  {
    ...setExpiry,
    name: 'pexpireat',
    since: '2.6.0',
    summary: 'Set the expiration for a key as a UNIX timestamp specified in milliseconds',
    syntax: 'key unix-time-milliseconds [condition=NX|XX|GT|LT]',
  },
  {
    ...getExpiry,
    name: 'ttl',
    tips: 'nondeterministic_output',
    since: '1.0.0',
    summary: 'Get the time to live for a key in seconds',
  },
  {
    ...getExpiry,
    name: 'pttl',
    tips: 'nondeterministic_output',
    since: '2.6.0',
    summary: 'Get the time to live for a key in milliseconds',
  },
  {
    ...getExpiry,
    name: 'expiretime',
    since: '7.0.0',
    summary: 'Get the expiration Unix timestamp for a key',
  },
  {
    ...getExpiry,
    name: 'pexpiretime',
    since: '7.0.0',
    summary: 'Get the expiration Unix timestamp for a key in milliseconds',
  },
  {
    name: 'persist',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '2.2.0',
    summary: 'Remove the expiration from a key',
    complexity: 'O(1)',
    syntax: 'key',
  },
  {
    name: 'rename',
    flags: 'write',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; OW update' },
    since: '1.0.0',
    summary: 'Rename a key',
    complexity: 'O(N) where N is the length of the value',
    syntax: 'key newkey',
    differs:
      'Atomic unless it is [split by slot](../coding/transactions.md#transactions-across-slots). A key with several siblings is rejected (`SIBLINGS`), because only one of them would be renamed.',
  },
  {
    name: 'renamenx',
    flags: 'write fast',
    keys: { first: 1, last: 2, step: 1, flags: 'RW access delete; OW insert' },
    since: '1.0.0',
    summary: 'Rename a key, only if the new key does not exist',
    complexity: 'O(N) where N is the length of the value',
    syntax: 'key newkey',
    differs: 'As `RENAME`. The leader or coordinator of the new key checks that it does not exist.',
  },
  {
    name: 'move',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW access update' },
    since: '1.0.0',
    summary: 'Move a key to another database',
    complexity: 'O(N) where N is the length of the value',
    syntax: 'key db',
    differs:
      'Atomic wherever a [transaction can span slots](../coding/transactions.md). Otherwise the key is copied and then deleted.',
  },
  {
    name: 'copy',
    flags: 'write denyoom',
    keys: { first: 1, last: 2, step: 1, flags: 'RO access; OW update' },
    since: '6.2.0',
    summary: 'Copy a key',
    complexity: 'O(N) where N is the length of the value',
    syntax: 'source destination [DB destination-db] [REPLACE]',
    differs:
      'Atomic wherever a [transaction can span slots](../coding/transactions.md). If the source has siblings, the value that `GET` returns is copied.',
  },
  {
    name: 'scan',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    since: '2.8.0',
    summary: 'Incrementally iterate the keys space',
    complexity: 'O(N) per page, where N is COUNT',
    syntax: 'cursor [MATCH pattern] [COUNT count] [TYPE type]',
    order: 'barrier',
    differs:
      'Scans the whole cluster. A cursor is valid on any node and does not expire. A key that exists throughout the scan is returned at least once. `COUNT` is capped at 10,000, negative cursors are invalid, and a pattern is limited to 1024 bytes. Some [cluster clients](../coding/connecting.md#counting-and-listing-keys) get a key more than once.',
  },
  {
    name: 'keys',
    flags: 'readonly',
    tips: 'nondeterministic_output_order',
    categories: 'keyspace read slow dangerous',
    since: '1.0.0',
    summary: 'Find all keys matching the given pattern',
    complexity: 'O(N) where N is the number of keys in the cluster',
    syntax: 'pattern',
    order: 'barrier',
    differs:
      'Scans the whole cluster from any node; see [cluster clients](../coding/connecting.md#counting-and-listing-keys). More than 1,000,000 matches, or a reply of over 96 MiB, is an error: use `SCAN`. A pattern is limited to 1024 bytes.',
  },
  {
    name: 'randomkey',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    since: '1.0.0',
    summary: 'Return a random key from the keyspace',
    complexity: 'O(1)',
    order: 'barrier',
    differs:
      'Returns a key near a random ring position, so keys that follow a long gap are somewhat more likely.',
  },
  {
    ...CONTAINER,
    name: 'object',
    since: '2.2.3',
    summary: 'A container for object introspection commands',
    subcommands: [
      {
        ...inspect,
        name: 'encoding',
        since: '2.2.3',
        summary: 'Inspect the internal encoding of a Redis object',
        differs:
          'Derived from the current value, using the default thresholds of Redis 7.2. For example, a short string built with `APPEND` is not reported as `raw`.',
      },
      {
        ...inspect,
        name: 'freq',
        since: '4.0.0',
        summary: 'Get the logarithmic access frequency counter of a Redis object',
        differs: 'Needs an LFU policy. See [eviction](../operating/caching.md).',
      },
      {
        ...inspect,
        name: 'idletime',
        since: '2.2.3',
        summary: 'Get the time since a Redis object was last accessed',
        differs: 'Covers the accesses at all nodes. See [eviction](../operating/caching.md).',
      },
      {
        ...inspect,
        name: 'refcount',
        since: '2.2.3',
        summary: 'Get the number of references to the value of the key',
        differs: 'Always 1.',
      },
      helpSubcommand('6.2.0'),
    ],
  },
  {
    name: 'wait',
    flags: '',
    tips: 'request_policy:all_shards response_policy:agg_min',
    categories: 'slow connection',
    since: '3.0.0',
    summary:
      'Wait for the synchronous replication of all the write commands sent in the context of the current connection',
    complexity: 'O(1)',
    syntax: 'numreplicas timeout',
    order: 'barrier',
    differs:
      'Counts the replicas, excluding the leader or coordinator, that have acknowledged every write of this connection since its last completed `WAIT`. It also returns when no more acknowledgements can arrive. Without a preceding write, it returns the number of other live replicas.',
  },
  {
    name: 'waitaof',
    flags: 'noscript',
    tips: 'request_policy:all_shards response_policy:agg_min',
    categories: 'slow connection',
    since: '7.2.0',
    summary: 'Wait until the writes of the connection are on disk at the replicas',
    complexity: 'O(1)',
    syntax: 'numlocal:integer numreplicas timeout',
    order: 'barrier',
    differs:
      'As `WAIT` if `storage.durability` is `always`, and otherwise an error. The leader or coordinator of a write counts as the local node.',
  },
]);
