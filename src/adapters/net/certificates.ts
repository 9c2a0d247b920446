/**
 * The certificate that clients, or other nodes, are shown, from its files. They are looked at again and again, so that a new certificate needs
 * no restart. Files that make no sense change nothing: the certificate of before stays in force, and operators are told.
 */

import { readFile } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import type { Log } from '../../ports/log.ts';
import {
  certificatesIn,
  expiredIssuer,
  expiryOf,
  privateKeyIn,
  trustAnchors,
  type Validity,
  validitiesOf,
} from './certificate-chain.ts';

/** Where the files are: PEM, as `openssl` and Let's Encrypt write them. */
export interface CertificateFiles {
  /** The certificate, and those between it and its authority. */
  readonly certificateFile: string;
  readonly keyFile: string;
  /** Holds the authority that issued the certificate. Only its expiry is watched here. */
  readonly authorityFile?: string | undefined;
  /** Whoever connects has to show a certificate that one of these authorities signed. */
  readonly clientAuthorityFile?: string | undefined;
}

/** What the files hold. */
export interface Certificate {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca?: Buffer;
  /** The earliest expiry among `validities`, wall milliseconds. */
  readonly expiresAt: number;
  /** Of every certificate in the files. */
  readonly validities: readonly Validity[];
}

const lookEveryMs = 10_000;

export class Certificates {
  readonly #files: CertificateFiles;
  readonly #log: Log;
  readonly #listeners: ((now: Certificate) => void)[] = [];
  #now: Certificate;
  #timer: NodeJS.Timeout | undefined = undefined;
  #problem = '';
  /** The expiries that were logged, each once as a warning and once as an alarm. */
  #logged: ReadonlySet<string> = new Set();

  private constructor(files: CertificateFiles, now: Certificate, log: Log) {
    this.#files = files;
    this.#now = now;
    this.#log = log;
  }

  /** @throws Error, in words, for files that cannot be used */
  static async open(files: CertificateFiles, log: Log, everyMs: number = lookEveryMs): Promise<Certificates> {
    const certificates = new Certificates(files, await read(files), log);
    certificates.#logExpiries();
    certificates.#lookIn(everyMs);
    return certificates;
  }

  /** The certificate in force. */
  get now(): Certificate {
    return this.#now;
  }

  /** Why the files as they are now are not used; empty if they are. */
  get problem(): string {
    return this.#problem;
  }

  onChange(listener: (now: Certificate) => void): void {
    this.#listeners.push(listener);
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #lookIn(everyMs: number): void {
    this.#timer = setTimeout(() => {
      const looked = this.#timer;
      void this.#look().then(() => {
        this.#logExpiries();
        if (this.#timer === looked) this.#lookIn(everyMs);
      });
    }, everyMs);
    this.#timer.unref();
  }

  #logExpiries(): void {
    const now = Date.now();
    const logged = new Set<string>();
    for (const { role, subject, file, expiresAt, warnsAt, isEssential } of this.#now.validities) {
      if (now < warnsAt) continue;
      const level = isEssential && now >= expiresAt ? 'alarm' : 'warn';
      const fields = { role, subject, file, expiresAt: new Date(expiresAt).toISOString() };
      const line = JSON.stringify([level, fields]);
      if (!this.#logged.has(line)) this.#log.write(level, 'certificate-expires', fields);
      logged.add(line);
    }
    this.#logged = logged;
  }

  async #look(): Promise<void> {
    try {
      const next = await read(this.#files);
      this.#problem = '';
      const { cert, key, ca } = this.#now;
      const isSame = next.cert.equals(cert) && next.key.equals(key) && (next.ca ?? cert).equals(ca ?? cert);
      this.#now = next;
      if (isSame) return;
      const expiresAt = new Date(next.expiresAt).toISOString();
      this.#log.write('info', 'certificate-changed', { file: this.#files.certificateFile, expiresAt });
      for (const listener of this.#listeners) listener(next);
    } catch (error) {
      const { message } = error as Error;
      if (message === this.#problem) return;
      this.#problem = message;
      this.#log.write('alarm', 'certificate-refused', {
        message: `${message}; the previous certificate stays in use`,
      });
    }
  }
}

async function read(files: CertificateFiles): Promise<Certificate> {
  const { certificateFile, keyFile, authorityFile, clientAuthorityFile } = files;
  const authorityFiles = [...new Set([clientAuthorityFile, authorityFile])].filter(
    (file) => file !== undefined,
  );
  const [cert, key, ...trusted] = await Promise.all([
    readFile(certificateFile),
    readFile(keyFile),
    ...authorityFiles.map((file) => readFile(file)),
  ]);
  const own = { file: certificateFile, certificates: certificatesIn(cert, certificateFile) };
  const authorities = authorityFiles.map((file, at) => ({
    file,
    certificates: certificatesIn(trusted[at]!, file),
  }));
  const validities = validitiesOf(own, authorities);
  const leaf = own.certificates[0]!;
  if (expiryOf(leaf) <= Date.now()) {
    const issuer = expiredIssuer(validities);
    const words = `the certificate in ${certificateFile} expired on ${leaf.validTo}`;
    throw new Error(issuer === undefined ? words : `${issuer}, and ${words}`);
  }
  // createSecureContext accepts a key of another type than the certificate's, and then fails every handshake. While both
  // files are replaced, one may be there before the other.
  if (!leaf.checkPrivateKey(privateKeyIn(key, keyFile))) {
    throw new Error(`the key in ${keyFile} does not match the certificate in ${certificateFile}`);
  }
  const context = {
    cert,
    key,
    ...(clientAuthorityFile === undefined ? {} : { ca: trustAnchors(trusted[0]!) }),
  };
  try {
    createSecureContext(context);
  } catch (error) {
    throw new Error(`OpenSSL rejects the certificate in ${certificateFile}: ${(error as Error).message}`);
  }
  return { ...context, validities, expiresAt: Math.min(...validities.map(({ expiresAt }) => expiresAt)) };
}
