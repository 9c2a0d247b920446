/** The epoch that records new addresses. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { addressOf } from '../../../src/base/address.ts';
import { decodeTopology, encodeTopology } from '../../../src/topology/codec.ts';
import type { TopologyRequest } from '../../../src/topology/request.ts';
import { begin, bootstrapTopologyOfSize, memberOf } from '../../support/topologies.ts';

const before = bootstrapTopologyOfSize(3);
const [first, second] = before.members.map(({ id }) => id) as [string, string];
const toAddressOfSecond: TopologyRequest = {
  kind: 'address',
  addresses: [{ id: first, ...addressOf(before.member(second)!) }],
};

describe('a change of address', () => {
  it('is one steady epoch with the same table, even if a member that is down still has that address', () => {
    const after = decodeTopology(encodeTopology(begin(before, toAddressOfSecond)));
    assert.deepEqual([after.epoch, after.phase, after.read.hash], [2, 'steady', before.read.hash]);
    assert.deepEqual(after.member(first), { ...before.member(second), id: first });
    assert.deepEqual(after.members.slice(1), before.members.slice(1));
  });

  it('changes nothing if the address is recorded already, or is that of no member', () => {
    const after = begin(before, toAddressOfSecond);
    assert.equal(begin(after, toAddressOfSecond), after);
    assert.equal(begin(before, { kind: 'address', addresses: [memberOf(9)] }), before);
  });

  it('is refused during another change, and for a malformed address', () => {
    const joining = begin(before, { kind: 'join', member: memberOf(9) });
    assert.throws(() => begin(joining, toAddressOfSecond), { code: 'unavailable' });
    const addresses = [{ ...before.member(first)!, host: 'a b' }];
    assert.throws(() => begin(before, { kind: 'address', addresses }), { code: 'invalid' });
  });
});
