/** The files that `dure config init` writes, and what it refuses. `test/integration/secure-cluster.test.ts` runs them. */

import assert from 'node:assert/strict';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, test } from 'node:test';
import { namesIn } from '../../../src/adapters/net/peer-tls.ts';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import { PlanError, type PlanRequest, planCluster } from '../../../src/main/setup/cluster-plan.ts';
import { createClusterFiles } from '../../../src/main/setup/node-files.ts';
import { textOf } from '../../support/guide.ts';
import { DURE, run } from '../../support/process.ts';

describe('dure config init', () => {
  const three = ['10.0.0.1', '10.0.0.2', '10.0.0.3'];
  let root = '';
  let directory = '';
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'dure-init-'));
    directory = join(root, 'shop');
  });
  afterEach(() => rmSync(root, { recursive: true }));

  const at = (name: string): string => join(directory, name);
  const read = (name: string): string => readFileSync(at(name), 'utf8');
  const certificateOf = (id: string): X509Certificate => new X509Certificate(read(`${id}/node.crt`));

  /** Returns the names of the files that it created. */
  async function init(hosts: readonly string[], more: Partial<PlanRequest> = {}): Promise<string[]> {
    const plan = planCluster({ directory, hosts, clusterName: undefined, zones: undefined, ...more });
    return (await createClusterFiles(directory, plan)).map((path) => path.slice(directory.length + 1));
  }

  function contents(): Record<string, string> {
    const names = globSync('**', { cwd: directory }).filter((name) => statSync(at(name)).isFile());
    return Object.fromEntries(names.map((name) => [name, read(name)]));
  }

  function configOf(id: string): NodeConfig {
    const { config, problems, warnings } = loadConfig({ file: at(`${id}/node.yaml`) });
    assert.deepEqual([...problems, ...warnings], []);
    return config!;
  }

  async function assertRefused(message: RegExp, ...args: Parameters<typeof init>): Promise<void> {
    const before = contents();
    await assert.rejects(init(...args), (error) => error instanceof PlanError && message.test(error.message));
    assert.deepEqual(contents(), before);
  }

  test('the command of the deployment guide writes the configuration shown there, and prints no secret', async () => {
    const guide = textOf('docs/operating/deployment.md');
    const words = /^ +dure (config init .*)$/m.exec(guide)![1]!.split(' ');
    const { code, stdout, stderr } = await run([...DURE, ...words], { cwd: root });
    assert.equal(code, 0, stderr);
    assert.equal(read('n1/node.yaml'), /```yaml\n(.*?)```/s.exec(guide)![1]);
    assert.ok(!stdout.includes(read('password').trim()) && !stdout.includes('PRIVATE KEY'));
    const refused = await run([...DURE, 'config', 'init', 'other', '10.0.0'], { cwd: root });
    assert.equal(refused.code, 2);
    assert.match(refused.stderr, /^dure: "10\.0\.0": expected one host name .* Nothing was created\.\n$/);
  });

  test("a certificate meets Apple's requirements: at most 825 days, serverAuth, and the host as an alternative name", async () => {
    await init(['db1.example.com']);
    const { validFromDate, validToDate, keyUsage, subjectAltName, signatureAlgorithm } = certificateOf('n1');
    const days = (validToDate.getTime() - validFromDate.getTime()) / 86_400_000;
    assert.ok(days > 800 && days < 825, `${days} days`);
    assert.ok(keyUsage.includes('1.3.6.1.5.5.7.3.1'));
    assert.match(subjectAltName!, /DNS:db1\.example\.com/);
    assert.match(signatureAlgorithm!, /SHA256/);
  });

  test('everything is private, and each key is in one place', async () => {
    await init(three);
    for (const name of ['.', ...globSync('**', { cwd: directory })])
      assert.equal(statSync(at(name)).mode & 0o077, 0, name);
    const keys = Object.entries(contents()).filter(([, text]) => text.includes('PRIVATE KEY'));
    assert.deepEqual(keys.map(([name]) => name).sort(), [
      'authority.key',
      'n1/node.key',
      'n2/node.key',
      'n3/node.key',
    ]);
    assert.equal(new Set(keys.map(([, text]) => text)).size, 4);
  });

  test('a certificate names its node and its host, and no other', async () => {
    await init(['DB1.example.com', '10.0.0.2:7000', '[2001:DB8:0::3]:7000', 'fd00::4']);
    const hosts = ['db1.example.com', '10.0.0.2', '2001:db8::3', 'fd00::4'];
    const authority = new X509Certificate(read('authority.crt'));
    for (const [index, host] of hosts.entries()) {
      const id = `n${index + 1}`;
      const certificate = certificateOf(id);
      const accepted = hosts.filter((each, i) =>
        i === 0 ? certificate.checkHost(each) : certificate.checkIP(each),
      );
      assert.deepEqual(accepted, [host]);
      assert.equal(namesIn(certificate.subjectAltName)[0], id);
      assert.ok(certificate.verify(authority.publicKey));
      assert.ok(certificate.checkPrivateKey(createPrivateKey(read(`${id}/node.key`))));
      const { self, bind } = configOf(id);
      assert.deepEqual([self.host, bind], [host, index < 2 ? '0.0.0.0' : '::']);
    }
    assert.equal(configOf('n2').self.httpPort, 9000);
  });

  test('names that YAML would read as numbers or flags stay text', async () => {
    await init(three, { clusterName: '007', zones: ['1', 'true', 'null'] });
    const { clusterName, members } = configOf('n1');
    assert.deepEqual([clusterName, ...members.map(({ zone }) => zone)], ['007', '1', 'true', 'null']);
  });

  test('a second run keeps every file, in any order of the hosts', async () => {
    await init(three);
    writeFileSync(at('n2/node.yaml'), `${read('n2/node.yaml')}processes: 2\n`);
    const before = contents();
    assert.deepEqual(await init(three.toReversed()), []);
    assert.deepEqual(contents(), before);
  });

  test('it renews a deleted certificate for the same key, and completes an interrupted run', async () => {
    await init(three);
    const [old, third] = [certificateOf('n2'), configOf('n3')];
    rmSync(at('n2/node.crt'));
    assert.deepEqual(await init(three), ['n2/node.crt']);
    assert.notEqual(certificateOf('n2').serialNumber, old.serialNumber);
    assert.ok(certificateOf('n2').publicKey.equals(old.publicKey));
    rmSync(at('n3'), { recursive: true });
    await init(three);
    assert.deepEqual([configOf('n3').members, configOf('n3').join], [third.members, []]);
  });

  test('a further host joins over HTTPS, with an id that no node has had', async () => {
    await init(three, { clusterName: 'shop', zones: ['a', 'b', 'c'] });
    await init([...three, '10.0.0.4:7000'], { zones: ['a', 'b', 'c', 'a'] });
    await init(['10.0.0.1', '10.0.0.5'], { zones: ['a', 'b'] });
    const { clusterName, self, join: addresses, isJoinHttps, password } = configOf('n4');
    assert.deepEqual(
      { clusterName, zone: self.zone, port: self.respPort, addresses, isJoinHttps, password },
      {
        clusterName: 'shop',
        zone: 'a',
        port: 7000,
        addresses: three.map((host) => `${host}:8371`),
        isJoinHttps: true,
        password: configOf('n1').password,
      },
    );
    assert.deepEqual([configOf('n5').self.host, configOf('n5').join], ['10.0.0.5', ['10.0.0.1:8371']]);
    assert.deepEqual(await init(['10.0.0.4:7000', '10.0.0.5']), []);
  });

  test('it refuses invalid hosts and names before it creates the directory', async () => {
    for (const host of ['10.0.0.256', 'a,b', 'https://a', "a'b", '*.example', '', 'fe80::1%eth0', '[a]b'])
      await assertRefused(/expected one host name/, [host]);
    await assertRefused(/^"…@a": expected/, ['admin:s3cret@a']);
    await assertRefused(/at which clients/, ['0.0.0.0']);
    await assertRefused(/a port from 1 to 63535/, ['a:63536']);
    await assertRefused(/two nodes would use a;/, ['a', 'A:7000']);
    await assertRefused(/two nodes would use 127.0.0.1:7371/, ['127.0.0.1', '127.0.0.1:7371']);
    await assertRefused(/cannot reach localhost/, ['localhost', 'b']);
    await assertRefused(/each of the 3 hosts; found 2/, three, { zones: ['a', 'b'] });
    await assertRefused(/--zones: expected 1 to 64/, three, { zones: ['a', '', 'c'] });
    await assertRefused(/--cluster-name: expected/, three, { clusterName: "it's" });
    assert.ok(!existsSync(directory));
  });

  test('it refuses arguments that contradict the directory', async () => {
    await init(three, { zones: ['a', 'b', 'c'] });
    await assertRefused(/belongs to cluster "dure"/, three, { clusterName: 'shop' });
    await assertRefused(/n2 at 10.0.0.2 is in zone "b"/, three, { zones: ['a', 'c', 'c'] });
    await assertRefused(/10.0.0.4 needs one/, [...three, '10.0.0.4']);
    await assertRefused(/list the current hosts too/, ['10.0.0.4'], { zones: ['a'] });
  });

  const damages: readonly (readonly [string, () => void, RegExp])[] = [
    ['a lost password', () => rmSync(at('password')), /password is missing/],
    [
      'a lost CA',
      () => ['crt', 'key'].map((end) => rmSync(at(`authority.${end}`))),
      /authority.crt is missing/,
    ],
    [
      'a password that changed in one place',
      () => writeFileSync(at('n2/password'), 'new'),
      /n2\/password differs/,
    ],
    ['a certificate without its key', () => rmSync(at('n2/node.key')), /node.key is missing/],
    [
      "another host's certificate",
      () => writeFileSync(at('n2/node.crt'), read('n1/node.crt')),
      /not issued for 10.0.0.2/,
    ],
    ['an invalid configuration', () => writeFileSync(at('n2/node.yaml'), 'a: ['), /n2\/node.yaml is invalid/],
  ];
  for (const [name, damage, message] of damages) {
    test(`it adds no node to a directory with ${name}`, async () => {
      await init(three);
      damage();
      await assertRefused(message, [...three, '10.0.0.4']);
    });
  }

  test('it does not replace a link whose target is missing', async () => {
    mkdirSync(directory);
    symlinkSync(join(root, 'unmounted'), at('password'));
    await assert.rejects(init(three), { code: 'ENOENT' });
    assert.deepEqual(globSync('*', { cwd: directory }), ['password']);
  });
});
