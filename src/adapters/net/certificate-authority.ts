/**
 * Creates a certificate authority (CA) and signs node certificates. Node.js verifies certificates but cannot
 * create them, so `@peculiar/asn1-x509` builds the structure and Node.js signs it. This module is loaded on
 * demand.
 */

import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { isIP } from 'node:net';
import { AsnConvert, OctetString } from '@peculiar/asn1-schema';
import {
  AlgorithmIdentifier,
  AttributeTypeAndValue,
  AttributeValue,
  AuthorityKeyIdentifier,
  BasicConstraints,
  Certificate,
  ExtendedKeyUsage,
  Extension,
  Extensions,
  GeneralName,
  id_ce_authorityKeyIdentifier,
  id_ce_basicConstraints,
  id_ce_extKeyUsage,
  id_ce_keyUsage,
  id_ce_subjectAltName,
  id_ce_subjectKeyIdentifier,
  id_kp_clientAuth,
  id_kp_serverAuth,
  KeyUsage,
  KeyUsageFlags,
  Name,
  RelativeDistinguishedName,
  SubjectAlternativeName,
  SubjectKeyIdentifier,
  SubjectPublicKeyInfo,
  TBSCertificate,
  Validity,
  Version,
} from '@peculiar/asn1-x509';
import { certificatesIn, expiryOf, pathOf, privateKeyIn, subjectOf } from './certificate-chain.ts';

/** A certificate and its key, in PEM. */
export interface CertificateWithKey {
  readonly cert: string;
  readonly key: string;
}

const dayMs = 24 * 3_600_000;
/** Long, because replacing the CA requires a change on every node. */
const caDays = 20 * 365;
/** Long enough for a node that was off for months to be accepted again. */
const nodeDays = 365;
/** Allowance for clock skew between nodes. */
const backdatedMs = 3_600_000;

const commonName = '2.5.4.3';

/** Signature algorithm by type of CA key: its object identifier, and the hash as Node.js names it. */
const signatures: Readonly<Record<string, readonly [oid: string, hash: string | null]>> = {
  ec: ['1.2.840.10045.4.3.2', 'sha256'],
  rsa: ['1.2.840.113549.1.1.11', 'sha256'],
  ed25519: ['1.3.101.112', null],
};

/** Generates a P-256 private key, which all TLS libraries support, in PEM. */
export function makeKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
}

/** Creates a self-signed CA for one cluster. */
export function makeAuthority(clusterName: string): CertificateWithKey {
  const key = makeKey();
  const name = nameOf(`Dure cluster ${clusterName}`);
  const usage = KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign;
  const publicKey = createPublicKey(key);
  const id = createHash('sha256')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest();
  const extensions = [
    extension(id_ce_subjectKeyIdentifier, new SubjectKeyIdentifier(toArrayBuffer(id.subarray(0, 20))), false),
    extension(id_ce_basicConstraints, new BasicConstraints({ cA: true, pathLenConstraint: 0 }), true),
    extension(id_ce_keyUsage, new KeyUsage(usage), true),
  ];
  const template = {
    issuer: name,
    subject: name,
    publicKey,
    until: Date.now() + caDays * dayMs,
    extensions,
  };
  return { cert: certificateOf(template, createPrivateKey(key)), key };
}

/**
 * Signs a certificate that identifies a node, valid for both server and client authentication.
 *
 * @param authority the CA; if its PEM holds several certificates, the first one signs
 * @param publicKey the node's public key, in PEM
 * @param days lifetime, capped at the CA's; a negative value gives an expired certificate
 * @param host the name or IP address for which clients are to accept the certificate too
 * @throws Error if the CA or the key is unusable
 */
export function signNode(
  authority: CertificateWithKey,
  nodeId: string,
  publicKey: string,
  days: number = nodeDays,
  host?: string,
): string {
  const [own, ...others] = certificatesIn(authority.cert, 'the CA file') as [X509Certificate];
  const signer = privateKeyIn(authority.key, 'the CA key file');
  const earliest = pathOf(own, others).reduce((a, b) => (expiryOf(b) < expiryOf(a) ? b : a));
  if (expiryOf(earliest) <= Date.now()) {
    throw new Error(
      `the CA certificate "${subjectOf(earliest)}" expired on ${earliest.validTo}, and must be replaced`,
    );
  }
  const until = Math.min(Date.now() + days * dayMs, expiryOf(earliest));
  if (!own.checkPrivateKey(signer))
    throw new Error('the private key of the CA does not match its certificate');
  const { subject: issuer, extensions: caExtensions = [] } = AsnConvert.parse(
    own.raw,
    Certificate,
  ).tbsCertificate;
  const caKeyId = caExtensions.find(({ extnID }) => extnID === id_ce_subjectKeyIdentifier);
  const names = new SubjectAlternativeName([new GeneralName({ dNSName: nodeId })]);
  if (host !== undefined)
    names.push(new GeneralName(isIP(host) === 0 ? { dNSName: host } : { iPAddress: host }));
  const extensions = [
    extension(id_ce_basicConstraints, new BasicConstraints({ cA: false }), true),
    extension(id_ce_keyUsage, new KeyUsage(KeyUsageFlags.digitalSignature), true),
    extension(id_ce_extKeyUsage, new ExtendedKeyUsage([id_kp_serverAuth, id_kp_clientAuth]), false),
    extension(id_ce_subjectAltName, names, false),
  ];
  if (caKeyId !== undefined) {
    const keyIdentifier = AsnConvert.parse(caKeyId.extnValue.buffer, SubjectKeyIdentifier);
    const of = new AuthorityKeyIdentifier({ keyIdentifier });
    extensions.push(extension(id_ce_authorityKeyIdentifier, of, false));
  }
  const template = {
    issuer,
    subject: nameOf(nodeId),
    publicKey: createPublicKey(publicKey),
    until,
    extensions,
  };
  return certificateOf(template, signer);
}

interface CertificateTemplate {
  readonly issuer: Name;
  readonly subject: Name;
  readonly publicKey: KeyObject;
  /** Expiry, in wall-clock milliseconds. */
  readonly until: number;
  readonly extensions: Extension[];
}

function certificateOf(
  { issuer, subject, publicKey, until, extensions }: CertificateTemplate,
  signer: KeyObject,
): string {
  const [algorithm, hash] = signatures[signer.asymmetricKeyType ?? ''] ?? [];
  if (algorithm === undefined) throw new Error(`unsupported CA key type: ${signer.asymmetricKeyType}`);
  const signature = new AlgorithmIdentifier({
    algorithm,
    ...(signer.asymmetricKeyType === 'rsa' ? { parameters: null } : {}),
  });
  const serial = randomBytes(16);
  // The serial number must be positive and have no leading zero octet.
  serial[0] = (serial[0]! & 0x3f) | 0x40;
  const now = Date.now();
  const tbsCertificate = new TBSCertificate({
    version: Version.v3,
    serialNumber: toArrayBuffer(serial),
    signature,
    issuer,
    validity: new Validity({
      notBefore: new Date(Math.min(now, until - dayMs) - backdatedMs),
      notAfter: new Date(until),
    }),
    subject,
    subjectPublicKeyInfo: AsnConvert.parse(
      publicKey.export({ type: 'spki', format: 'der' }),
      SubjectPublicKeyInfo,
    ),
    extensions: new Extensions(extensions),
  });
  const body = AsnConvert.serialize(tbsCertificate);
  const signatureValue = toArrayBuffer(sign(hash, Buffer.from(body), signer));
  const certificate = new Certificate({ tbsCertificate, signatureAlgorithm: signature, signatureValue });
  return new X509Certificate(Buffer.from(AsnConvert.serialize(certificate))).toString();
}

function nameOf(text: string): Name {
  const value = new AttributeValue({ utf8String: text });
  return new Name([new RelativeDistinguishedName([new AttributeTypeAndValue({ type: commonName, value })])]);
}

function extension(extnID: string, value: unknown, critical: boolean): Extension {
  return new Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) });
}

/** Copies the bytes into an ArrayBuffer of exactly their size. */
function toArrayBuffer(bytes: Uint8Array): ArrayBuffer {
  return new Uint8Array(bytes).buffer;
}
