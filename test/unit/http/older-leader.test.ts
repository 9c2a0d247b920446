/** During an upgrade, a PUT of JSON may reach a leader that does not know the step `SETJSON`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { CONDITIONAL_TRANSACTION } from '../../../src/commands/transactions/conditional.ts';
import { UNCONDITIONAL } from '../../../src/http/api/etag.ts';
import { put } from '../../../src/http/api/put.ts';
import { optionsOf } from '../../../src/http/api/request-options.ts';
import { UserNode } from '../../../src/http/api/user-node.ts';
import type { TransactionFunction } from '../../../src/node/api/api.ts';
import { OWNER } from '../../../src/users/account.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';
import { PumpedClient } from '../../support/pumped-commands.ts';
import { leaderOf } from '../../support/pumped-logs.ts';
import { OPERATIONS } from '../../support/scripts.ts';

const current = OPERATIONS.get(CONDITIONAL_TRANSACTION) as TransactionFunction;
const unknown = (args: readonly Uint8Array[]): Uint8Array[] =>
  args.map((arg) => (['SETJSON', 'DOCUMENT'].includes(byteString(arg)) ? bytesOf('LATER') : arg));
const older: TransactionFunction = {
  keysOf: (args, ...rest) => current.keysOf(unknown(args), ...rest),
  run: (view, args, ...rest) => current.run(view, unknown(args), ...rest),
};

test('the JSON is then stored as a string, and the creation of a document is refused', async () => {
  const cluster = new PumpedCluster({ updates: new Map([...OPERATIONS, [CONDITIONAL_TRANSACTION, older]]) });
  cluster.mustWrite('n1', 'k', 'old');
  const leader = leaderOf(cluster, 'k')!;
  const origin = cluster.ids.find((id) => id !== leader)!;
  cluster.machines.get(origin)!.configuration = { updates: OPERATIONS };
  cluster.kill(origin);
  cluster.restart(origin);
  cluster.advance(2000);
  assert.equal(leaderOf(cluster, 'k'), leader);

  const user = new UserNode(cluster.node(origin), { account: OWNER, address: '' }, undefined);
  const write = async (key: string, step: 'SETJSON' | 'DOCUMENT'): Promise<string> => {
    let outcome: string | undefined;
    const written = { key, step, value: bytesOf('1'), ttl: undefined, condition: UNCONDITIONAL };
    put(user, written, optionsOf(user, key, {}), undefined).then(
      () => (outcome = 'written'),
      (error) => (outcome = `${error.code} ${error.outcome}`),
    );
    for (let round = 0; outcome === undefined && round < 20; round++) {
      await new Promise(setImmediate);
      cluster.pump();
    }
    return outcome ?? 'pending';
  };
  assert.deepEqual(
    [await write('k', 'SETJSON'), await write('new', 'DOCUMENT')],
    ['written', 'unsupported fail'],
  );
  const client = new PumpedClient(cluster, leader);
  assert.deepEqual([client.askAndWait('GET k'), client.askAndWait('EXISTS new')], ['$1|1|', ':0|']);
});
