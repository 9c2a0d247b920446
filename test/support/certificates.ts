/** A certificate authority for tests, and certificates for 127.0.0.1 and `localhost`. */

// The X.509 library below `selfsigned` needs this polyfill.
import 'reflect-metadata';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generate } from 'selfsigned';

export interface SignedCertificate {
  readonly cert: string;
  readonly key: string;
}

const dayMs = 24 * 3_600_000;

export interface CertificateOptions {
  /** Days until it expires; negative if it has expired. */
  readonly days: number;
  /** Days since it became valid; 2 by default. */
  readonly ageDays?: number;
  /** Without an issuer, the certificate is self-signed. */
  readonly issuer?: SignedCertificate;
  /** By default, a self-signed certificate is a CA certificate. */
  readonly isAuthority?: boolean;
}

export async function makeCertificate(name: string, options: CertificateOptions): Promise<SignedCertificate> {
  const { days, ageDays = 2, issuer: ca, isAuthority = ca === undefined } = options;
  const { cert, private: key } = await generate([{ name: 'commonName', value: name }], {
    keyType: 'ec',
    algorithm: 'sha256',
    notBeforeDate: new Date(Date.now() - ageDays * dayMs),
    notAfterDate: new Date(Date.now() + days * dayMs),
    ...(ca === undefined ? {} : { ca }),
    extensions: [
      { name: 'basicConstraints', cA: isAuthority, critical: true },
      {
        name: 'subjectAltName',
        altNames: [
          { type: 2, value: 'localhost' },
          { type: 7, ip: '127.0.0.1' },
        ],
      },
    ],
  });
  return { cert, key };
}

export class TestAuthority {
  readonly certificate: SignedCertificate;

  private constructor(certificate: SignedCertificate) {
    this.certificate = certificate;
  }

  static async make(): Promise<TestAuthority> {
    return new TestAuthority(await makeCertificate('Authority for tests', { days: 365 }));
  }

  /** @param days until the certificate expires; negative for an expired one */
  sign(days = 365, ageDays = 2): Promise<SignedCertificate> {
    return makeCertificate('localhost', { days, ageDays, issuer: this.certificate });
  }
}

/** Writes a node's certificate and key, and returns their paths. */
export function writeCertificate(
  folder: string,
  { cert, key }: SignedCertificate,
): { cert: string; key: string } {
  const paths = { cert: join(folder, 'node.crt'), key: join(folder, 'node.key') };
  writeFileSync(paths.cert, cert);
  writeFileSync(paths.key, key);
  return paths;
}
