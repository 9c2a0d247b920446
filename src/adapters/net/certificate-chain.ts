/** Reads certificates and keys from PEM, and finds every certificate whose expiry would break a connection (RFC 5280, 6.1.3). */

import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';

/** The validity period of one certificate. Times are wall-clock milliseconds. */
export interface Validity {
  /** The node's own certificate, an intermediate sent with it, or a trusted CA. */
  readonly role: 'leaf' | 'intermediate' | 'authority';
  readonly subject: string;
  readonly file: string;
  readonly expiresAt: number;
  /** When expiry warnings begin. */
  readonly warnsAt: number;
  /** False for a CA that is one of several in its file and did not issue the node's certificate. */
  readonly isEssential: boolean;
}

/** Identifies a CA. */
export interface AuthorityName {
  readonly subject: string;
  /** The SHA-256 fingerprint of its certificate, as OpenSSL prints it. Absent if the node lacks that certificate. */
  readonly fingerprint?: string;
}

export interface Authorities {
  /** The CA that signed the node's certificate. */
  readonly issuer: AuthorityName;
  /** The CAs in the node's CA files. */
  readonly trusted: readonly AuthorityName[];
}

/** The certificates of one file. */
export interface Bundle {
  readonly file: string;
  readonly certificates: readonly X509Certificate[];
}

const warningMsMax = 21 * 24 * 3_600_000;
/**
 * Renewal is overdue once this fraction of the lifetime is left. Renewing a 90-day certificate 15 days early
 * leaves a sixth.
 */
const warningShare = 1 / 8;

const pemBlock = /-----BEGIN ((?:TRUSTED |X509 )?CERTIFICATE)-----[^-]*-----END \1-----/g;

/** @throws Error unless `pem` holds at least one certificate, and all are readable */
export function certificatesIn(pem: Buffer | string, file: string): X509Certificate[] {
  // X509Certificate also reads DER, which node:tls silently ignores.
  const blocks = pem.toString().match(pemBlock);
  if (blocks === null) {
    throw new Error(`${file} holds no certificate in PEM, which begins with -----BEGIN CERTIFICATE-----`);
  }
  return blocks.map((block, index) => {
    try {
      return new X509Certificate(block);
    } catch {
      throw new Error(`certificate ${index + 1} in ${file} is damaged`);
    }
  });
}

/** @throws Error for a key that is encrypted or unreadable */
export function privateKeyIn(pem: Buffer | string, file: string): KeyObject {
  // Checked first, because OpenSSL would prompt for the passphrase on a terminal.
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: *4, *ENCRYPTED/.test(pem.toString())) {
    throw new Error(`the key in ${file} is encrypted; remove its passphrase with "openssl pkey"`);
  }
  try {
    return createPrivateKey(pem);
  } catch {
    throw new Error(`the key in ${file} is not a private key in PEM`);
  }
}

export function expiryOf(certificate: X509Certificate): number {
  return Date.parse(certificate.validTo);
}

/** Returns the subject on one line, such as `CN=shop`. */
export function subjectOf(certificate: X509Certificate): string {
  return oneLine(certificate.subject);
}

/** @param name undefined for an empty name, whatever the types of Node.js say */
function oneLine(name: string | undefined): string {
  return (name ?? '').replaceAll('\n', ', ');
}

/** Returns `first` and its chain of issuers, as far as they are among `candidates`. */
export function pathOf(first: X509Certificate, candidates: readonly X509Certificate[]): X509Certificate[] {
  const path = [first];
  for (let last = first; !last.checkIssued(last);) {
    const issuers = candidates.filter((each) => !path.includes(each) && last.checkIssued(each));
    const issuer = issuers.sort((a, b) => expiryOf(b) - expiryOf(a))[0];
    if (issuer === undefined) break;
    path.push(issuer);
    last = issuer;
  }
  return path;
}

/** @param own the node's certificate first, then the intermediates */
export function validitiesOf(own: Bundle, authorities: readonly Bundle[]): Validity[] {
  const all = [own, ...authorities].flatMap(({ certificates }) => certificates);
  // Among certificates with the same subject and key, the one that expires last is used.
  const current = (certificate: X509Certificate): X509Certificate =>
    all
      .filter((each) => each.subject === certificate.subject && each.publicKey.equals(certificate.publicKey))
      .reduce((best, each) => (expiryOf(each) > expiryOf(best) ? each : best));
  const leaf = own.certificates[0]!;
  const path = pathOf(leaf, all);
  return [own, ...authorities].flatMap((bundle) =>
    bundle.certificates
      .filter((certificate) => certificate === leaf || current(certificate) === certificate)
      .map((certificate): Validity => {
        const role = certificate === leaf ? 'leaf' : bundle === own ? 'intermediate' : 'authority';
        const expiresAt = expiryOf(certificate);
        const lifetimeMs = expiresAt - Date.parse(certificate.validFrom);
        // A trusted CA is replaced manually on every node, so it gets the full warning period however short
        // its lifetime.
        const warningMs =
          role === 'authority' ? warningMsMax : Math.min(warningMsMax, lifetimeMs * warningShare);
        const isEssential = bundle === own || bundle.certificates.length === 1 || path.includes(certificate);
        const warnsAt = expiresAt - warningMs;
        return { role, subject: subjectOf(certificate), file: bundle.file, expiresAt, warnsAt, isEssential };
      }),
  );
}

/** Takes the arguments of `validitiesOf`. */
export function authoritiesOf(own: Bundle, authorities: readonly Bundle[]): Authorities {
  const nameOf = (certificate: X509Certificate): AuthorityName => ({
    subject: subjectOf(certificate),
    fingerprint: certificate.fingerprint256,
  });
  const leaf = own.certificates[0]!;
  const trusted = authorities.flatMap(({ certificates }) => certificates);
  // The signature decides, because the old and the new CA of a cluster may have the same name.
  const issuer = [...trusted, ...own.certificates].find(
    (each) => each.subject === leaf.issuer && leaf.verify(each.publicKey),
  );
  return {
    issuer: issuer === undefined ? { subject: oneLine(leaf.issuer) } : nameOf(issuer),
    trusted: [...new Map(trusted.map((each) => [each.fingerprint256, nameOf(each)])).values()],
  };
}

/** Names a certificate other than the leaf, for messages. */
function describeIssuer({ role, subject, file }: Validity): string {
  return `the ${role === 'authority' ? 'CA certificate' : 'intermediate certificate'} "${subject}" in ${file}`;
}

/** Describes an expired issuer that the node depends on, or returns undefined. */
export function expiredIssuer(validities: readonly Validity[]): string | undefined {
  const now = Date.now();
  const found = validities.find(
    ({ role, isEssential, expiresAt }) => role !== 'leaf' && isEssential && expiresAt <= now,
  );
  return found && `${describeIssuer(found)} expired on ${new Date(found.expiresAt).toISOString()}`;
}

/** OpenSSL's auxiliary trust settings, in DER: SEQUENCE { trust SEQUENCE { serverAuth, clientAuth } }. */
const trustedForTls = Buffer.from('3016301406082b0601050507030106082b06010505070302', 'hex');

/**
 * Returns the `ca` option for a CA file, such that an intermediate is a trust anchor without its root.
 * `tls.Server` ignores `allowPartialTrustChain`, so intermediates are marked as trusted, as
 * `openssl x509 -addtrust` does.
 */
export function trustAnchors(pem: Buffer): Buffer {
  const text = pem.toString().replace(pemBlock, (block, label) => {
    const certificate = new X509Certificate(block);
    if (label !== 'CERTIFICATE' || !certificate.ca || certificate.checkIssued(certificate)) return block;
    const lines = Buffer.concat([certificate.raw, trustedForTls])
      .toString('base64')
      .match(/.{1,64}/g)!;
    return ['-----BEGIN TRUSTED CERTIFICATE-----', ...lines, '-----END TRUSTED CERTIFICATE-----'].join('\n');
  });
  return Buffer.from(text);
}
