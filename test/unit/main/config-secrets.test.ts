/** No message about a configuration or a command line shows a secret, and a `redis.conf` is translated. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { findSeeds } from '../../../src/main/cli/cluster-seeds.ts';
import { formatProblems, loadConfig } from '../../../src/main/config/config.ts';
import type { Sources } from '../../../src/main/config/sources.ts';
import { DURE, TestProcess } from '../../support/process.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-secrets-'));
after(() => rmSync(directory, { recursive: true }));
const secret = '73519046';
const pem = `-----BEGIN PRIVATE KEY-----\n${secret}\n-----END PRIVATE KEY-----`;

function file(content: string, name = 'settings'): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

function messagesOf(sources: Sources): string {
  const { problems, warnings } = loadConfig(sources);
  assert.ok(problems.length + warnings.length > 0, JSON.stringify(sources));
  return [formatProblems(problems), ...warnings].join('\n');
}

describe('a redis.conf', () => {
  const conf = `# General: see redis.io
bind 127.0.0.1 -::1
port 6000
port 6380
requirepass "a: ${secret}"
masterauth ${secret}
user shop on >${secret} ~* +@all
rename-command CONFIG ${secret}
tls-key-file-pass ${secret}

MAXMEMORY 2g
maxmemory-policy allkeys-lru
appendfsync always
timeout 300
notify-keyspace-events ""
dir "/var/lib/my redis"
loglevel warning
hz 10
`;

  it('is translated to settings that load', () => {
    const message = messagesOf({ file: file(conf.replaceAll('\n', '\r\n')) });
    assert.doesNotMatch(message, new RegExp(secret));
    assert.match(message, /^1 problem.*\n.*this is a Redis configuration/);
    assert.match(
      message,
      /no equivalent setting: masterauth, user \(use ACL SETUSER\), rename-command .*, tls-key-file-pass, hz\.$/,
    );
    file(secret, 'password.txt');
    const yaml = message.split('\n').filter((line) => line.startsWith('      '));
    const { config, problems } = loadConfig({ file: file(yaml.join('\n')) });
    assert.deepEqual(problems, []);
    const { bind, self, password, dataDir, storage, limits, log } = config!;
    assert.deepEqual(
      [bind, self.respPort, password, dataDir, limits.idleTimeoutMs, log.level],
      ['127.0.0.1', 6380, secret, '/var/lib/my redis', 300_000, 'warn'],
    );
    assert.deepEqual(
      [storage.memoryBytesMax, storage.evictionPolicy, storage.durability],
      [2e9, 'allkeys-lru', 'always'],
    );
  });

  it('keeps the default durability for appendfsync everysec, and names the weaker one', () => {
    const message = messagesOf({ file: file('port 6380\nappendfsync everysec\n') });
    assert.match(message, /# interval is like appendfsync everysec/);
    const yaml = message.split('\n').filter((line) => line.startsWith('      '));
    assert.equal(loadConfig({ file: file(yaml.join('\n')) }).config!.storage.durability, 'always');
  });

  it('is not confused with YAML that has a space before each colon', () => {
    assert.deepEqual(loadConfig({ file: file('bind : 127.0.0.1\nnodeId : n2\n') }).problems, []);
  });
});

describe('a secret is not shown', () => {
  it('for a mistake in a file', () => {
    for (const text of [
      `password: ${secret}`,
      `password: [${secret}]`,
      `password: “${secret}”`,
      `password: |${secret}`,
      `password: >x${secret}`,
      `password: !a!${secret} x`,
      `password: "\\U${secret}"`,
      `password: ]${secret}`,
      `{password:${secret}}`,
      `storage: {password=${secret}}`,
      `nodeId: n1\n  password:${secret}`,
      `policy: PA/EC\n  password:${secret}`,
      `policies:\n  - password: ${secret}`,
      `"nodeId" # a\nrequirepass ${secret}\n# b\nzone: a`,
      `passwordFile: x${secret}`,
    ])
      assert.doesNotMatch(messagesOf({ file: file(text) }), new RegExp(secret), text);
  });

  it('for a mistake in a variable', () => {
    for (const environment of [
      { DURE_JOIN: `dure-join-${secret}` },
      { DURE_JOIN: `http://admin:${secret}@127.0.0.1:8371` },
      { DURE_HOST: `admin:${secret}@127.0.0.1` },
      { DURE_PORTS_RESP: `[redis://:${secret}@127.0.0.1` },
      { DURE_TLS_CERTIFICATE_FILE: pem, DURE_TLS_KEY_FILE: pem },
    ])
      assert.doesNotMatch(messagesOf({ environment }), new RegExp(secret));
  });

  it('for a malformed address of a node', () => {
    for (const node of [`admin:${secret}@127.0.0.1:1`, `http://admin:${secret}/x@127.0.0.1:1`]) {
      let message = '';
      findSeeds({ node, config: '', dataDir: '', environment: {} }, { write: (text) => (message += text) });
      assert.match(message, /^dure: --node (http:\/\/)?…@127.0.0.1:1: expected/);
    }
  });

  it('for a mistake on the command line', async () => {
    for (const [expected, ...args] of [
      ['word 5 after.*\n.*-a…: unknown', 'config', 'check', '--password', 'my', secret, `-a${secret}`],
      ["unknown option '--password…'", 'policy', 'list', `--password=${secret}`],
      ['--source-tls-key-file expects the path', 'import', 'none', `--source-tls-key-file=${pem}`],
    ]) {
      const { stderr } = await new TestProcess([...DURE, ...args]).finished();
      assert.match(stderr, new RegExp(expected!));
      assert.doesNotMatch(stderr, new RegExp(secret));
    }
  });
});
