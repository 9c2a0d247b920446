/** What `dure status` says about each node's CAs, from real certificates. */

import assert from 'node:assert/strict';
import { createPublicKey, X509Certificate } from 'node:crypto';
import { describe, test } from 'node:test';
import {
  type CertificateWithKey,
  makeAuthority,
  makeKey,
  signNode,
} from '../../../src/adapters/net/certificate-authority.ts';
import { type Authorities, authoritiesOf } from '../../../src/adapters/net/certificate-chain.ts';
import { authorityTexts } from '../../../src/main/cli/authority-view.ts';

describe('the CAs in dure status', () => {
  const [old, next] = [makeAuthority('shop'), makeAuthority('shop')];
  const nameOf = ({ cert }: CertificateWithKey): string =>
    `"CN=Dure cluster shop" (${new X509Certificate(cert).fingerprint256.slice(0, 17)})`;
  const bundleOf = (pem: string) => ({ file: 'file', certificates: [new X509Certificate(pem)] });

  function signedBy(issuer: CertificateWithKey, ...trusted: CertificateWithKey[]): Authorities {
    const key = createPublicKey(makeKey()).export({ type: 'spki', format: 'pem' }).toString();
    return authoritiesOf(
      bundleOf(signNode(issuer, 'n1', key)),
      trusted.map(({ cert }) => bundleOf(cert)),
    );
  }

  test('tell two CAs of the same name apart during a rotation', () => {
    const nodes = Object.entries({
      n1: signedBy(next, old, next, old),
      n2: signedBy(old, old, next),
      'n2~2': signedBy(old, next, old),
      n3: signedBy(old, old),
      n4: signedBy(old, old),
    }).map(([id, peers]) => ({ id, answer: { authorities: { peers } } }));
    assert.deepEqual(authorityTexts(nodes), [
      `CA for peers on n1: ${nameOf(next)}; also trusts ${nameOf(old)}`,
      `CA for peers on n2: ${nameOf(old)}; also trusts ${nameOf(next)}`,
      `CA for peers on n3, n4: ${nameOf(old)}`,
    ]);
  });

  test('name a node without TLS, but not one that is down or runs the previous release', () => {
    const nodes = [
      { id: 'n1', answer: { authorities: { clients: signedBy(old) } } },
      { id: 'n2', answer: { authorities: {} } },
      { id: 'n3', answer: {} },
      { id: 'n4', answer: undefined },
    ];
    assert.deepEqual(authorityTexts(nodes), [
      'CA for clients on n1: "CN=Dure cluster shop"',
      'CA for clients on n2: none (plain text)',
    ]);
    assert.deepEqual(authorityTexts(nodes.slice(1)), []);
  });
});
