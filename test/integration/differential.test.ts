/**
 * The differential tests: Dure and `redis-server` get the same commands, and must give the same replies. The suites share
 * one cluster. Each starts its own Redis, which takes milliseconds. `--test-name-pattern` of `node --test` selects one.
 *
 * A cross-slot command leaves its slots lent, which changes the path of later requests. So the suites that stay within
 * one slot come first.
 */

import '../differential/transactions.ts';
import '../differential/scripts.ts';
import '../differential/lists.ts';
import '../differential/pubsub.ts';
import '../differential/commands.ts';
import '../differential/collections.ts';
import '../differential/sort.ts';
import '../differential/events.ts';
import '../differential/streams.ts';
import '../differential/stream-references.ts';
import '../differential/hyperloglog.ts';
import '../differential/dump.ts';
import '../differential/users.ts';
import '../differential/newer-strings.ts';
import '../differential/newer-collections.ts';
import '../differential/newer-connections.ts';
import '../differential/newer-keywords.ts';
