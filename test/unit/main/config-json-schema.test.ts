/** The JSON schema of the configuration, for editors, agrees with the node's validation. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, test } from 'node:test';
import { Ajv } from 'ajv';
import { parse } from 'yaml';
import { configJsonSchema, readTree, SETTINGS } from '../../../src/main/config/schema.ts';

const isValid = new Ajv({ strict: false }).compile(configJsonSchema());

/** Values of all types. Each setting accepts some of them. */
const values: readonly unknown[] = [
  ...[0, 1, 3, 5, 64, 6371, 70_000, 100_000, 50_000_000, -1, 0.5, true, false],
  ...[
    '',
    'n1',
    'a b',
    '10.0.0.1',
    '64MiB',
    '2s',
    '1 h',
    'http://10.0.0.1:8371',
    'AKE',
    'memory',
    'allkeys-lru',
    'always',
  ],
  ...['debug', 'json', 'changes', 'PC/EC', 'PA/EC SIBLINGS', 'XX/EC', 'disk', 'split'],
  ...[
    [],
    ['n1'],
    ['10.0.0.1:8371'],
    {},
    { a: 1 },
    { r: 1, w: 3 },
    [{ prefix: 'a:', policy: 'PC/EC' }],
    [{ policy: 'PC/EC' }],
  ],
];

function treeOf(path: string, value: unknown): Record<string, unknown> {
  const [section, name] = path.split('.') as [string, string | undefined];
  return { [section]: name === undefined ? value : { [name]: value } };
}

describe('the schema of the configuration', () => {
  test('has every setting, and is no looser than the node', () => {
    for (const { path } of SETTINGS) {
      let accepted = 0;
      for (const value of values) {
        const tree = treeOf(path, value);
        const { issues } = readTree(tree);
        // A pattern cannot check the range of an amount such as `64MiB`. The node does.
        const isAmount = typeof value === 'string' && /^\d/.test(value);
        if (!isValid(tree)) continue;
        accepted++;
        if (!isAmount) assert.deepEqual(issues, [], `${path}: ${JSON.stringify(value)}`);
      }
      assert.ok(accepted > 0, `${path} accepts some value`);
    }
    assert.equal(isValid({ storage: { enginee: 'memory' } }), false);
    assert.equal(isValid({ members: [{ id: 'n1' }] }), false);
  });

  test('accepts the configurations of the deployment guide', () => {
    const text = readFileSync(new URL('../../../docs/operating/deployment.md', import.meta.url), 'utf8');
    const samples = [...text.matchAll(/```yaml\n([\s\S]*?)```/g)].map(([, yaml]) => parse(yaml!) as unknown);
    assert.ok(samples.length >= 2);
    for (const sample of samples) assert.ok(isValid(sample), JSON.stringify([sample, isValid.errors]));
  });
});
