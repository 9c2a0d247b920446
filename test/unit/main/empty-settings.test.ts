/** An empty security setting is an error that names its place, whatever its source. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { type NodeOptions, resolveOptions } from '../../../embed/options.ts';
import { loadConfig } from '../../../src/main/config/config.ts';
import { SETTINGS } from '../../../src/main/config/schema.ts';
import type { Sources } from '../../../src/main/config/sources.ts';

const fileSettings = [
  'passwordFile',
  ...['certificateFile', 'keyFile', 'authorityFile', 'clientAuthorityFile'].map((key) => `tls.${key}`),
  ...['authorityFile', 'authorityKeyFile', 'certificateFile', 'keyFile'].map((key) => `peers.${key}`),
];
const security = ['password', 'insecure', 'tls.required', 'http.api', 'log.audit', ...fileSettings];

describe('empty security settings', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-empty-'));
  after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'node.yaml');

  /** Asserts that the configuration is refused with this one problem. */
  function assertRefused(sources: Sources, where: string, message = /must not be empty/): void {
    const { config, problems } = loadConfig(sources);
    assert.equal(config, undefined, where);
    assert.deepEqual(
      problems.map((problem) => problem.where),
      [where],
    );
    assert.match(problems[0]!.message, message);
  }

  /** Writes the setting on line 3 of the file. */
  function inFile(path: string, text: string): Sources {
    const [first, second] = path.split('.');
    const lines = second === undefined ? `replicas: 1\n${first}:` : `${first}:\n  ${second}:`;
    writeFileSync(file, `bind: 0.0.0.0\n${lines} ${text}\nnodeId: n1\n`);
    return { file };
  }

  it('in a file name their line', () => {
    for (const path of [...security, 'tls', 'peers']) {
      for (const text of ['', '#abc', '&abc', '~', 'null', '""', '" "', '"\\n"']) {
        assertRefused(inFile(path, text), `${file}:3 ${path}`);
      }
    }
  });

  it('in the environment and in flags name the variable or the flag', () => {
    for (const path of security) {
      const { variable, flag } = SETTINGS.find((info) => info.path === path)!;
      for (const text of ['', ' ', '\n', '""']) {
        assertRefused({ environment: { [variable]: text } }, `${variable} (${path})`);
        assertRefused({ flags: new Map([[flag, text]]) }, `--${flag} (${path})`);
      }
    }
  });

  it('in the options of an embedded node name the option', () => {
    const plan = (options: object) => () =>
      resolveOptions({ nodeId: 'n1', memory: true, ...options } as NodeOptions<unknown>);
    for (const password of ['', '\n', null])
      assert.throws(plan({ password }), /password: .*must not be empty/);
    assert.throws(plan({ peers: { authorityFile: null } }), /peers\.authorityFile: .*must not be empty/);
    assert.doesNotThrow(plan({ password: undefined, peers: {} }));
  });

  it('include a secret file without content', () => {
    for (const content of ['', ' \n']) {
      writeFileSync(join(directory, 'secret'), content);
      for (const path of fileSettings)
        assertRefused(inFile(path, 'secret'), `${file}:3 ${path}`, /secret is empty/);
    }
  });

  it('do not include a value that a later source supplies, or other settings', () => {
    const environment = { DURE_PASSWORD: '#abc' };
    assert.equal(loadConfig({ ...inFile('password', ''), environment }).config?.password, '#abc');
    for (const path of ['zone', 'http.origins', 'storage'])
      assert.deepEqual(loadConfig(inFile(path, '')).problems, []);
  });
});
