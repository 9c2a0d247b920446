/** What a request that is sent on says where nobody can be asked. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { ForwardedRequest } from '../../../src/node/requests/forwarded-request.ts';
import type { NodeContext } from '../../../src/node/shared/context.ts';
import { FORWARD_WRITE } from '../../../src/wire/messages.ts';

function messageOf(remotesLive: readonly string[]): string | undefined {
  const plan = { replicas: ['n1', 'n2', 'n3'], remotesLive, fallbacks: [], selfIsReplica: true };
  const context = {
    n: 3,
    counters: { forwards: 0, failuresQuorum: 0 },
    inFlight: { add: () => {}, remove: () => {} },
    links: { isLive: () => false },
    plans: { of: () => plan },
  };
  let message: string | undefined;
  const policy = { r: 2, w: 2, strict: true };
  const request = {
    kind: FORWARD_WRITE,
    key: 'k',
    policy,
    targets: ['n2'],
    idempotent: false,
    body: () => {},
  };
  new ForwardedRequest(context as unknown as NodeContext, request, 1000, (error) => {
    message = error?.message;
  }).start();
  return message;
}

it('names the node that is not reached, or tells how few replicas are', () => {
  assert.equal(messageOf(['n3']), 'n2 must execute this write but cannot be reached; try again');
  assert.equal(messageOf([]), 'only 1 of 3 replicas of this key can be reached and the write needs 2');
});
