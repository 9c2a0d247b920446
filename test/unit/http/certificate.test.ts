/** What operators are told of certificates, before it is too late. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type PeerCertificateView, withCertificates } from '../../../src/http/certificate.ts';
import { FakeNode } from '../../support/fake-node.ts';

const dayMs = 24 * 3_600_000;

describe('certificates in the status', () => {
  const status = new FakeNode().status();
  const told = (days: number, more: Partial<PeerCertificateView> = {}, problem = ''): string[] => {
    const certificates = { now: { expiresAt: Date.now() + (days + 0.5) * dayMs }, problem };
    const view = { isRequired: true, isOwn: false, unproven: new Map(), makeToken: assert.fail, ...more };
    const { reasons, verdict } = withCertificates(status, { peers: { ...view, certificates } });
    const found = reasons.slice(status.reasons.length);
    assert.equal(verdict === status.verdict, found.length === 0 || status.verdict !== 'well');
    return found.map(({ severity, what, action }) => `${severity}: ${what}; ${action}`);
  };

  it('says nothing while all is well', () => {
    assert.deepEqual(told(22), []);
    assert.equal(withCertificates(status, {}), status);
  });

  it('tells three weeks before nodes cannot connect any more, and who is to renew', () => {
    assert.match(
      told(20)[0]!,
      /^degraded: the certificate for other nodes expires in 20 days; replace the certificate/,
    );
    assert.match(told(20, { isOwn: true })[0]!, /a member that holds the CA key renews it/);
    assert.match(told(-1)[0]!, /^critical: the certificate for other nodes has expired/);
  });

  it('tells of files that cannot be used, and of peers without a certificate', () => {
    assert.match(told(300, {}, 'no key')[0]!, /a new certificate for other nodes cannot be used: no key/);
    const unproven = new Map([['n3', 'speaks plain text']]);
    assert.match(told(300, { unproven })[0]!, /n3 speaks plain text; give n3 a certificate/);
  });
});
