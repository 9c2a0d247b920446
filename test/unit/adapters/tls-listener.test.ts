/** One port for TLS and plain text, and certificates that change under it. */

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
  /** Of the door that was opened last. */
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

  /** A server that answers each chunk with it, in capitals. */
  async function open(
    isRequired: boolean,
    clientAuthorityFile?: string,
    from?: string,
  ): Promise<{ port: number; certificates: Certificates }> {
    files = mkdtempSync(join(folder, 'door-'));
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

  async function answer(socket: Socket, words = 'hello'): Promise<string> {
    socket.end(words);
    let text = '';
    for await (const chunk of socket) text += chunk;
    return text;
  }

  it('serves both', async () => {
    const { port } = await open(false);
    assert.equal(await answer(tlsTo(port)), 'HELLO');
    assert.equal(await answer(connect(port, '127.0.0.1')), 'HELLO');
    const long = 'x'.repeat(300_000);
    assert.equal(await answer(tlsTo(port), long), long.toUpperCase());
    assert.equal(await answer(connect(port, '127.0.0.1'), long), long.toUpperCase());
    assert.equal(await answer(connect(port, '127.0.0.1'), ''), '');
  });

  it('closes a connection whose client hangs up during the handshake', async () => {
    const { port } = await open(false);
    const socket = connect(port, '127.0.0.1').resume();
    closers.push(() => socket.destroy());
    socket.end(Uint8Array.of(22, 3, 1));
    await until(() => socket.closed, 'the node closes its side');
  });

  it('refuses plain text of other machines where TLS is required', async () => {
    const far = await open(true, undefined, '10.1.2.3');
    assert.match(await answer(connect(far.port, '127.0.0.1')), /^-ERR .* rediss:/);
    assert.equal(await answer(tlsTo(far.port)), 'HELLO');
    const near = await open(true);
    assert.equal(await answer(connect(near.port, '127.0.0.1')), 'HELLO');
  });

  it('asks clients for a certificate of theirs where it is told to', async () => {
    const file = join(folder, 'clients.crt');
    writeFileSync(file, authority.certificate.cert);
    const { port } = await open(false, file);
    const stranger = await (await TestAuthority.make()).sign();
    assert.equal(await answer(tlsTo(port, await authority.sign())), 'HELLO');
    for (const own of [undefined, stranger, await authority.sign(-1)]) {
      const heard = await answer(tlsTo(port, own)).catch((error: Error) => error.message);
      assert.notEqual(heard, 'HELLO');
    }
    assert.ok(events.includes('tls-client-refused'));
  });

  it('shows a new certificate from the moment its files are there, and the old one while they make no sense', async () => {
    const { port, certificates } = await open(false);
    const shown = async (): Promise<string> => {
      const socket = tlsTo(port);
      await once(socket, 'secureConnect');
      const { fingerprint256 } = socket.getPeerCertificate();
      socket.destroy();
      return fingerprint256;
    };
    const first = await shown();
    writeCertificate(files, { cert: signed.cert, key: 'no key' });
    await until(() => certificates.problem !== '', 'the key is refused');
    assert.match(certificates.problem, /node\.key is not a private key/);
    assert.equal(await shown(), first);
    writeCertificate(files, await authority.sign(-1));
    await until(() => certificates.problem.includes('expired'), 'the certificate is refused');
    assert.equal(await shown(), first);
    writeCertificate(files, await authority.sign(10));
    await until(() => certificates.problem === '', 'the files are taken');
    assert.notEqual(await shown(), first);
    assert.ok(certificates.now.expiresAt < Date.now() + 11 * 24 * 3_600_000);
    assert.ok(events.includes('certificate-refused'));
    assert.equal(events.at(-1), 'certificate-changed');
  });

  it('does not open with files that make no sense', async () => {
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
