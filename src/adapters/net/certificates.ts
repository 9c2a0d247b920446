/**
 * Loads the certificate that a node presents to clients or peers. The files are polled, so a new certificate
 * needs no restart. If they become invalid, the previous certificate stays in use and an alarm is logged.
 */

import { readFile } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import type { Log } from '../../ports/log.ts';
import {
  type Authorities,
  authoritiesOf,
  certificatesIn,
  expiredIssuer,
  expiryOf,
  privateKeyIn,
  trustAnchors,
  type Validity,
  validitiesOf,
} from './certificate-chain.ts';

/** Paths of PEM files, as `openssl` and Let's Encrypt write them. */
export interface CertificateFiles {
  /** The certificate, followed by any intermediates. */
  readonly certificateFile: string;
  readonly keyFile: string;
  /** The CA that issued the certificate. Only its expiry is monitored here. */
  readonly authorityFile?: string | undefined;
  /** If set, clients must present a certificate signed by one of these CAs. */
  readonly clientAuthorityFile?: string | undefined;
}

/** The contents of the files. */
export interface Certificate {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca?: Buffer;
  /** The earliest expiry among `validities`, in wall-clock milliseconds. */
  readonly expiresAt: number;
  /** One entry per certificate in the files. */
  readonly validities: readonly Validity[];
  readonly authorities: Authorities;
}

const pollIntervalMs = 10_000;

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

  /** @throws Error with a message for the operator if the files are unusable */
  static async open(
    files: CertificateFiles,
    log: Log,
    everyMs: number = pollIntervalMs,
  ): Promise<Certificates> {
    const certificates = new Certificates(files, await read(files), log);
    certificates.#logExpiries();
    certificates.#schedulePoll(everyMs);
    return certificates;
  }

  /** The certificate in use. */
  get now(): Certificate {
    return this.#now;
  }

  /** Why the current files were rejected; empty if they are in use. */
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

  #schedulePoll(everyMs: number): void {
    this.#timer = setTimeout(() => {
      const timer = this.#timer;
      void this.#reload().then(() => {
        this.#logExpiries();
        if (this.#timer === timer) this.#schedulePoll(everyMs);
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

  async #reload(): Promise<void> {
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
    const message = `the certificate in ${certificateFile} expired on ${leaf.validTo}`;
    throw new Error(issuer === undefined ? message : `${issuer}, and ${message}`);
  }
  // createSecureContext accepts a key of a different type than the certificate's, and then fails every
  // handshake. A mismatch is normal while the two files are being replaced.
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
  return {
    ...context,
    validities,
    authorities: authoritiesOf(own, authorities),
    expiresAt: Math.min(...validities.map(({ expiresAt }) => expiresAt)),
  };
}
