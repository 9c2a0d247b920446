/**
 * Configurations as people save and type them: on Windows, from templates, copied from web pages, with secrets in
 * files. Each gives the settings of the plain file, or a message that names the cause.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import {
  type LoadedConfig,
  loadConfig,
  type NodeConfig,
  policyTableOf,
} from '../../../src/main/config/config.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-text-'));
after(() => rmSync(directory, { recursive: true }));
let files = 0;

function file(content: string | Uint8Array): string {
  const path = join(directory, `${files++}.yaml`);
  writeFileSync(path, content);
  return path;
}

const load = (content: string | Uint8Array): LoadedConfig => loadConfig({ file: file(content) });

function validConfig({ config, problems }: LoadedConfig): NodeConfig {
  assert.deepEqual(problems, []);
  return config!;
}

/** Returns the problems as lines, without the directory. */
function problemsOf({ config, problems }: LoadedConfig): string {
  assert.equal(config, undefined);
  return problems
    .map(({ where, message }) => `${where}: ${message}`.replaceAll(/\S*\/\d+(?=\.yaml)/g, ''))
    .join('\n');
}

const plain = `# the shop
nodeId: n2
policies:
  - {prefix: "é:", policy: PC/EC}
`;
const swapped = (text: string): Uint8Array => Buffer.from(text, 'utf16le').swap16();

it('an empty file is refused, unless it says {}', () => {
  for (const content of ['', ' \n', '\ufeff'])
    assert.match(problemsOf(load(content)), /the file is empty/, JSON.stringify(content));
  validConfig(load('{}'));
});

describe('the encoding of a file', () => {
  const same: Readonly<Record<string, string | Uint8Array>> = {
    'a byte-order mark': `\ufeff${plain}`,
    'lines ended by CR LF': plain.replaceAll('\n', '\r\n'),
    'lines ended by CR': plain.replaceAll('\n', '\r'),
    'UTF-16, little-endian': Buffer.from(`\ufeff${plain}`, 'utf16le'),
    'UTF-16, big-endian': swapped(`\ufeff${plain}`),
    'UTF-16 without a byte-order mark': Buffer.from(plain, 'utf16le'),
    'UTF-16 without a byte-order mark, big-endian': swapped(plain),
  };
  for (const [name, content] of Object.entries(same)) {
    it(`${name} makes no difference`, () => {
      const config = loadedNode(content);
      assert.equal(config.nodeId, 'n2');
      assert.equal(policyTableOf(config, config.replicas).rules[0]?.prefix, '\xc3\xa9:');
    });
  }

  const loadedNode = (content: string | Uint8Array): NodeConfig => validConfig(load(content));

  it('Latin-1 characters are reported with their line, and are harmless in a comment', () => {
    const pattern = problemsOf(load(Buffer.from(plain, 'latin1')));
    assert.match(pattern, /^\.yaml:4: the line is not UTF-8 .*save the file as UTF-8$/);
    assert.equal(loadedNode(Buffer.from('# é\nnodeId: n3\n', 'latin1')).nodeId, 'n3');
  });

  it('UTF-32 is refused by name', () => {
    assert.match(
      problemsOf(load(Uint8Array.of(0xff, 0xfe, 0, 0, 0x61, 0, 0, 0))),
      /UTF-32: save it as UTF-8/,
    );
  });

  for (const [text, pattern] of [
    ['nodeId: n1\nstorage:\n\tengine: memory\n', /^\.yaml:3: .*indented with a tab/],
    ['nodeId:\u00a0n1\nclusterName: a\n', /^\.yaml:1: .*no-break space/],
    ['```yaml\nnodeId: n1\n```\n', /^\.yaml:1: .*Markdown code fence/],
  ] as const) {
    it(`the root cause precedes the parser's error: ${pattern}`, () => {
      const lines = problemsOf(load(text)).split('\n');
      assert.match(lines[0]!, pattern);
      assert.equal(lines.length, 2, "the parser's first error follows");
    });
  }

  it('typographic quotes get a warning, because they become part of the value', () => {
    const { warnings, config } = load('policies: [{prefix: “cart:”, policy: PA/EC}]\n');
    assert.ok(config);
    assert.match(warnings.join(), /\.yaml:1: the quotes are typographic/);
    assert.deepEqual(load('policies: [{prefix: "cart:", policy: PA/EC}]\n').warnings, []);
  });
});

describe('the syntax of settings', () => {
  it('an unquoted host pattern is a string, and a YAML alias stays an alias', () => {
    const { http } = validConfig(load('http: {hosts: [*.example.com, kv.example], api: false}\n'));
    assert.deepEqual(http.hosts, ['*.example.com', 'kv.example']);
    const aliased = validConfig(load('nodeId: &name n5\nclusterName: *name\n'));
    assert.equal(aliased.clusterName, 'n5');
    const environment = { DURE_HTTP_HOSTS: '*.example.com, "*.farm"' };
    assert.deepEqual(validConfig(loadConfig({ environment })).http.hosts, ['*.example.com', '*.farm']);
    assert.deepEqual(validConfig(loadConfig({ environment: { DURE_HTTP_HOSTS: '' } })).http.hosts, []);
  });

  it('letter case, quoted numbers and other spellings of units make no difference', () => {
    const { storage, limits, self, http } = validConfig(
      load(`storage: {engine: Memory, durability: ALWAYS, memoryBytesMax: 64Mi, cacheBytes: 16 MB}
ports: {resp: "6400"}
weight: "1.5"
http: {api: "no", origins: [https://Admin.example:443/]}
limits: {requestsMax: 20_000, requestTimeoutMs: 2 seconds, idleTimeoutMs: 5min, drainGraceMs: "250"}
`),
    );
    assert.deepEqual([storage.engine, storage.durability], ['memory', 'always']);
    assert.deepEqual([storage.memoryBytesMax, storage.cacheBytes], [64 * 1024 ** 2, 16 * 1024 ** 2]);
    assert.deepEqual([self.respPort, self.httpPort, self.weight], [6400, 8400, 1.5]);
    assert.deepEqual([http.api, http.origins], [false, ['https://admin.example']]);
    const { requestsMax, requestTimeoutMs, idleTimeoutMs, drainGraceMs } = limits;
    assert.deepEqual(
      [requestsMax, requestTimeoutMs, idleTimeoutMs, drainGraceMs],
      [20_000, 2000, 300_000, 250],
    );
  });

  for (const text of [
    'limits: {requestsMax: "2,000"}',
    'limits: {requestTimeoutMs: 2 weeks}',
    'limits: {pairBytesMax: 1.2.3k}',
    'http: {hosts: [*]}',
    'http: {hosts: ["*"]}',
    'http: {hosts: ["a.*.example"]}',
    'http: {origins: ["*"]}',
    'http: {api: maybe}',
  ]) {
    it(`an ambiguous value is refused with its line: ${text}`, () => {
      assert.match(problemsOf(load(`nodeId: n1\n${text}\n`)), /^\.yaml:2/);
    });
  }
});

describe('variables and secrets', () => {
  it('line endings and quotes from an environment file are stripped from values', () => {
    const environment = { DURE_HOST: '"10.0.0.7"\r', DURE_NODE_ID: 'n7\n', DURE_LOG_LEVEL: "'WARN'" };
    const { self, log } = validConfig(loadConfig({ environment }));
    assert.deepEqual([self.id, self.host, log.level], ['n7', '10.0.0.7', 'warn']);
  });

  it('a password keeps everything but its line ending, and surrounding quotes get a warning', () => {
    const loaded = loadConfig({ environment: { DURE_PASSWORD: '" a b "\r\n' } });
    assert.equal(validConfig(loaded).password, '" a b "');
    assert.match(loaded.warnings.join(), /the quotes around DURE_PASSWORD are part of the password/);
  });

  it('a password loses its line ending in a file and in a flag too', () => {
    assert.equal(validConfig(load('password: |\n  s3cret\n')).password, 's3cret');
    assert.equal(validConfig(loadConfig({ flags: new Map([['password', 's3cret\n']]) })).password, 's3cret');
  });

  it('a password may be in a file, which the configuration or a variable names', () => {
    const secret = file('\ufeffpäss "1"\r\n');
    const name = secret.slice(directory.length + 1);
    assert.equal(validConfig(load(`passwordFile: ${name}\n`)).password, 'päss "1"');
    const environment = { DURE_PASSWORD_FILE: `${secret}\n` };
    assert.equal(validConfig(loadConfig({ environment })).password, 'päss "1"');
    assert.match(
      problemsOf(load(`password: a\npasswordFile: ${name}\n`)),
      /:2 passwordFile: there is a password too/,
    );
    assert.match(
      problemsOf(load(`passwordFile: nowhere\n`)),
      /passwordFile: the file cannot be read: ENOENT/,
    );
    for (const content of ['', '\n'])
      assert.match(problemsOf(load(`passwordFile: ${file(content)}\n`)), /is empty/);
    assert.match(problemsOf(load(`passwordFile: ${file('a\nb\n')}\n`)), /expected one line of text/);
  });
});
