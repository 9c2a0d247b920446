/** The limit on the rows that a group has yet to deliver; see `src/node/logged/leader/wide/backlog.ts`. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { beginLoans } from '../../../support/loans.ts';

it('refuses only the writes for a recipient that is 64 MiB behind, until it has caught up', (t) => {
  const { cluster, wide, near, far, at, wait, holdDeliveries } = beginLoans();
  const value = 'v'.repeat(4 * 1024 * 1024);
  const write = (text: string): string => {
    // The leader examines the backlog in its tick.
    cluster.advance(25, 25);
    return wait(at(wide).send(['MSET', near, '1', far, text]));
  };
  const release = holdDeliveries(t);
  for (let count = 0; count < 16; count++) assert.equal(write(value), '+OK|');
  assert.match(write('refused'), /^-TRYAGAIN .*too far behind; nothing was written/);
  assert.equal(wait(at(wide).send(`INCR ${near}`)), ':2|');
  release();
  cluster.advance(500, 25);
  assert.equal(wait(at(wide).send(`STRLEN ${far}`)), `:${value.length}|`);
  assert.equal(write('accepted'), '+OK|');
});
