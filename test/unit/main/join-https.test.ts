/** `https://` in `join`: the node sends nothing in plain text, and nothing to a server that fails verification. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer, type RequestListener } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, type TestContext, test } from 'node:test';
import { httpCall, readBodyText } from '../../../src/http/client/http-call.ts';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import { askMember, loginOf } from '../../../src/main/process/member-query.ts';
import { type SignedCertificate, TestAuthority } from '../../support/certificates.ts';

describe('https:// in join', () => {
  function configOf(values: Record<string, unknown>): NodeConfig {
    const { config, problems } = loadConfig({ values: { password: 's3cret', ...values } });
    assert.deepEqual(problems, []);
    return config!;
  }

  /** Starts a server that records its requests, and rejects them. */
  async function serve(t: TestContext, certificate?: SignedCertificate) {
    const requests: string[] = [];
    const listener: RequestListener = ({ url, headers }, response) => {
      requests.push(`${url} ${headers.authorization ?? 'anonymous'}`);
      response.writeHead(418).end();
    };
    const server = certificate ? createHttpsServer(certificate, listener) : createHttpServer(listener);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    return { requests, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
  }

  const post = async (config: NodeConfig, address: string): Promise<string> =>
    readBodyText(await httpCall(address, '/v1/nodes', { method: 'POST', login: loginOf(config) }));

  test('is read beside the other forms', () => {
    const mixed = configOf({ join: 'https://a:8371/, http://b:8371, https://[::1]:8372' });
    assert.deepEqual([mixed.join, mixed.isJoinHttps], [['a:8371', 'b:8371', '[::1]:8372'], true]);
    assert.equal(configOf({ join: 'http://a:8371, b:8371' }).isJoinHttps, false);
    assert.match(
      loadConfig({ values: { join: 'https://127.0.0.1:8371' } }).problems[0]!.message,
      /other members than this node/,
    );
  });

  test('never falls back to plain text, also for an address that it does not list', async (t) => {
    const { address, requests } = await serve(t);
    const config = configOf({ join: 'https://127.0.0.1:1' });
    await assert.rejects(askMember(config, address), /TLS handshake failed/);
    await assert.rejects(post(config, address), /TLS handshake failed/);
    assert.deepEqual(requests, []);
  });

  test('verifies the member against tls.authorityFile', async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'dure-join-https-'));
    t.after(() => rmSync(folder, { recursive: true }));
    const [own, other] = [await TestAuthority.make(), await TestAuthority.make()];
    const { cert, key } = await own.sign();
    const texts = { authorityFile: own.certificate.cert, certificateFile: cert, keyFile: key };
    for (const [name, text] of Object.entries(texts)) writeFileSync(join(folder, name), text);
    const tls = Object.fromEntries(Object.keys(texts).map((name) => [name, join(folder, name)]));
    const [member, stranger] = [await serve(t, { cert, key }), await serve(t, await other.sign())];
    const config = configOf({ join: `https://${member.address}`, tls });
    await assert.rejects(askMember(config, member.address), /HTTP 418/);
    await post(config, member.address);
    assert.deepEqual(member.requests, ['/v1/topology?encoded=true anonymous', '/v1/nodes Bearer s3cret']);
    await assert.rejects(askMember(config, stranger.address), /fails verification/);
    await assert.rejects(post(config, stranger.address), /fails verification/);
    assert.deepEqual(stranger.requests, []);
  });
});
