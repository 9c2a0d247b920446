/** Passwords and join tokens on the HTTP port: what the caller sends and what the node accepts, by the bytes on the wire. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import { TLSSocket } from 'node:tls';
import { Certificates } from '../../../src/adapters/net/certificates.ts';
import { TlsListener } from '../../../src/adapters/net/tls-listener.ts';
import { type CallTls, secureConnection } from '../../../src/http/client/call-tls.ts';
import {
  describeCallError,
  httpCall,
  readBodyText,
  tlsOfLogin,
  wasNotSent,
} from '../../../src/http/client/http-call.ts';
import { HttpServer } from '../../../src/http/http-server.ts';
import { loginOf } from '../../../src/main/cli/cluster-seeds.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { TestAuthority, writeCertificate } from '../../support/certificates.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';
import { type HttpApiOptions, idleRespServer, withHttpApi } from '../../support/http-api.ts';
import { startRelay } from '../../support/relay.ts';

const password = 'open-sesame';

describe('a call that carries a secret', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-call-tls-'));
  const authorityFile = join(folder, 'authority.crt');
  const otherAuthorityFile = join(folder, 'other.crt');
  let own: { certificateFile: string; keyFile: string };

  before(async () => {
    const authority = await TestAuthority.make();
    writeFileSync(authorityFile, authority.certificate.cert);
    writeFileSync(otherAuthorityFile, (await TestAuthority.make()).certificate.cert);
    const { cert, key } = writeCertificate(folder, await authority.sign());
    own = { certificateFile: cert, keyFile: key };
  });
  after(() => rmSync(folder, { recursive: true }));

  async function withTls(tlsRequired: boolean, clientAuthorityFile?: string): Promise<HttpApiOptions> {
    const certificates = await Certificates.open({ ...own, clientAuthorityFile }, LOG_SILENT);
    certificates.close();
    const listenerOptions = { certificates, isRequired: false, log: LOG_SILENT };
    return { tlsRequired, tls: (serve) => new TlsListener(listenerOptions, serve).accept };
  }

  /** Asks for a token through a relay. @returns the status or the error, and the secrets that the relay could read */
  async function askForToken(
    options: HttpApiOptions,
    tls: CallTls = {},
    addressOf = (relay: string) => relay,
  ): Promise<[string, string[]]> {
    let result: [string, string[]] = ['', []];
    await withHttpApi(async ({ port }) => {
      const relay = await startRelay(port);
      const call = { method: 'POST', login: { password: options.password, tls }, isSecret: true } as const;
      const outcome = await httpCall(addressOf(relay.address), '/v1/nodes/token', call).then(
        (response) => readBodyText(response).then(() => String(response.status)),
        (error: unknown) => `${wasNotSent(error) ? 'not sent' : 'unknown'}: ${describeCallError(error)}`,
      );
      relay.close();
      result = [outcome, [password, 'dure-join-'].filter((secret) => relay.wire().includes(secret))];
    }, options);
    return result;
  }

  it('uses TLS if the node requires it, with a password and without', async () => {
    assert.deepEqual(await askForToken({ ...(await withTls(true)), password }), ['200', []]);
    assert.deepEqual(await askForToken(await withTls(true)), ['200', []]);
  });

  it('uses plain text on loopback if neither side requires TLS', async () => {
    const readable = ['200', [password, 'dure-join-']];
    assert.deepEqual(await askForToken({ password }), readable);
    assert.deepEqual(await askForToken({ ...(await withTls(false, authorityFile)), password }), readable);
  });

  it('never falls back to plain text if the caller requires TLS', async () => {
    const tls = { requiredFor: 'secrets', authorityFile } as const;
    assert.deepEqual(await askForToken({ ...(await withTls(false)), password }, tls), ['200', []]);
    const [outcome, seen] = await askForToken({ password }, tls);
    assert.match(outcome, /^not sent: the TLS handshake failed/);
    assert.deepEqual(seen, []);
  });

  it('verifies the node against the given CA, also on loopback', async () => {
    const [outcome] = await askForToken(
      { ...(await withTls(true)), password },
      { authorityFile: otherAuthorityFile },
    );
    assert.match(outcome, /^not sent: its certificate fails verification/);
  });

  it('presents a client certificate, and reports a missing one', async () => {
    const options = { ...(await withTls(true, authorityFile)), password };
    assert.deepEqual(await askForToken(options, own), ['200', []]);
    const [outcome, seen] = await askForToken(options);
    assert.match(outcome, /^not sent: it requires a client certificate/);
    assert.deepEqual(seen, []);
  });

  it('verifies the certificate of a node on another machine, and its name', async (t) => {
    await withHttpApi(
      async ({ port }) => {
        Object.defineProperty(TLSSocket.prototype, 'remoteAddress', {
          value: '10.1.2.3',
          configurable: true,
        });
        t.after(() => Reflect.deleteProperty(TLSSocket.prototype, 'remoteAddress'));
        const probe = async () => ({ isRequired: true, peerAddress: undefined });
        const dial = (host: string, tls: CallTls) =>
          secureConnection({ address: `${host}:${port}`, tls, hasSecret: true, probe, signal: undefined });
        await assert.rejects(dial('127.0.0.1', {}), /fails verification .* --tls-authority-file/);
        await assert.rejects(dial('127.1', { authorityFile }), /it is not issued for 127\.1/);
        (await dial('127.0.0.1', { authorityFile }))!.destroy();
      },
      await withTls(true),
    );
  });

  describe('to a node on another machine that claims to need no TLS', () => {
    /** Makes all peers seem remote. Returns an address of the relay that does not look like loopback. */
    function remotely(test: TestContext): (address: string) => string {
      // `remoteAddress` cannot be redefined, but it calls this method.
      const prototype = Socket.prototype as unknown as { _getpeername(): object };
      test.mock.method(prototype, '_getpeername', () => ({ address: '10.1.2.3' }));
      return (address) => address.replace('127.0.0.1', '127.1');
    }

    it('is not sent, unless the user allows plain text', async (test) => {
      const remote = remotely(test);
      for (const options of [{ password }, { protectedMode: false }]) {
        const [outcome, seen] = await askForToken(options, {}, remote);
        assert.match(outcome, /^not sent: the TLS handshake failed.*--insecure/);
        assert.deepEqual(seen, []);
      }
      const readable = ['200', [password, 'dure-join-']];
      assert.deepEqual(await askForToken({ password }, { isInsecure: true }, remote), readable);
    });

    it('uses TLS if the node offers it, and accepts any name only from the CA of the cluster', async (test) => {
      const remote = remotely(test);
      const options = { ...(await withTls(false)), password };
      assert.deepEqual(await askForToken(options, { peersAuthorityFile: authorityFile }, remote), [
        '200',
        [],
      ]);
      for (const tls of [{}, { authorityFile }, { peersAuthorityFile: otherAuthorityFile }]) {
        const [outcome, seen] = await askForToken(options, tls, remote);
        assert.match(outcome, /^not sent: its certificate fails verification/);
        assert.deepEqual(seen, []);
      }
    });
  });

  it('uses plain text to a name that resolves to loopback', async () => {
    const [outcome] = await askForToken({ password }, {}, (address) => address.replace('127.0.0.1', '127.1'));
    assert.equal(outcome, '200');
  });

  it('allows plain text only because of insecure: true, in the configuration or the environment', () => {
    const isInsecure = (more: object): unknown =>
      tlsOfLogin(loginOf({ node: 'http://kv:8371', config: '', dataDir: folder, environment: {}, ...more }))
        ?.isInsecure;
    const config = join(folder, 'insecure.json');
    writeFileSync(config, JSON.stringify({ insecure: true }));
    assert.equal(isInsecure({}), undefined);
    assert.equal(isInsecure({ environment: { DURE_INSECURE: 'false' } }), undefined);
    assert.equal(isInsecure({ environment: { DURE_INSECURE: 'true' } }), true);
    assert.equal(isInsecure({ config }), true);
  });

  it('requires TLS because of https://, a CA file or the configuration', () => {
    const requiredFor = (more: object): unknown => {
      const login = loginOf({ node: '', config: '', dataDir: folder, environment: {}, ...more });
      return typeof login === 'object' ? login.tls?.requiredFor : undefined;
    };
    const config = join(folder, 'node.json');
    writeFileSync(config, JSON.stringify({ tls: { ...own, required: true } }));
    assert.equal(requiredFor({ node: 'kv:8371' }), undefined);
    assert.equal(requiredFor({ node: 'https://kv:8371' }), 'all');
    assert.equal(requiredFor({ tls: { authorityFile } }), 'all');
    assert.equal(requiredFor({ config }), 'secrets');
  });
});

describe('a node that requires TLS, called in plain text from another machine', () => {
  const remoteClient: HttpApiOptions = {
    tlsRequired: true,
    tls: (serve) => (socket) => serve(Object.defineProperty(socket, 'remoteAddress', { value: '10.1.2.3' })),
  };
  const headers = { authorization: `Bearer ${password}` };

  it('refuses every route that needs a login, with the password and without', async () => {
    await withHttpApi(
      async ({ ask }) => {
        const changes = [
          '/v1/nodes',
          '/v1/nodes/token',
          '/v1/nodes/n1/drain',
          '/v1/topology/cancel',
          '/repair',
        ];
        for (const path of changes) {
          assert.equal((await ask(path, { method: 'POST', headers })).status, 426, path);
          assert.equal((await ask(path, { method: 'POST' })).status, 426, path);
        }
        assert.equal((await ask('/v1/policies', { headers })).status, 426);
      },
      { ...remoteClient, password },
    );
  });

  it('serves routes that need no login, and ignores a password there', async () => {
    await withHttpApi(
      async ({ ask }) => {
        for (const path of ['/v1/topology?encoded=true', '/status', '/members', '/health/live']) {
          assert.equal((await ask(path, { headers })).status, 200, path);
        }
      },
      { ...remoteClient, password },
    );
  });

  it('redirects the page, which has a login form, to HTTPS', async () => {
    const node = new FakeNode();
    const { dispatcher, serverContext } = fakeServer(node);
    serverContext.password = password;
    const sources = {
      node,
      respServer: idleRespServer(),
      version: '1',
      fault: () => undefined,
      drain: async () => 0,
    };
    const options = { ...remoteClient, port: 0, commands: dispatcher.context };
    const server = new HttpServer(options, { ...sources, overview: async () => ({}) }, LOG_SILENT);
    const address = `127.0.0.1:${await server.listen()}`;
    const response = await fetch(`http://${address}/`, { redirect: 'manual' }).finally(() => server.close());
    assert.deepEqual([response.status, response.headers.get('location')], [307, `https://${address}/`]);
  });

  it('issues no join token, even in a cluster without a password', async () => {
    await withHttpApi(
      async ({ ask }) => {
        assert.equal((await ask('/v1/nodes/token', { method: 'POST' })).status, 426);
        assert.equal((await ask('/v1/policies')).status, 200);
      },
      { ...remoteClient, protectedMode: false },
    );
  });
});
