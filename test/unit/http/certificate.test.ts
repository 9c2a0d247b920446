/** The status warns operators about certificates before they expire. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type PeerCertificateView, withCertificates } from '../../../src/http/certificate.ts';
import { FakeNode } from '../../support/fake-node.ts';

const dayMs = 24 * 3_600_000;

describe('certificates in the status', () => {
  const status = new FakeNode().status();
  const reasonsAt = (days: number, more: Partial<PeerCertificateView> = {}, problem = ''): string[] => {
    const expiresAt = Date.now() + (days + 0.5) * dayMs;
    const leaf = { role: 'leaf', subject: '', file: '', isEssential: true } as const;
    const validities = [{ ...leaf, expiresAt, warnsAt: expiresAt - 21 * dayMs }];
    const certificates = {
      now: { expiresAt, validities, authorities: { issuer: { subject: '' }, trusted: [] } },
      problem,
    };
    const view = { isRequired: true, isOwn: false, unproven: new Map(), makeToken: assert.fail, ...more };
    const { reasons, verdict } = withCertificates(status, { peers: { ...view, certificates } });
    const found = reasons.slice(status.reasons.length);
    assert.equal(verdict === status.verdict, found.length === 0 || status.verdict !== 'well');
    return found.map(({ severity, what, action }) => `${severity}: ${what}; ${action}`);
  };

  it('add no reason while they are valid', () => {
    assert.deepEqual(reasonsAt(22), []);
    assert.equal(withCertificates(status, {}), status);
  });

  it('are reported three weeks before they expire, with the way to renew them', () => {
    assert.match(
      reasonsAt(20)[0]!,
      /^degraded: the certificate for other nodes expires in 20 days; replace the certificate/,
    );
    assert.match(reasonsAt(20, { isOwn: true })[0]!, /a member that holds the CA key renews it/);
    assert.match(reasonsAt(-1)[0]!, /^critical: the certificate for other nodes has expired/);
  });

  it('are reported if their files are unusable, or a peer has none', () => {
    assert.match(
      reasonsAt(300, {}, 'no key')[0]!,
      /a new certificate for other nodes cannot be used: no key/,
    );
    const unproven = new Map([['n3', 'speaks plain text']]);
    assert.match(reasonsAt(300, { unproven })[0]!, /n3 speaks plain text; give n3 a certificate/);
  });
});
