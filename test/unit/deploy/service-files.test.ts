/** The systemd unit, the Compose file and the examples of the operating guide configure nodes as Dure expects. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { parse } from 'yaml';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import { readTree } from '../../../src/main/config/schema.ts';
import { EXIT } from '../../../src/main/exit-codes.ts';
import { DURE } from '../../support/process.ts';

type Environment = Readonly<Record<string, string>>;

interface Service {
  readonly environment: Environment;
  readonly volumes: readonly string[];
  readonly depends_on: object;
  readonly entrypoint: readonly string[];
  readonly command: readonly string[];
  readonly ports: readonly string[];
}

const read = (path: string): string => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
const yamlBlocks = (page: string): string[] =>
  [...read(`docs/operating/${page}`).matchAll(/```yaml\n([\s\S]*?)```/g)].map(([, yaml]) => yaml!);

const directory = mkdtempSync(join(tmpdir(), 'dure-service-files-'));
const passwordFile = join(directory, 'password');
writeFileSync(passwordFile, 's3cret\n');
after(() => rmSync(directory, { recursive: true }));

/** Loads a configuration with a password file that exists. A misspelt variable is a warning, so none is allowed. */
function load(environment: Environment, file?: string): NodeConfig {
  const { config, problems, warnings } = loadConfig({
    file,
    environment: { ...environment, DURE_PASSWORD_FILE: passwordFile },
  });
  assert.deepEqual([...problems, ...warnings], []);
  return config!;
}

describe('deploy/systemd/dure.service', () => {
  const unit = read('deploy/systemd/dure.service');
  const values = (name: string): string[] =>
    [...unit.matchAll(new RegExp(`^${name}=(.*)$`, 'gm'))].map(([, value]) => value!);

  test('runs the configuration of the deployment guide in its state directory', () => {
    const file = join(directory, 'node.yaml');
    writeFileSync(file, yamlBlocks('deployment.md')[0]!);
    const config = load(Object.fromEntries(values('Environment').map((pair) => pair.split('='))), file);
    assert.equal(config.dataDir, `/var/lib/${values('StateDirectory')[0]}`);
  });

  test('does not restart after the exit codes that need an operator', () => {
    const codes = [EXIT.config, EXIT.storageLost, EXIT.notMember];
    assert.deepEqual(values('RestartPreventExitStatus'), [codes.join(' ')]);
  });
});

describe('deploy/compose/compose.yaml', () => {
  const { secrets, ...services } = parse(read('deploy/compose/compose.yaml'), { merge: true })
    .services as Readonly<Record<string, Service>>;

  /** Runs the service `secrets`, with folders in place of its volumes. Returns the files in the volume. */
  function runSecrets(volume: string, given: string): Record<string, string> {
    const script = secrets!.command[0]!.replaceAll('$$', '$')
      .replaceAll('/given', given)
      .replaceAll(' /secrets', ` ${volume}`)
      .replace(/^dure /m, `${DURE.map((word) => `'${word}'`).join(' ')} `);
    const [program, ...flags] = secrets!.entrypoint;
    execFileSync(program!, [...flags, script]);
    return Object.fromEntries(
      readdirSync(volume).map((name) => [name, readFileSync(join(volume, name), 'utf8')]),
    );
  }

  test('the secrets are generated once, and files in the folder take precedence', () => {
    const [volume, given] = ['volume', 'given'].map((name) => mkdtempSync(join(directory, name))) as [
      string,
      string,
    ];
    const files = runSecrets(volume, given);
    assert.match(files.password!, /^[0-9a-f]{48}\n$/);
    assert.ok(
      new X509Certificate(files['authority.crt']!).checkPrivateKey(createPrivateKey(files['authority.key']!)),
    );
    for (const name of Object.keys(files)) assert.equal(statSync(join(volume, name)).mode & 0o077, 0, name);
    assert.deepEqual(runSecrets(volume, given), files);
    writeFileSync(join(given, 'password'), 'own\n');
    assert.deepEqual(runSecrets(volume, given), { ...files, password: 'own\n' });
  });

  for (const [name, { environment, volumes, depends_on, ports }] of Object.entries(services)) {
    test(`${name} is a member, mounts the files that it names, and publishes no peer port`, () => {
      // The image sets these two.
      const config = load({ DURE_DATA_DIR: '/data', DURE_BIND: '0.0.0.0', ...environment });
      assert.deepEqual([config.nodeId, config.self.host], [name, name]);
      assert.deepEqual(
        config.members.map(({ id }) => id),
        Object.keys(services),
      );
      assert.deepEqual(
        Object.values(environment).filter((value) => value.startsWith('/')),
        ['/secrets/password', '/secrets/authority.crt', '/secrets/authority.key'],
      );
      assert.ok(volumes.includes('secrets:/secrets:ro'));
      assert.deepEqual(depends_on, { secrets: { condition: 'service_completed_successfully' } });
      assert.deepEqual(
        ports.map((mapping) => Number(mapping.split(':').at(-1))),
        [config.self.respPort, config.self.httpPort],
      );
    });
  }
});

test('the settings in docs/operating/security.md are valid', () => {
  const blocks = yamlBlocks('security.md');
  assert.ok(blocks.length > 0);
  for (const block of blocks) assert.deepEqual(readTree(parse(block)).issues, []);
});
