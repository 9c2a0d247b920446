/** A backup leaves this machine in plain text only if the user allows that. Opening a store sends no request. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { openStore } from '../../../src/transfer/backup/open-store.ts';
import { run } from '../../support/process.ts';

const refusal = /uses http:\/\/.*--s3-allow-http/;

test('an http:// endpoint must be on loopback, or be allowed', async () => {
  for (const s3Endpoint of [
    'https://s3.invalid',
    'http://127.0.0.1:1',
    'http://localhost:1',
    'http://[::1]:1',
  ])
    await openStore('s3://bucket', { s3Endpoint });
  for (const s3Endpoint of ['http://s3.invalid', 'http://localhost.invalid:9000']) {
    await assert.rejects(openStore('s3://bucket', { s3Endpoint }), refusal);
    await openStore('s3://bucket', { s3Endpoint, s3AllowsHttp: true });
  }
});

test("so must one from the SDK's configuration file", async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-s3-endpoint-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const AWS_CONFIG_FILE = join(directory, 'config');
  writeFileSync(AWS_CONFIG_FILE, '[default]\nendpoint_url = http://s3.invalid\n');
  const module = JSON.stringify(import.meta.resolve('../../../src/transfer/backup/open-store.ts'));
  const script = `await (await import(${module})).openStore('s3://bucket', {})`;
  const { stderr } = await run([process.execPath, '--input-type=module', '-e', script], {
    env: { AWS_CONFIG_FILE },
  });
  assert.match(stderr, refusal);
});
