/**
 * How a node decides to speak with others where nothing is said of that. Nothing listens here: what counts is the address it would
 * listen on.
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
import { freePortBase } from '../../support/ports.ts';

describe('how a node speaks with others', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-peer-security-'));
  const events: string[] = [];
  const ends: (() => void)[] = [];
  afterEach(() => {
    events.length = 0;
    for (const end of ends.splice(0)) end();
  });
  after(() => rmSync(folder, { recursive: true }));

  async function speaks(
    values: Readonly<Record<string, unknown>>,
    more: Partial<PeerSecurityDependencies> = {},
  ): Promise<string> {
    const dataDir = mkdtempSync(join(folder, 'n'));
    const { config, problems } = loadConfig({ values: { dataDir, ...values } });
    assert.deepEqual(problems, []);
    const log = { write: (_level: string, event: string, _fields?: LogFields) => void events.push(event) };
    const parts = { config: config!, log, hasDirectory: true, isEmbedded: false, ...more };
    const found = await securePeers(parts);
    if (found === undefined) return 'plain';
    ends.push(() => found.close());
    return found.tlsMode!;
  }

  const outside = { bind: '0.0.0.0' };
  async function founders(): Promise<Readonly<Record<string, unknown>>> {
    const base = await freePortBase(2);
    const member = (i: number) => ({
      id: `n${i + 1}`,
      respPort: base + i,
      peerPort: base + i + 1000,
      httpPort: base + i + 2000,
    });
    return { ...outside, members: [member(0), member(1)] };
  }
  /** A data directory as a node of the first release leaves it. */
  function used(): string {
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
    return dataDir;
  }

  it('costs nothing on loopback', async () => {
    const dataDir = mkdtempSync(join(folder, 'n'));
    assert.equal(await speaks({ dataDir }), 'plain');
    assert.equal(existsSync(join(dataDir, 'peers')), false);
    assert.deepEqual(events, []);
  });

  it('makes an authority for a founder who is alone, and finds it again', async () => {
    const dataDir = mkdtempSync(join(folder, 'n'));
    assert.equal(await speaks({ ...outside, dataDir }), 'tls');
    assert.deepEqual(events, ['ca-created']);
    assert.equal(await speaks({ ...outside, dataDir }), 'tls');
    assert.equal(await speaks({ ...outside, dataDir, insecure: true }), 'both');
    assert.deepEqual(events, ['ca-created']);
  });

  it('goes on in plain text, with a warning, where it did before there was a choice', async () => {
    const dataDir = used();
    for (const values of [
      { ...outside, dataDir },
      { ...(await founders()), dataDir },
    ]) {
      assert.equal(await speaks(values), 'plain');
    }
    const memory = { storage: { engine: 'memory' } };
    assert.equal(await speaks({ ...(await founders()), ...memory }), 'plain');
    assert.equal(await speaks({ ...outside, ...memory }), 'plain');
    assert.equal(await speaks(await founders(), { isEmbedded: true }), 'plain');
    assert.equal(await speaks({ ...outside, join: ['127.0.0.1:1'] }), 'plain');
    assert.deepEqual(new Set(events), new Set(['peers-in-plain-text']));
    assert.equal(events.length, 6);
  });

  it('asks several founders of a new cluster to choose, and says nothing any more when they have', async () => {
    await assert.rejects(speaks(await founders()), {
      exitCode: 2,
      message: /Choose one:.*authorityFile.*token.*insecure: true/s,
    });
    assert.equal(await speaks({ ...(await founders()), insecure: true }), 'plain');
    const { cert, key } = makeAuthority('dure');
    const peers = {
      authorityFile: join(folder, 'authority.crt'),
      authorityKeyFile: join(folder, 'authority.key'),
    };
    writeFileSync(peers.authorityFile, cert);
    writeFileSync(peers.authorityKeyFile, key);
    assert.equal(await speaks({ ...(await founders()), peers }), 'tls');
    assert.deepEqual(events, []);
  });

  it('makes a new certificate in time, and where another authority signs now', async () => {
    const dataDir = mkdtempSync(join(folder, 'n'));
    await speaks({ dataDir, insecure: false });
    const files = peerFilePathsOf({ dataDir, peers: undefined });
    assert.equal(certificateStateOf(files), 'good');
    const authority = makeAuthority('dure');
    writeFileSync(files.authorityFile, authority.cert);
    writeFileSync(files.authorityKeyFile, authority.key);
    assert.equal(certificateStateOf(files), 'useless');
    await speaks({ dataDir });
    assert.equal(certificateStateOf(files), 'good');
    writeFileSync(files.certificateFile, signNode(authority, 'n1', await publicKeyOf(files), -1));
    assert.equal(certificateStateOf(files), 'useless');
    await speaks({ dataDir });
    assert.equal(certificateStateOf(files), 'good');
  });

  it('replaces an authority in steps, and never signs with the key of another', async () => {
    const [old, next] = [makeAuthority('dure'), makeAuthority('dure')];
    const peers = { authorityFile: join(folder, 'both.crt'), authorityKeyFile: join(folder, 'both.key') };
    const write = (key: string, ...certs: readonly string[]): void => {
      writeFileSync(peers.authorityFile, certs.join(''));
      writeFileSync(peers.authorityKeyFile, key);
    };
    const dataDir = mkdtempSync(join(folder, 'n'));
    const files = peerFilePathsOf({ dataDir, peers });
    const shown = (): Buffer => readFileSync(files.certificateFile);
    write(old.key, old.cert, next.cert);
    await speaks({ dataDir, peers });
    const first = shown();
    assert.equal(certificateStateOf(files), 'good');
    write(next.key, next.cert, old.cert);
    await speaks({ dataDir, peers });
    assert.notDeepEqual(shown(), first);
    write(old.key, next.cert);
    rmSync(files.certificateFile);
    await assert.rejects(
      speaks({ dataDir, peers }),
      /the private key of the CA does not match its certificate/,
    );
  });

  it('says what is missing where a node cannot get a certificate', async () => {
    const dataDir = mkdtempSync(join(folder, 'n'));
    await speaks({ dataDir, insecure: false });
    rmSync(join(dataDir, 'peers', 'authority.key'));
    rmSync(join(dataDir, 'peers', 'node.crt'));
    const other = mkdtempSync(join(folder, 'n'));
    mkdirSync(join(other, 'peers'));
    cpSync(join(dataDir, 'peers', 'authority.crt'), join(other, 'peers', 'authority.crt'));
    const join1 = { insecure: false, join: ['127.0.0.1:1'] };
    await assert.rejects(
      speaks({ dataDir: other, ...join1 }),
      /n1 has no peer certificate\. Start it with --join and a new token/,
    );
  });
});
