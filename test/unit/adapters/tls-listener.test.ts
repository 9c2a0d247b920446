/** One port for TLS and plain text, and the reloading of its certificates. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { Certificates } from '../../../src/adapters/net/certificates.ts';
import { TlsListener } from '../../../src/adapters/net/tls-listener.ts';
import { LOG_SILENT, type Log } from '../../../src/ports/log.ts';
import { type SignedCertificate, TestAuthority, writeCertificate } from '../../support/certificates.ts';
import { until } from '../../support/wait.ts';

describe('a port for TLS and plain text', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-tls-'));
  /** The log events of the listener that was opened last. */
  let events: string[] = [];
  let files = '';
  const closers: (() => unknown)[] = [];
  let authority: TestAuthority;
  let signed: SignedCertificate;

  before(async () => {
    authority = await TestAuthority.make();
    signed = await authority.sign();
  });
  after(async () => {
    for (const close of closers.reverse()) await close();
    rmSync(folder, { recursive: true });
  });

  /** Starts a server that echoes each chunk in upper case. */
  async function open(
    isRequired: boolean,
    clientAuthorityFile?: string,
    from?: string,
  ): Promise<{ port: number; certificates: Certificates }> {
    files = mkdtempSync(join(folder, 'listener-'));
    const paths = writeCertificate(files, signed);
    const own: string[] = [];
    events = own;
    const log: Log = { write: (_level, event) => void own.push(event) };
    const names = { certificateFile: paths.cert, keyFile: paths.key, clientAuthorityFile };
    const certificates = await Certificates.open(names, log, 20);
    const { accept } = new TlsListener({ certificates, isRequired, log }, (socket) => {
      socket.on('error', () => {});
      socket.on('end', () => socket.end());
      socket.on('data', (chunk: Buffer) => socket.write(chunk.toString().toUpperCase()));
    });
    const server: Server = createServer({ allowHalfOpen: true }, (socket) => {
      if (from !== undefined) Object.defineProperty(socket, 'remoteAddress', { value: from });
      accept(socket);
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    closers.push(
      () => certificates.close(),
      () => server.close(),
    );
    return { port: (server.address() as AddressInfo).port, certificates };
  }

  const tlsTo = (port: number, own?: SignedCertificate): TLSSocket =>
    connectTls({ host: '127.0.0.1', port, ca: authority.certificate.cert, ...own });

  async function echoOf(socket: Socket, message = 'hello'): Promise<string> {
    socket.end(message);
    let text = '';
    for await (const chunk of socket) text += chunk;
    return text;
  }

  it('serves TLS and plain-text clients', async () => {
    const { port } = await open(false);
    assert.equal(await echoOf(tlsTo(port)), 'HELLO');
    assert.equal(await echoOf(connect(port, '127.0.0.1')), 'HELLO');
    const long = 'x'.repeat(300_000);
    assert.equal(await echoOf(tlsTo(port), long), long.toUpperCase());
    assert.equal(await echoOf(connect(port, '127.0.0.1'), long), long.toUpperCase());
    assert.equal(await echoOf(connect(port, '127.0.0.1'), ''), '');
  });

  it('closes a connection whose client hangs up during the handshake', async () => {
    const { port } = await open(false);
    const socket = connect(port, '127.0.0.1').resume();
    closers.push(() => socket.destroy());
    socket.end(Uint8Array.of(22, 3, 1));
    await until(() => socket.closed, 'the node closes its side');
  });

  it('refuses plain text from other machines if TLS is required', async () => {
    const remote = await open(true, undefined, '10.1.2.3');
    assert.match(await echoOf(connect(remote.port, '127.0.0.1')), /^-ERR .* rediss:/);
    assert.equal(await echoOf(tlsTo(remote.port)), 'HELLO');
    const loopback = await open(true);
    assert.equal(await echoOf(connect(loopback.port, '127.0.0.1')), 'HELLO');
  });

  it('requires a valid client certificate if a client CA is configured', async () => {
    const file = join(folder, 'clients.crt');
    writeFileSync(file, authority.certificate.cert);
    const { port } = await open(false, file);
    const untrusted = await (await TestAuthority.make()).sign();
    assert.equal(await echoOf(tlsTo(port, await authority.sign())), 'HELLO');
    for (const own of [undefined, untrusted, await authority.sign(-1)]) {
      const reply = await echoOf(tlsTo(port, own)).catch((error: Error) => error.message);
      assert.notEqual(reply, 'HELLO');
    }
    assert.ok(events.includes('tls-client-refused'));
  });

  it('presents a new certificate once its files are valid, and the old one until then', async () => {
    const { port, certificates } = await open(false);
    const presentedFingerprint = async (): Promise<string> => {
      const socket = tlsTo(port);
      await once(socket, 'secureConnect');
      const { fingerprint256 } = socket.getPeerCertificate();
      socket.destroy();
      return fingerprint256;
    };
    const first = await presentedFingerprint();
    writeCertificate(files, { cert: signed.cert, key: 'no key' });
    await until(() => certificates.problem !== '', 'the key is refused');
    assert.match(certificates.problem, /node\.key is not a private key/);
    assert.equal(await presentedFingerprint(), first);
    writeCertificate(files, await authority.sign(-1));
    await until(() => certificates.problem.includes('expired'), 'the certificate is refused');
    assert.equal(await presentedFingerprint(), first);
    writeCertificate(files, await authority.sign(10));
    await until(() => certificates.problem === '', 'the new files are loaded');
    assert.notEqual(await presentedFingerprint(), first);
    assert.ok(certificates.now.expiresAt < Date.now() + 11 * 24 * 3_600_000);
    assert.ok(events.includes('certificate-refused'));
    assert.equal(events.at(-1), 'certificate-changed');
  });

  it('fails to open with invalid or missing files', async () => {
    const file = join(folder, 'nothing.crt');
    writeFileSync(file, 'nothing');
    const names = { certificateFile: file, keyFile: file };
    await assert.rejects(Certificates.open(names, LOG_SILENT), /nothing\.crt holds no certificate in PEM/);
    await assert.rejects(
      Certificates.open({ ...names, keyFile: join(folder, 'none') }, LOG_SILENT),
      /ENOENT/,
    );
  });
});
