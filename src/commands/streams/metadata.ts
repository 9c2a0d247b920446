/** Metadata of the stream commands. The fields are described in `src/commands/table/command.ts`. */

import type { CommandSpec } from '../table/command.ts';
import { CONTAINER, helpSubcommand } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

export const STREAMS_COMMANDS: readonly CommandSpec[] = commandFamily('stream', [
  {
    name: 'xpending',
    flags: 'readonly',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '5.0.0',
    summary:
      'Return information and entries from a stream consumer group pending entries list, that are messages fetched but never acknowledged',
    complexity:
      'O(N) with N being the number of elements returned, so asking for a small fixed number of entries per call is O(1). O(M), where M is the total number of entries scanned when used with the IDLE filter. When the command returns just the summary and the list of consumers is small, it runs in O(1) time; otherwise, an additional O(N) time for iterating every consumer',
    syntax: 'key group [filters=[IDLE min-idle-time:integer] start:string end:string count [consumer]]',
  },
  {
    ...CONTAINER,
    name: 'xinfo',
    since: '5.0.0',
    summary: 'A container for stream introspection commands',
    subcommands: [
      {
        name: 'stream',
        flags: 'readonly',
        keys: { first: 2, last: 2, step: 1, flags: 'RO access' },
        since: '5.0.0',
        summary: 'Get information about a stream',
        complexity: 'O(1)',
        syntax: 'key [full-block=(FULL) [COUNT count]]',
        differs:
          '`radix-tree-keys` and `radix-tree-nodes` are placeholders: streams are not stored in a radix tree.',
      },
      {
        name: 'groups',
        flags: 'readonly',
        keys: { first: 2, last: 2, step: 1, flags: 'RO access' },
        since: '5.0.0',
        summary: 'List the consumer groups of a stream',
        complexity: 'O(1)',
        syntax: 'key',
      },
      {
        name: 'consumers',
        flags: 'readonly',
        tips: 'nondeterministic_output',
        keys: { first: 2, last: 2, step: 1, flags: 'RO access' },
        since: '5.0.0',
        summary: 'List the consumers in a consumer group',
        complexity: 'O(1)',
        syntax: 'key group',
      },
      helpSubcommand('5.0.0'),
    ],
  },
  {
    name: 'xlen',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO' },
    since: '5.0.0',
    summary: 'Return the number of entries in a stream',
    complexity: 'O(1)',
    syntax: 'key',
  },
  {
    name: 'xread',
    flags: 'readonly blocking movablekeys',
    keys: { first: 0, last: 0, step: 0, halfAfter: { word: 'STREAMS', from: 1 }, flags: 'RO access' },
    barrierOptions: ['BLOCK'],
    since: '5.0.0',
    summary:
      'Return never seen elements in multiple streams, with IDs greater than the ones reported by the caller for each stream. Can block',
    complexity:
      'For each stream mentioned: O(N) with N being the number of elements being returned, it means that XREAD-ing with a fixed COUNT is O(1)',
    syntax: '[COUNT count] [BLOCK milliseconds] (streams=STREAMS key... id...)',
    differs: 'The key `__changes__` is the [change feed](../coding/change-feed.md).',
  },
  {
    name: 'xclaim',
    flags: 'write fast',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '5.0.0',
    summary:
      'Changes (or acquires) ownership of a message in a consumer group, as if the message was delivered to the specified consumer',
    complexity: 'O(log N) with N being the number of messages in the PEL of the consumer group',
    syntax:
      'key group consumer min-idle-time id... [IDLE ms:integer] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]',
    event: null,
    differs: '`RETRYCOUNT` is clamped to 2^48 - 1.',
  },
  {
    name: 'xautoclaim',
    flags: 'write fast',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '6.2.0',
    summary:
      'Changes (or acquires) ownership of messages in a consumer group, as if the messages were delivered to the specified consumer',
    complexity: 'O(1) if COUNT is small',
    syntax: 'key group consumer min-idle-time start:string [COUNT count] [JUSTID]',
    event: null,
  },
  {
    ...CONTAINER,
    name: 'xgroup',
    since: '5.0.0',
    summary: 'A container for consumer groups commands',
    subcommands: [
      {
        name: 'createconsumer',
        flags: 'write denyoom',
        keys: { first: 2, last: 2, step: 1, flags: 'RW insert' },
        since: '6.2.0',
        summary: 'Create a consumer in a consumer group',
        complexity: 'O(1)',
        syntax: 'key group consumer',
      },
      {
        name: 'create',
        flags: 'write denyoom',
        keys: { first: 2, last: 2, step: 1, flags: 'RW insert' },
        since: '5.0.0',
        summary: 'Create a consumer group',
        complexity: 'O(1)',
        syntax: 'key group (id-selector=id|(new-id=$)) [MKSTREAM] [ENTRIESREAD entries-read:integer]',
      },
      {
        name: 'destroy',
        flags: 'write',
        keys: { first: 2, last: 2, step: 1, flags: 'RW delete' },
        since: '5.0.0',
        summary: 'Destroy a consumer group',
        complexity: "O(N) where N is the number of entries in the group's pending entries list (PEL).",
        syntax: 'key group',
      },
      {
        name: 'delconsumer',
        flags: 'write',
        keys: { first: 2, last: 2, step: 1, flags: 'RW delete' },
        since: '5.0.0',
        summary: 'Delete a consumer from a consumer group',
        complexity: 'O(1)',
        syntax: 'key group consumer',
      },
      helpSubcommand('5.0.0'),
      {
        name: 'setid',
        flags: 'write',
        keys: { first: 2, last: 2, step: 1, flags: 'RW update' },
        since: '5.0.0',
        summary: 'Set a consumer group to an arbitrary last delivered ID value',
        complexity: 'O(1)',
        syntax: 'key group (id-selector=id|(new-id=$)) [entriesread=ENTRIESREAD entries-read:integer]',
      },
    ],
  },
  {
    name: 'xreadgroup',
    flags: 'write blocking movablekeys',
    keys: { first: 0, last: 0, step: 0, halfAfter: { word: 'STREAMS', from: 4 }, flags: 'RO access' },
    barrierOptions: ['BLOCK'],
    since: '5.0.0',
    summary:
      'Return new entries from a stream using a consumer group, or access the history of the pending entries for a given consumer. Can block',
    complexity:
      'For each stream mentioned: O(M) with M being the number of elements returned. If M is constant (e.g. always asking for the first 10 elements with COUNT), you can consider it O(1)',
    syntax:
      '(group-block=GROUP group consumer) [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time:integer] [NOACK] (streams=STREAMS key... id...)',
    event: null,
    differs: 'A group or consumer may be named `STREAMS` only if `GROUP` is the first option.',
  },
  {
    name: 'xrange',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '5.0.0',
    summary: 'Return a range of elements in a stream, with IDs matching the specified IDs interval',
    complexity:
      'O(N) with N being the number of elements being returned. If N is constant (e.g. always asking for the first 10 elements with COUNT), you can consider it O(1)',
    syntax: 'key start:string end:string [COUNT count]',
    differs: 'The key `__changes__` is the [change feed](../coding/change-feed.md).',
  },
  {
    name: 'xtrim',
    flags: 'write',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '5.0.0',
    summary: "Trims the stream to (approximately if '~' is passed) a certain size",
    complexity: 'O(N), with N being the number of evicted entries',
    syntax:
      'key (trim=(strategy=MAXLEN|MINID) [operator=(equal==)|(approximately=~)] threshold [LIMIT count] [condition=KEEPREF|DELREF|ACKED])',
    differs:
      'Trimming with `~` is exact, up to `LIMIT` entries. With `MAXLEN` and `ACKED`, Redis may stop early, at the end of a block of entries.',
  },
  {
    name: 'xsetid',
    flags: 'write denyoom fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '5.0.0',
    summary: 'An internal command for replicating stream values',
    complexity: 'O(1)',
    syntax: 'key last-id [ENTRIESADDED entries-added:integer] [MAXDELETEDID max-deleted-id]',
    differs: '`ENTRIESADDED` is clamped to 2^48 - 1.',
  },
  {
    name: 'xadd',
    rank: 2,
    flags: 'write denyoom fast',
    tips: 'nondeterministic_output',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '5.0.0',
    summary: 'Appends a new entry to a stream',
    complexity:
      'O(1) when adding a new entry, O(N) when trimming where N being the number of entries evicted',
    syntax:
      'key [NOMKSTREAM] [condition=KEEPREF|DELREF|ACKED] [trim=(strategy=MAXLEN|MINID) [operator=(equal==)|(approximately=~)] threshold [LIMIT count]] (id-selector=(auto-id=*)|id) (data=field value)...',
    event: null,
    differs: 'It trims as `XTRIM` does. `IDMP` and `IDMPAUTO` (Redis 8.6) are unsupported.',
  },
  {
    name: 'xrevrange',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '5.0.0',
    summary:
      'Return a range of elements in a stream, with IDs matching the specified IDs interval, in reverse order (from greater to smaller IDs) compared to XRANGE',
    complexity:
      'O(N) with N being the number of elements returned. If N is constant (e.g. always asking for the first 10 elements with COUNT), you can consider it O(1)',
    syntax: 'key end:string start:string [COUNT count]',
  },
  {
    name: 'xdel',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '5.0.0',
    summary:
      'Removes the specified entries from the stream. Returns the number of items actually deleted, that may be different from the number of IDs passed in case certain IDs do not exist',
    complexity: 'O(1) for each single item to delete in the stream, regardless of the stream size',
    syntax: 'key id...',
  },
  {
    name: 'xdelex',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW delete' },
    since: '8.2.0',
    summary:
      'Delete entries from a stream, and keep, remove or respect the references of consumer groups to them',
    complexity: 'O(1) for each ID; with DELREF or ACKED, O(N) where N is the number of consumer groups',
    syntax: 'key [condition=KEEPREF|DELREF|ACKED] (ids=IDS numids:integer id...)',
    event: null,
  },
  {
    name: 'xackdel',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update delete' },
    since: '8.2.0',
    summary: 'Acknowledge pending entries of a consumer group, and delete them from the stream',
    complexity: 'O(1) for each ID; with DELREF or ACKED, O(N) where N is the number of consumer groups',
    syntax: 'key group [condition=KEEPREF|DELREF|ACKED] (ids=IDS numids:integer id...)',
    event: null,
  },
  {
    name: 'xack',
    flags: 'write fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '5.0.0',
    summary:
      'Marks a pending message as correctly processed, effectively removing it from the pending entries list of the consumer group. Return value of the command is the number of messages successfully acknowledged, that is, the IDs we were actually able to resolve in the PEL',
    complexity: 'O(1) for each message ID processed',
    syntax: 'key group id...',
    event: null,
  },
]);
