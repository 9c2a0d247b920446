/** The text that names the keys which a Redis replica lacks. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { utf8ByteString } from '../../../src/base/bytes.ts';
import { describeLeftOut } from '../../../src/commands/replication/coverage.ts';
import { databasePrefix } from '../../../src/ring/databases.ts';

it('names the database of an uncovered prefix, and not its stored form', () => {
  const uncovered = ['page:', databasePrefix(1) + utf8ByteString('캐시:'), databasePrefix(12)];
  assert.equal(
    describeLeftOut({ prefixes: [], uncovered }),
    'the keys under the policies of the prefixes "page:" "캐시:" (database 1) "" (database 12)',
  );
});
