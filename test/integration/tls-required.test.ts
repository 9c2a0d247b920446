/**
 * A cluster with a password that requires TLS everywhere. Commands and a joining node reach it through a relay, which must see no
 * secret. A joining node that cannot start must not become a member.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { readToken, writeToken } from '../../src/adapters/pki/join-token.ts';
import type { ClusterOverview } from '../../src/http/page/cluster-overview.ts';
import { TestAuthority, writeCertificate } from '../support/certificates.ts';
import { writePeerFiles } from '../support/peer-certificates.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, run, TestProcess } from '../support/process.ts';
import { type Relay, startRelay } from '../support/relay.ts';
import { until } from '../support/wait.ts';

const password = 'open-sesame';
const env = { DURE_PASSWORD: password };
const timeoutMs = 90_000;

describe('a cluster that requires TLS', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-tls-required-'));
  const started: TestProcess[] = [];
  let base = 0;
  let tls: Record<string, string>;
  let relay: Relay;
  /** Names the relay as the only member. */
  let token: string;

  function start(id: string, flags: Record<string, string>): TestProcess {
    const port = String(base + Number(id.slice(1)) - 1);
    const all = {
      'node-id': id,
      'data-dir': join(folder, id),
      'ports-resp': port,
      partitions: '16',
      ...tls,
      ...flags,
    };
    const words = Object.entries(all).flatMap(([name, value]) =>
      value === '' ? `--${name}` : [`--${name}`, value],
    );
    const node = new TestProcess([...DURE, 'start', ...words], { env });
    started.push(node);
    return node;
  }

  async function dure(...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await run([...DURE, ...words, '--node', relay.address], { env });
    assert.equal(code, 0, stderr);
    return stdout.trim();
  }

  async function get<T>(path: string): Promise<T> {
    const headers = { authorization: `Bearer ${password}` };
    return (await (await fetch(`http://127.0.0.1:${base + 2000}${path}`, { headers })).json()) as T;
  }

  async function assertNotJoined(node: TestProcess, words: RegExp): Promise<void> {
    assert.match((await node.finished(timeoutMs)).stderr, words);
    assert.equal((await get<{ epoch: number }>('/v1/topology')).epoch, 1);
  }

  function assertNoSecretSeen(): void {
    assert.notEqual(relay.wire(), '');
    for (const secret of [password, 'dure-join-']) assert.ok(!relay.wire().includes(secret), secret);
  }

  before(async () => {
    base = await freePortBase(3);
    const { cert, key } = writeCertificate(folder, await (await TestAuthority.make()).sign());
    tls = { 'tls-certificate-file': cert, 'tls-key-file': key, 'tls-required': 'true', insecure: 'false' };
    relay = await startRelay(base + 2000);
    await start('n1', { standalone: 'false', 'new-cluster': '' }).waitForOutput(/node-ready/, timeoutMs);
  });
  after(async () => {
    relay.close();
    await Promise.all(started.map((node) => node.end('SIGKILL')));
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  it('serves commands without a secret in plain text', async () => {
    token = writeToken({ ...readToken(await dure('node', 'token'))!, members: [relay.address] });
    await dure('policy', 'set', 'lock:', 'PC/EC');
    await dure('repair');
    await dure('node', 'list');
    assertNoSecretSeen();
  });

  for (const [name, offset] of [
    ['respPort', 0],
    ['peerPort', 1000],
    ['httpPort', 2000],
  ] as const) {
    it(`does not admit a node whose ${name} is in use`, async (t) => {
      const other = createServer((socket) => socket.destroy());
      await once(other.listen(base + 1 + offset, '127.0.0.1'), 'listening');
      t.after(() => other.close());
      await assertNotJoined(start('n2', { join: token }), new RegExp(`${name} \\S+ is in use`));
    });
  }

  it('does not admit a node whose certificates are unusable', async () => {
    const missing = { join: token, 'tls-key-file': join(folder, 'missing.key') };
    await assertNotJoined(start('n2', missing), /TLS cannot be used/);
    const at = (name: string): string => join(folder, 'n1', 'peers', name);
    const authority = {
      cert: readFileSync(at('authority.crt'), 'utf8'),
      key: readFileSync(at('authority.key'), 'utf8'),
    };
    const { certificateFile, keyFile, clientAuthorityFile } = writePeerFiles(folder, 'n9', authority);
    const files = { 'peers-certificate-file': certificateFile, 'peers-key-file': keyFile };
    const misnamed = { join: relay.address, 'peers-authority-file': clientAuthorityFile, ...files };
    await assertNotJoined(start('n3', misnamed), /lacks the DNS name "n3"/);
  });

  it('admits a node over the peer port, which needs no trust in the HTTPS certificate', async () => {
    const unrelated = join(folder, 'unrelated.crt');
    writeFileSync(unrelated, (await TestAuthority.make()).certificate.cert);
    await start('n2', { join: token, 'tls-authority-file': unrelated }).waitForOutput(
      /node-ready/,
      timeoutMs,
    );
    assertNoSecretSeen();
  });

  it('shows the activity of all nodes on the page', async () => {
    const shown = async (): Promise<number> =>
      (await get<ClusterOverview>('/app/look')).nodes.filter(({ activity }) => activity !== undefined).length;
    await until(async () => (await shown()) === 2, 'both nodes report their activity', timeoutMs);
  });
});
