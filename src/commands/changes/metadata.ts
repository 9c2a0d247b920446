/** Metadata of DURE.CHANGES. */

import type { CommandSpec } from '../table/command.ts';
import { container, helpSubcommand } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

const since = '0.6.0';

export const CHANGES_COMMANDS: readonly CommandSpec[] = commandFamily('dure', [
  container('dure.changes', since, 'A container for commands on the change feed', [
    {
      name: 'enable',
      flags: 'admin noscript no_multi',
      summary: 'Turn the change feed on, or change its options',
      complexity: 'A few rounds of consensus',
      syntax: '[RETENTION milliseconds] [MAXBYTES bytes:integer] [PREFIX prefix]... [ALL]',
      order: 'barrier',
      differs:
        'By default the feed has all keys, for 24 hours or 1 GiB on each node. If it is on, omitted options stay as they are, and `ALL` removes the prefixes. Other prefixes begin a new feed, in which earlier cursors have expired.',
    },
    {
      name: 'disable',
      flags: 'admin noscript no_multi',
      summary: 'Turn the change feed off, and delete its records',
      complexity: 'One or two rounds of consensus',
      order: 'barrier',
    },
    {
      name: 'info',
      flags: 'noscript no_multi loading stale',
      categories: 'read slow',
      summary: 'Describe the change feed',
      complexity: 'O(N) for N prefixes and policies',
      order: 'barrier',
      differs:
        'Returns null if the feed is off. Otherwise it returns a map with `generation`, `floor` (the oldest valid cursor, or null while the feed starts), `retention-ms`, `max-bytes`, `bytes` (on this node), `prefixes` (empty for all keys) and `uncovered` (the prefixes whose policies keep them out of the feed). It omits the prefixes under which the user can access no key.',
    },
    {
      name: 'read',
      flags: 'readonly blocking noscript no_multi',
      summary: 'Return the records of the change feed after a cursor. Can block',
      complexity: 'O(N) for N records, including those that the user may not read',
      syntax: '(after=cursor:string|OLDEST|LATEST) [COUNT count] [BLOCK milliseconds]',
      order: 'barrier',
      differs:
        'Returns the next cursor and a list of records. A record is its id, its time in Unix milliseconds, and a list of commands, each a database, a name and arguments. It has only the commands on keys that the user may read. A reply has at most 10,000 records or about 1 MiB, so only an empty reply without `BLOCK` marks the end. `BLOCK 0` waits forever. `CURSOREXPIRED` means that records after the cursor have been dropped, and `FEEDOFF` that the feed is off.',
    },
    helpSubcommand(since),
  ]),
]);
