/**
 * Metadata of Dure's own commands: siblings, conditional transactions, the topology, the last backup, and policies
 * per connection, command or key prefix.
 */

import type { CommandSpec } from '../table/command.ts';
import { CONTAINER, helpSubcommand } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

export const DURE_COMMANDS: readonly CommandSpec[] = commandFamily('dure', [
  {
    name: 'dure.get',
    flags: 'readonly fast',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    categories: 'read string fast',
    since: '0.1.0',
    summary: 'Get all siblings of a key, newest first, and their causal context',
    complexity: 'O(S) for S siblings',
    syntax: 'key [PATH pointer]',
    differs:
      'Returns `context` and `values`, as a map in RESP3 and a flat array in RESP2. `values` is empty if the key does not exist. A collection is returned as JSON, as over HTTP. For a JSON document, the reply also has `type`. With `PATH`, each value is only the JSON at that JSON Pointer (RFC 6901), or null.',
  },
  {
    name: 'dure.set',
    flags: 'write denyoom',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    categories: 'write string slow',
    since: '0.1.0',
    summary: 'Set the value of a key, replacing the versions covered by a causal context',
    complexity: 'O(S) for S siblings',
    syntax:
      'key value [CONTEXT context] [expiration=EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds]',
    order: 'write',
    differs:
      'Without `CONTEXT` it is a blind write, like `SET`. Under `last-write-wins`, the context only orders the write after the version that was read.',
  },
  {
    name: 'dure.del',
    flags: 'write',
    keys: { first: 1, last: 1, step: 1, flags: 'RM delete' },
    categories: 'write string slow',
    since: '0.1.0',
    summary: 'Delete the versions of a key covered by a causal context',
    complexity: 'O(S) for S siblings',
    syntax: 'key CONTEXT context',
    order: 'write',
    differs:
      'Returns `OK` whether or not anything was deleted. To delete without a context use `DEL`, which reads the current versions and deletes them all.',
  },
  {
    name: 'dure.transact',
    flags: 'write denyoom noscript no_multi',
    keys: { first: 1, last: -3, step: 3, flags: 'RW access update' },
    categories: 'write string slow transaction',
    since: '0.1.0',
    summary: 'Execute steps atomically, if their preconditions hold',
    complexity: 'O(N) for N steps',
    syntax: '(step=key word argument)...',
    differs:
      'The preconditions are `EXISTS`, `ABSENT`, `VERSION` (a context returned by `DURE.GET`) and `VALUE` (exact bytes). The actions are `GET`, `SET`, `SETJSON` (like `SET`, but a JSON document stays a document), `DOCUMENT` (writes a JSON document, and fails on another type), `PEXPIRE` (milliseconds from now), `DEL`, `INCRBY`, `COMMAND` (a collection command, encoded as the TypeScript client and the HTTP API do), `PATCH` (a JSON Patch, as over HTTP) and `KEEPTTL` (after a write: an existing key keeps its expiry). A `SET` fails if its key has a `VERSION` step and holds a JSON document. A step that needs no argument takes an empty string. Returns `failed` and `results`, as a map in RESP3. `failed` lists the zero-based indices of the steps that failed; if there are any, nothing was written. `results` has one entry per step: the value for `GET`, the sum for `INCRBY`, the reply for `COMMAND`, a JSON array of sums for `PATCH`, and otherwise null. After a failed `PATCH`, `SETJSON` or `DOCUMENT`, it has an error code and a message. Use it instead of `WATCH`, `MULTI` and `EXEC` on shared connections.',
  },
  {
    name: 'dure.consistency',
    flags: 'noscript loading stale fast',
    categories: 'fast connection',
    since: '0.1.0',
    summary: 'Get or set a policy for this connection, overriding the policies of keys',
    complexity: 'O(1)',
    syntax: '[policy ...]',
    order: 'barrier',
    differs:
      'Takes a policy such as `PC/EC`, `R=1 W=3 STRICT` or `PA/EC SIBLINGS`. `DEFAULT` or `RESET` removes the override. Without arguments, it returns the current override.',
  },
  {
    name: 'dure.unblock',
    flags: 'noscript loading stale',
    categories: 'slow connection',
    since: '0.6.0',
    summary: 'Unblock another connection of the same user',
    complexity: 'O(N) where N is the number of client connections',
    syntax: 'client-id:integer',
    order: 'barrier',
    differs:
      'Like `CLIENT UNBLOCK client-id TIMEOUT`, but not an administrator command. Returns 0 for a connection of another user.',
  },
  {
    name: 'dure.with',
    flags: 'movablekeys',
    since: '0.1.0',
    summary: 'Execute one command under a policy of its own',
    complexity: 'Same as the wrapped command',
    syntax: 'policy... DO command [arg ...]',
    order: 'free',
    differs:
      'A command prefix: `DURE.WITH PC/EC DO GET key`. The policy has the syntax of `DURE.CONSISTENCY`, and replaces the connection policy for this command. Options that it does not specify (siblings, `LEADERLESS`, expiry) come from the policy of the key. Only commands that access data can be wrapped, and `DURE.WITH` cannot be nested. The reply, ordering and statistics are those of the wrapped command; the prefix is also counted separately.',
  },
  {
    name: 'dure.once',
    flags: 'noscript movablekeys',
    since: '0.1.0',
    summary: 'Execute a write at most once, whichever nodes receive its attempts',
    complexity: 'Same as the wrapped command',
    syntax: 'id time (attempt=FIRST|RETRY) command [arg ...]',
    order: 'free',
    differs:
      'A command prefix, which may precede `DURE.WITH`: `DURE.ONCE c7f3 1798363200000000 FIRST INCR key`. `id` has up to 64 bytes and is private to the user. `time` is the time of the first attempt in Unix microseconds, within 5 minutes of the cluster clock. If an attempt has an unknown outcome, send the same command, id and time to any node with `RETRY`: it returns the recorded reply, or executes the command now, without blocking. An id serves one request at a time, and may then be reused with a later time. Only writes under `last-write-wins` with a majority W can be retried, and not MSET or DEL over several slots. A write may run again if its first attempt ran without a majority. `NOID` means that this attempt was not executed because the id cannot be used. Not allowed inside `MULTI`. The prefix needs no ACL permission.',
  },
  {
    name: 'dure.topology',
    flags: 'noscript loading stale',
    since: '0.1.0',
    summary: 'Return the cluster topology, or the replicas of a key',
    complexity: 'O(P) for P partitions',
    syntax: '[KEY key]',
    order: 'free',
    differs:
      'Returns a map with `epoch`, `phase` (`steady`, or `enrol`, `copy` or `switch` during a membership change), the `change` in progress with its `nodes` and `gone`, and `members`. Each member is a map with `state` (`owning`, `joining` or `leaving`), its address, `zone`, `weight`, `live`, and the partition counts `primaries`, `replicas` and `replicas-next`. With `KEY`, it returns the `slot`, `partition`, `owners` and `owners-next` (primary first) of that key in the selected database. Maps are flat arrays in RESP2.',
  },
  {
    ...CONTAINER,
    name: 'dure.backup',
    since: '0.3.0',
    summary: 'A container for commands on the record of the last good backup',
    subcommands: [
      {
        name: 'record',
        flags: 'admin noscript loading stale',
        since: '0.3.0',
        summary: 'Record a completed backup on all nodes, unless a later one is recorded',
        complexity: 'One commit per node',
        syntax: 'unix-time-milliseconds location id [SHRUNK]',
        order: 'barrier',
        differs:
          '`dure backup` calls it last. It makes no backup. With `SHRUNK`, the backup does not count as good, and the status reports it.',
      },
      {
        name: 'archived',
        flags: 'admin noscript loading stale',
        since: '0.6.0',
        summary: 'Record until when the change feed is archived, unless a later time is recorded',
        complexity: 'One commit per node',
        syntax: 'unix-time-milliseconds',
        order: 'barrier',
        differs:
          '`dure backup` calls it. It archives nothing, and has no effect before the first good backup.',
      },
      {
        name: 'feed',
        flags: 'admin noscript no_multi',
        since: '0.6.0',
        summary: 'Describe the change feed for a backup or a restore',
        complexity: 'O(N) for N policies',
        order: 'barrier',
        differs:
          'Internal to `dure backup` and `dure restore`. It returns null if the feed is off, and otherwise needs read access to all keys. The reply may change between releases.',
      },
      {
        name: 'last',
        flags: 'admin noscript loading stale',
        since: '0.3.0',
        summary: 'Return the last good backup',
        complexity: 'O(1)',
        order: 'free',
        differs:
          'Returns a map with `time` (of its snapshot, in Unix milliseconds), `location`, `id` and, once the change feed has been archived, `archived-until`; or null.',
      },
      helpSubcommand('0.3.0'),
    ],
  },
  {
    ...CONTAINER,
    name: 'dure.policy',
    since: '0.1.0',
    summary: 'A container for key prefix policy commands',
    subcommands: [
      {
        name: 'list',
        flags: 'admin noscript loading stale',
        since: '0.1.0',
        summary: 'List the policies in effect on this node, by prefix',
        complexity: 'O(N) for N policies',
        order: 'free',
        differs:
          'Returns a list of maps with `prefix` (empty for the default), `policy`, `origin` (`default`, `config` or `run-time`) and `set-at` (Unix time in milliseconds, or 0 unless set at run time). It omits the prefixes under which the user can access no key.',
      },
      {
        name: 'visible',
        flags: 'noscript loading stale',
        categories: 'slow connection',
        since: '0.6.0',
        summary: "List the policies that can apply to the user's keys",
        complexity: 'O(N) for N policies',
        order: 'free',
        differs: 'Like `DURE.POLICY LIST`, but not an administrator command.',
      },
      {
        name: 'get',
        flags: 'admin noscript loading stale',
        since: '0.1.0',
        summary: 'Return the policy with the longest prefix that matches a key or prefix',
        complexity: 'O(N) for N policies',
        syntax: 'prefix',
        order: 'free',
        differs:
          'Returns one map in the format of `DURE.POLICY LIST`. Its `prefix` identifies the matching rule.',
      },
      {
        name: 'set',
        flags: 'admin noscript loading stale',
        since: '0.1.0',
        summary: 'Set the policy of a key prefix on all nodes, overriding their configuration files',
        complexity: 'One or two rounds of consensus',
        syntax: 'prefix policy... [FORCE]',
        order: 'barrier',
        differs:
          'The policy has the syntax of `DURE.CONSISTENCY`, and the empty prefix sets the default. It needs a majority. A change that moves keys to another path or makes them stricter needs all members, unless it has `FORCE`. Returns the nodes that have persisted and applied the change (`acknowledged`) and those that did not respond (`missed`), which receive it when they are reachable again. The change survives restarts.',
      },
      {
        name: 'unset',
        flags: 'admin noscript loading stale',
        since: '0.1.0',
        summary: 'Remove the run-time policy of a key prefix, so that the configuration files apply again',
        complexity: 'One or two rounds of consensus',
        syntax: 'prefix [FORCE]',
        order: 'barrier',
        differs:
          '`FORCE` and the reply are those of `DURE.POLICY SET`. A policy from a configuration file can be overridden but not unset.',
      },
      helpSubcommand('0.1.0'),
    ],
  },
]);
