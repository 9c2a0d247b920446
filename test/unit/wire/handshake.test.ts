import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { CodedError } from '../../../src/base/errors.ts';
import {
  checkHello,
  checkMembership,
  checkWelcome,
  decodeHandshake,
  encodeHandshake,
  firstTableInUse,
  HANDSHAKE_BYTES_MAX,
  type HandshakeIdentity,
  type Hello,
  isVersionRefusal,
} from '../../../src/wire/handshake.ts';

const local: HandshakeIdentity = {
  protocolVersion: 5,
  protocolVersionLeast: 4,
  clusterName: 'farm',
  nodeId: 'n1',
  bootId: 11,
  memberIds: new Set(['n1', 'n2', 'n3']),
  epoch: 7,
};

const hello: Hello = {
  kind: 'hello',
  protocolVersion: 5,
  clusterName: 'farm',
  nodeId: 'n2',
  nodeIdExpected: 'n1',
  bootId: 22,
};

describe('handshake codec', () => {
  it('round-trips every message', () => {
    for (const message of [
      hello,
      { kind: 'welcome', nodeId: 'n1', bootId: 0xffffffff },
      { kind: 'welcome', nodeId: 'n1', bootId: 1, firstTable: { isReleased: true, hash: 0xffffffff } },
      { kind: 'refusal', reason: 'wrong cluster: “x”' },
    ] as const) {
      assert.deepEqual(decodeHandshake(encodeHandshake(message)), message);
    }
  });

  it('round-trips the greeting of every message', () => {
    const address = { host: 'db-1.example', respPort: 6379, peerPort: 7379, httpPort: 0 };
    for (const introduction of [
      { kind: 'empty' },
      { kind: 'member', clusterId: 'f'.repeat(32) },
      { kind: 'unnamed', actor: 2 ** 48 - 1 },
    ] as const) {
      const greeting = { introduction, address, mayHaveMoved: introduction.kind === 'member' };
      for (const message of [
        { ...hello, greeting },
        { kind: 'welcome', nodeId: 'n1', bootId: 1, greeting },
        { kind: 'welcome', nodeId: 'n1', bootId: 1, firstTable: { isReleased: false, hash: 3 }, greeting },
        { kind: 'refusal', reason: 'not yet', isPending: true, greeting },
      ] as const) {
        assert.deepEqual(decodeHandshake(encodeHandshake(message)), message);
      }
    }
  });

  it('keeps a long refusal within the limit of a handshake', () => {
    const frame = encodeHandshake({ kind: 'refusal', reason: 'x'.repeat(100_000) });
    assert.ok(frame.length <= HANDSHAKE_BYTES_MAX);
    assert.equal(decodeHandshake(frame).kind, 'refusal');
  });

  it('rejects any flipped bit and any truncation with a coded error', async () => {
    const frame = encodeHandshake(hello);
    await fc.assert(
      fc.property(fc.nat(frame.length - 1), fc.nat(7), (at, bit) => {
        const flipped = frame.slice();
        flipped[at]! ^= 1 << bit;
        assert.throws(() => decodeHandshake(flipped), CodedError);
      }),
    );
    for (let end = 0; end < frame.length; end++) {
      assert.throws(() => decodeHandshake(frame.subarray(0, end)), CodedError);
    }
  });
});

describe('checkWelcome', () => {
  /** Returns true if either node refuses the other. Each is given by its first table, that table's hash, and its epoch. */
  function isRefused(...nodes: readonly (readonly ['released' | 'new', number, number])[]): boolean {
    const [a, b] = nodes.map(([kind, hash, epoch]) => ({
      ...local,
      epoch,
      firstTable: { isReleased: kind === 'released', hash },
    }));
    const [one, other] = [
      [a!, b!],
      [b!, a!],
    ].map(([local, peer]) =>
      checkWelcome(local!, { kind: 'welcome', nodeId: 'n2', bootId: 1, firstTable: firstTableInUse(peer!) }),
    );
    assert.equal(one === undefined, other === undefined);
    return one !== undefined;
  }

  it('keeps nodes with different first tables apart while one could serve with the wrong table', () => {
    assert.ok(isRefused(['new', 1, 1], ['released', 2, 1]));
    assert.ok(isRefused(['new', 1, 1], ['released', 2, 2]));
    assert.ok(!isRefused(['new', 1, 1], ['released', 2, 3]));
    assert.ok(!isRefused(['new', 1, 2], ['released', 2, 1]));
    assert.ok(!isRefused(['new', 1, 1], ['released', 1, 1]));
  });
});

describe('checkHello', () => {
  it('accepts a member that dialled the right node', () => {
    assert.equal(checkHello(local, hello), undefined);
  });

  const refusals: [string, Partial<Hello>, RegExp][] = [
    ['another cluster', { clusterName: 'town' }, /wrong cluster: "town".*"farm"/],
    ['a later version', { protocolVersion: 6 }, /^wrong protocol version: "n2" speaks 6, "n1" speaks 4 to 5/],
    [
      'an older version',
      { protocolVersion: 3 },
      /^wrong protocol version: "n2" speaks 3, "n1" speaks 4 to 5/,
    ],
    ['a wrong address', { nodeIdExpected: 'n3' }, /wrong node: "n2" meant to dial "n3" and reached "n1"/],
    ['its own id from another process', { nodeId: 'n1', bootId: 5 }, /duplicate id.*"n1"/],
    ['itself', { nodeId: 'n1', bootId: 11 }, /dialled itself/],
  ];
  for (const [name, change, pattern] of refusals) {
    it(`refuses ${name}`, () => {
      assert.match(checkHello(local, { ...hello, ...change }) ?? '', pattern);
    });
  }

  it('refuses an unknown node in a separate step', () => {
    assert.equal(checkMembership(local, 'n2'), undefined);
    assert.match(
      checkMembership(local, 'n9') ?? '',
      /unknown node: "n9".*"n1" knows in epoch 7 \(n1, n2, n3\); .*joined yet/,
    );
  });

  it('refuses an older version if it supports only the current one', () => {
    const reason = checkHello({ ...local, protocolVersionLeast: 5 }, { ...hello, protocolVersion: 4 }) ?? '';
    assert.match(reason, /^wrong protocol version: "n2" speaks 4, "n1" speaks 5; run the same release/);
  });

  it('refuses a version with the text that all releases recognise', () => {
    const text = 'wrong protocol version: "b" speaks 5, "a" speaks 4; run the same release on both';
    const older = { ...local, protocolVersion: 4, nodeId: 'a' };
    const refusal = checkHello(older, { ...hello, nodeId: 'b', nodeIdExpected: 'a' });
    assert.equal(refusal, text);
    assert.equal(isVersionRefusal(text), true);
    assert.equal(isVersionRefusal('wrong cluster: "wrong protocol version"'), false);
  });

  it('lists only the first members of a large cluster in a refusal', () => {
    const memberIds = new Set(Array.from({ length: 100 }, (_, i) => `n${i}`));
    const reason = checkMembership({ ...local, memberIds }, 'x') ?? '';
    assert.match(reason, /\(n0, n1, n10, n11, n12, n13, n14, n15 and 92 more\)/);
  });
});
