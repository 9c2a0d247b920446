/**
 * Adds certificate problems to a node's status: a client-facing or peer certificate, or one of its issuers,
 * is about to expire; new certificate files cannot be used; or a peer is unverified.
 */

import type { NodeStatus, StatusReason } from '../node/api/status.ts';
import { verdictOf } from '../node/api/verdict.ts';
import type { PeerTlsView } from './api/join-tokens.ts';
import type { AuthoritiesView } from './authorities.ts';

/** See `Validity` in `src/adapters/net/certificate-chain.ts`. */
export interface ValidityView {
  readonly role: 'leaf' | 'intermediate' | 'authority';
  readonly subject: string;
  readonly file: string;
  readonly expiresAt: number;
  readonly warnsAt: number;
  readonly isEssential: boolean;
}

/** Implemented by `Certificates`. */
export interface CertificateView {
  readonly now: {
    readonly expiresAt: number;
    readonly validities: readonly ValidityView[];
    readonly authorities: AuthoritiesView;
  };
  /** Why the current files were rejected; empty if they are in use. */
  readonly problem: string;
}

/** The state of peer TLS. */
export interface PeerCertificateView extends PeerTlsView {
  readonly certificates: CertificateView;
  /** True if the cluster's own CA issues and renews the certificate. */
  readonly isOwn: boolean;
  /** Peers that were accepted without a valid certificate, each with the reason. */
  readonly unproven: ReadonlyMap<string, string>;
}

const dayMs = 24 * 3_600_000;
const units = [
  ['days', dayMs],
  ['hours', 3_600_000],
  ['minutes', 60_000],
] as const;

/** Returns the Unix time in milliseconds at which the status starts to warn of an expiry. */
export function warningTimeOf(view: CertificateView): number {
  return Math.min(...view.now.validities.map(({ warnsAt }) => warnsAt));
}

/** The message fragments for client-facing or peer certificates. */
interface CertificateUse {
  readonly audience: string;
  readonly meaning: string;
  readonly renewal: string;
}

const manualRenewal = 'replace the certificate and key files; no restart is needed';
const clientUse: CertificateUse = {
  audience: 'clients',
  meaning: 'after expiry, clients that verify it cannot connect over TLS',
  renewal: manualRenewal,
};
const peerUse: CertificateUse = {
  audience: 'other nodes',
  meaning: 'after expiry, this node and its peers cannot connect to each other',
  renewal: manualRenewal,
};

/** Returns the status with a reason added for each certificate problem. */
export function withCertificates(
  status: NodeStatus,
  {
    certificates,
    peers,
  }: {
    readonly certificates?: CertificateView | undefined;
    readonly peers?: PeerCertificateView | undefined;
  },
): NodeStatus {
  const { node } = status;
  const found: StatusReason[] = [];
  if (certificates !== undefined) found.push(...reasonsOf(node, certificates, clientUse));
  if (peers !== undefined) {
    const renewal = `a member that holds the CA key renews it: make sure that one is running, or restart ${node} with a new token`;
    found.push(...reasonsOf(node, peers.certificates, peers.isOwn ? { ...peerUse, renewal } : peerUse));
    for (const [peer, fault] of peers.unproven) {
      found.push({
        code: 'peer-unproven',
        severity: 'degraded',
        subject: peer,
        what: `to ${node}, ${peer} ${fault}`,
        meaning: 'it is accepted only because "insecure" is set on this node',
        action: `give ${peer} a certificate, then remove "insecure"`,
      });
    }
  }
  if (found.length === 0) return status;
  const reasons = [...status.reasons, ...found];
  return { ...status, reasons, verdict: verdictOf(reasons) };
}

function describeExpiry(leftMs: number): string {
  if (leftMs <= 0) return 'has expired';
  const [unit, ms] = units.find(([, each]) => leftMs >= 2 * each) ?? ['seconds', 1000];
  return `expires in ${Math.floor(leftMs / ms)} ${unit}`;
}

function expiryReason(
  node: string,
  validity: ValidityView,
  { audience, meaning, renewal }: CertificateUse,
): StatusReason {
  const { role, subject, file, expiresAt, isEssential } = validity;
  const leftMs = expiresAt - Date.now();
  const name = {
    leaf: `the certificate for ${audience}`,
    intermediate: `the intermediate certificate "${subject}" for ${audience}, in ${file},`,
    authority: `the CA certificate "${subject}" for ${audience}, in ${file},`,
  };
  const replace =
    'replace the CA certificate on all nodes, and the certificates that it issued; no restart is needed';
  const action = { leaf: renewal, intermediate: manualRenewal, authority: replace };
  return {
    code: 'certificate-expires',
    severity: leftMs <= 0 && isEssential ? 'critical' : 'degraded',
    subject: node,
    what: `${name[role]} ${describeExpiry(leftMs)}`,
    meaning: role === 'authority' ? 'after expiry, certificates that it issued are rejected' : meaning,
    action: isEssential ? action[role] : `${replace}. If it is no longer used, remove it from the file`,
  };
}

function reasonsOf(subject: string, view: CertificateView, use: CertificateUse): StatusReason[] {
  const { problem } = view;
  const { audience } = use;
  const due = view.now.validities.filter(({ warnsAt }) => warnsAt <= Date.now());
  // A leaf whose lifetime was capped at its issuer's expiry cannot be renewed, so report the issuer instead.
  const endsWithIssuer = ({ expiresAt }: ValidityView): boolean =>
    due.some((each) => each.role !== 'leaf' && each.isEssential && each.expiresAt === expiresAt);
  const found = due
    .filter((validity) => validity.role !== 'leaf' || !endsWithIssuer(validity))
    .map((validity) => expiryReason(subject, validity, use));
  if (problem !== '') {
    found.push({
      code: 'certificate-refused',
      severity: 'degraded',
      subject,
      what: `a new certificate for ${audience} cannot be used: ${problem}`,
      meaning: 'the previous certificate stays in use until it expires',
      action: 'correct the files; no restart is needed',
    });
  }
  return found;
}
