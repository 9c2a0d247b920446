/**
 * A cluster whose nodes authenticate each other with certificates that it issues itself. One node bootstraps it, others
 * join with tokens, and nodes without a certificate are rejected. On loopback, `insecure: false` enables this.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { freePortBase } from '../support/ports.ts';
import { DURE, run, TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

describe('a cluster that issues its own certificates', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-peer-tls-'));
  const nodes = new Map<string, TestProcess>();
  let base = 0;
  after(async () => {
    await Promise.all([...nodes.values()].map((node) => node.end('SIGKILL')));
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  const portOf = (id: string): number => base + Number(id.slice(1)) - 1;
  const http = (id: string): string => `127.0.0.1:${portOf(id) + 2000}`;

  function start(id: string, ...flags: string[]): TestProcess {
    const own = ['--node-id', id, '--data-dir', join(folder, id), '--ports-resp', String(portOf(id))];
    const node = new TestProcess([...DURE, 'start', ...own, '--log-format', 'json', ...flags]);
    nodes.set(id, node);
    return node;
  }

  async function token(...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await run([...DURE, 'node', 'token', ...words, '--node', http('n1')]);
    assert.equal(code, 0, stderr);
    return stdout.trim();
  }

  const ready = (id: string): Promise<unknown> => nodes.get(id)!.waitForOutput(/node-ready/, 60_000);

  it('is bootstrapped by one node, and admits another with a single-use token', async () => {
    base = await freePortBase(4);
    start('n1', '--insecure', 'false', '--cluster-name', 'shop', '--standalone', 'false', '--new-cluster');
    await ready('n1');
    const used = await token();
    start('n2', '--join', used);
    await ready('n2');
    const [first, second] = ['n1', 'n2'].map((id) => new Redis(portOf(id)));
    await first!.set('a', '1');
    await until(async () => (await second!.get('a')) === '1', 'n2 reads the key');
    await Promise.all([first!.quit(), second!.quit()]);
    // n2 has its own private key, but not that of the certificate authority.
    const secrets = readdirSync(join(folder, 'n2', 'peers')).filter((name) => name.endsWith('.key'));
    assert.deepEqual(secrets, ['node.key']);

    const { code, stderr } = await start('n3', '--join', used).finished(60_000);
    assert.equal(code, 1);
    assert.match(stderr, /the token was already used by "n2"/);
    await until(() => /join-rejected/.test(nodes.get('n1')!.stdout), 'the rejection is logged');
  });

  it('presents the peer certificates to a command that needs TLS, over HTTP and Redis', async () => {
    const tls = ['--tls-authority-file', join(folder, 'n1', 'peers', 'authority.crt')];
    const { code, stderr } = await run([
      ...DURE,
      'backup',
      join(folder, 'backups'),
      '--node',
      http('n1'),
      ...tls,
    ]);
    assert.equal(code, 0, stderr);
  });

  it('rejects a node without a certificate', async () => {
    const plain = start('n3', '--cluster-name', 'shop', '--join', `http://${http('n1')}`);
    const { code, stderr } = await plain.finished(60_000);
    assert.equal(code, 1);
    assert.match(stderr, /by TLS only: start the new one with --join and a token/);
    const { members } = (await (await fetch(`http://${http('n1')}/members`)).json()) as {
      members: unknown[];
    };
    assert.equal(members.length, 2);
  });

  it('readmits a restarted node, and one that lost its disk if it has a token for its name', async () => {
    await nodes.get('n2')!.end();
    rmSync(join(folder, 'n2'), { recursive: true });
    const foreign = await start('n2', '--join', await token()).finished(60_000);
    assert.match(foreign.stderr, /"n2" is a member; if that is this node, it needs a token for its name/);
    start('n2', '--join', await token('n2'));
    await ready('n2');
    await nodes.get('n2')!.end();
    start('n2', '--cluster-name', 'shop', '--standalone', 'false');
    await ready('n2');
    const status = await run([...DURE, 'status', '--json', '--node', http('n1')]);
    assert.doesNotMatch(status.stdout, /certificate/);
    assert.match(
      await (await fetch(`http://${http('n2')}/metrics`)).text(),
      /^dure_peer_certificate_expiry_timestamp_seconds \d+$/m,
    );
  });
});
