/** The systemd unit, the Compose file and the examples of the operating guide configure nodes as Dure expects. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { parse } from 'yaml';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import { readTree } from '../../../src/main/config/schema.ts';
import { EXIT } from '../../../src/main/exit-codes.ts';

type Environment = Readonly<Record<string, string>>;

interface Service {
  readonly environment: Environment;
  readonly secrets: readonly string[];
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
  const { services } = parse(read('deploy/compose/compose.yaml'), { merge: true }) as {
    readonly services: Readonly<Record<string, Service>>;
  };

  for (const [name, { environment, secrets, ports }] of Object.entries(services)) {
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
        secrets.map((secret) => `/run/secrets/${secret}`),
      );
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
