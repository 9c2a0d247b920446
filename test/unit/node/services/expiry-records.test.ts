/** The change feed gets the DEL of an expired key once, whatever the replicas report to each other about its event. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { ExpiryBacklog } from '../../../../src/node/services/events/expiry-backlog.ts';
import { clusterWithClient } from '../../../support/pumped-commands.ts';

it('the report of an event from before the feed does not cancel the record of that expiry', (t) => {
  const { cluster, client } = clusterWithClient('n1');
  client.askAndWait('SET early 1 PX 100');
  cluster.advance(500, 20);
  const { addRecord } = ExpiryBacklog.prototype;
  const withLateReport: typeof addRecord = function (this: ExpiryBacklog, expiry) {
    addRecord.call(this, expiry);
    this.receive('n2', { kind: 'reported', expiries: [expiry] });
  };
  t.mock.method(ExpiryBacklog.prototype, 'addRecord', withLateReport);
  client.askAndWait('DURE.CHANGES ENABLE');
  cluster.advance(20_000, 50);
  assert.equal(client.askAndWait('XRANGE __changes__ - +').match(/"name":"DEL"/g)?.length, 1);
});
