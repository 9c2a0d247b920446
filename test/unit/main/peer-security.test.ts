/**
 * How a node chooses between TLS and plain text for its peers if that is not configured. Nothing listens here: the
 * choice depends on the address that the node would bind.
 */

import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, describe, it } from 'node:test';
import { makeAuthority, signNode } from '../../../src/adapters/net/certificate-authority.ts';
import { certificateStateOf, peerFilePathsOf, publicKeyOf } from '../../../src/adapters/pki/peer-files.ts';
import { loadConfig } from '../../../src/main/config/config.ts';
import { type PeerSecurityDependencies, securePeers } from '../../../src/main/process/peer-security.ts';
import type { LogFields } from '../../../src/ports/log.ts';
import { memberIdOf } from '../../../src/ring/machines.ts';
import { freePortBase } from '../../support/ports.ts';

describe('peer security', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-peer-security-'));
  const events: string[] = [];
  const cleanups: (() => void)[] = [];
  afterEach(() => {
    events.length = 0;
    for (const end of cleanups.splice(0)) end();
  });
  after(() => rmSync(folder, { recursive: true }));

  async function tlsModeOf(
    values: Readonly<Record<string, unknown>>,
    overrides: Partial<PeerSecurityDependencies> = {},
  ): Promise<string> {
    const dataDir = mkdtempSync(join(folder, 'n'));
    const { config, problems } = loadConfig({ values: { dataDir, ...values } });
    assert.deepEqual(problems, []);
    const log = { write: (_level: string, event: string, _fields?: LogFields) => void events.push(event) };
    const parts = { config: config!, log, hasDirectory: true, ...overrides };
    const found = await securePeers(parts);
    if (found === undefined) return 'plain';
    cleanups.push(() => found.close());
    return found.tlsMode!;
  }

  const outside = { bind: '0.0.0.0' };
  async function bootstrapMembers(): Promise<Readonly<Record<string, unknown>>> {
    const base = await freePortBase(2);
    const member = (i: number) => ({
      id: `n${i + 1}`,
      respPort: base + i,
      peerPort: base + i + 1000,
      httpPort: base + i + 2000,
    });
    return { ...outside, members: [member(0), member(1)] };
  }
  /** Returns a data directory as the first release leaves it. */
  function existingDataDir(...memberIds: readonly string[]): string {
    const dataDir = mkdtempSync(join(folder, 'used-'));
    const identity = {
      format: 1,
      nodeId: 'n1',
      clusterName: 'dure',
      engine: 'classic-level',
      partitions: 1024,
      replicas: 3,
      members: [],
    };
    writeFileSync(join(dataDir, 'identity.json'), JSON.stringify(identity));
    const members = memberIds.map((id) => ({ id, http: '' }));
    if (members.length > 0)
      writeFileSync(join(dataDir, 'members.json'), JSON.stringify({ epoch: 4, replicas: 2, members }));
    return dataDir;
  }

  it('is plain text on loopback, without files or log entries', async () => {
    const dataDir = mkdtempSync(join(folder, 'n'));
    assert.equal(await tlsModeOf({ dataDir }), 'plain');
    assert.equal(existsSync(join(dataDir, 'peers')), false);
    assert.deepEqual(events, []);
  });

  it('creates a CA for a single bootstrap node, and reuses it', async () => {
    const dataDir = mkdtempSync(join(folder, 'n'));
    assert.equal(await tlsModeOf({ ...outside, dataDir }), 'tls');
    assert.deepEqual(events, ['ca-created']);
    assert.equal(await tlsModeOf({ ...outside, dataDir }), 'tls');
    assert.equal(await tlsModeOf({ ...outside, dataDir, insecure: true }), 'both');
    assert.deepEqual(events, ['ca-created']);
  });

  it('creates a CA for a single node with existing data, the memory engine, or several processes', async () => {
    assert.equal(await tlsModeOf({ ...outside, dataDir: existingDataDir() }), 'tls');
    assert.equal(await tlsModeOf({ ...outside, storage: { engine: 'memory' } }), 'tls');
    assert.equal(await tlsModeOf({ ...outside, dataDir: existingDataDir('n1', memberIdOf('n1', 2)) }), 'tls');
  });

  it('refuses a member of a plain-text cluster until insecure is set, and writes no CA', async () => {
    const grownByJoins = { ...outside, dataDir: existingDataDir('n1', 'n2') };
    for (const values of [grownByJoins, { ...(await bootstrapMembers()), dataDir: existingDataDir() }]) {
      await assert.rejects(tlsModeOf(values), { exitCode: 2, message: /is unchanged.*"insecure: true"/s });
      assert.equal(existsSync(join(values.dataDir, 'peers')), false);
      assert.equal(await tlsModeOf({ ...values, insecure: true }), 'plain');
    }
  });

  it('refuses plain text beyond loopback to the memory engine, an embedded node and a joining node', async () => {
    const refused = (message: RegExp) => ({ exitCode: 2, message });
    const memory = { storage: { engine: 'memory' } };
    await assert.rejects(tlsModeOf({ ...(await bootstrapMembers()), ...memory }), refused(/insecure: true/));
    await assert.rejects(
      tlsModeOf({ ...outside, ...memory }, { hasDirectory: false }),
      refused(/peers\.certificateFile.*insecure: true/s),
    );
    await assert.rejects(
      tlsModeOf({ ...outside, join: ['127.0.0.1:1'] }),
      refused(/dure node token n1.*insecure: true/s),
    );
  });

  it('does not take a host name that begins like a loopback address for one', async () => {
    await assert.rejects(tlsModeOf({ ...(await bootstrapMembers()), bind: '127.example' }), { exitCode: 2 });
  });

  it('requires several bootstrap nodes of a new cluster to choose, and logs no warning once they have', async () => {
    await assert.rejects(tlsModeOf(await bootstrapMembers()), {
      exitCode: 2,
      message: /Choose one.*authorityFile.*token.*insecure: true/s,
    });
    assert.equal(await tlsModeOf({ ...(await bootstrapMembers()), insecure: true }), 'plain');
    const { cert, key } = makeAuthority('dure');
    const peers = {
      authorityFile: join(folder, 'authority.crt'),
      authorityKeyFile: join(folder, 'authority.key'),
    };
    writeFileSync(peers.authorityFile, cert);
    writeFileSync(peers.authorityKeyFile, key);
    assert.equal(await tlsModeOf({ ...(await bootstrapMembers()), peers }), 'tls');
    assert.deepEqual(events, []);
  });

  it('replaces a certificate that has expired or that a previous CA signed', async () => {
    const dataDir = mkdtempSync(join(folder, 'n'));
    await tlsModeOf({ dataDir, insecure: false });
    const files = peerFilePathsOf({ dataDir, peers: undefined });
    assert.equal(certificateStateOf(files), 'good');
    const authority = makeAuthority('dure');
    writeFileSync(files.authorityFile, authority.cert);
    writeFileSync(files.authorityKeyFile, authority.key);
    assert.equal(certificateStateOf(files), 'useless');
    await tlsModeOf({ dataDir });
    assert.equal(certificateStateOf(files), 'good');
    writeFileSync(files.certificateFile, signNode(authority, 'n1', await publicKeyOf(files), -1));
    assert.equal(certificateStateOf(files), 'useless');
    await tlsModeOf({ dataDir });
    assert.equal(certificateStateOf(files), 'good');
  });

  it('rotates a CA in steps, and never signs with a key that does not match it', async () => {
    const [old, next] = [makeAuthority('dure'), makeAuthority('dure')];
    const peers = { authorityFile: join(folder, 'both.crt'), authorityKeyFile: join(folder, 'both.key') };
    const write = (key: string, ...certs: readonly string[]): void => {
      writeFileSync(peers.authorityFile, certs.join(''));
      writeFileSync(peers.authorityKeyFile, key);
    };
    const dataDir = mkdtempSync(join(folder, 'n'));
    const files = peerFilePathsOf({ dataDir, peers });
    const certificate = (): Buffer => readFileSync(files.certificateFile);
    write(old.key, old.cert, next.cert);
    await tlsModeOf({ dataDir, peers });
    const first = certificate();
    assert.equal(certificateStateOf(files), 'good');
    write(next.key, next.cert, old.cert);
    await tlsModeOf({ dataDir, peers });
    assert.notDeepEqual(certificate(), first);
    write(old.key, next.cert);
    rmSync(files.certificateFile);
    await assert.rejects(
      tlsModeOf({ dataDir, peers }),
      /the private key of the CA does not match its certificate/,
    );
  });

  it('names the remedy if a node cannot get a certificate', async () => {
    const dataDir = mkdtempSync(join(folder, 'n'));
    await tlsModeOf({ dataDir, insecure: false });
    rmSync(join(dataDir, 'peers', 'authority.key'));
    rmSync(join(dataDir, 'peers', 'node.crt'));
    const other = mkdtempSync(join(folder, 'n'));
    mkdirSync(join(other, 'peers'));
    cpSync(join(dataDir, 'peers', 'authority.crt'), join(other, 'peers', 'authority.crt'));
    const joining = { insecure: false, join: ['127.0.0.1:1'] };
    await assert.rejects(
      tlsModeOf({ dataDir: other, ...joining }),
      /--join a token from "dure node token n1"/,
    );
    writeFileSync(join(other, 'peers', 'node.crt'), 'damaged');
    await assert.rejects(
      tlsModeOf({ dataDir: other, ...joining }),
      /n1 has a certificate that has expired or is unusable\. Start it with --join and a new token/,
    );
  });
});
