/** The format version of a data directory is written at its first use. A directory of a later format is left unchanged. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import { EXIT } from '../../../src/main/exit-codes.ts';
import {
  DATA_FORMAT,
  dataFormat,
  directorySealer,
  ensureIdentity,
  LOG_FORMAT,
  raiseFormat,
  recordClusterId,
  SLOT_RECORDS_FORMAT,
} from '../../../src/main/process/identity-file.ts';
import { checkIdentity } from '../../../src/main/process/known-topology.ts';
import { StartError } from '../../../src/main/process/start-error.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { ManualStorage } from '../../support/manual-storage.ts';

const dataDir = mkdtempSync(join(tmpdir(), 'dure-format-'));
after(() => rmSync(dataDir, { recursive: true }));

const config: NodeConfig = loadConfig({ values: { nodeId: 'n1', dataDir } }).config!;
const path = join(dataDir, 'identity.json');

function withFormat(format: unknown): void {
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), format }));
}

test('a new directory has no format until its identity is written', () => {
  assert.equal(dataFormat(config), undefined);
  checkIdentity(config);
  ensureIdentity(config, undefined);
  assert.equal(dataFormat(config), DATA_FORMAT);
  checkIdentity(config);
});

test('the formats of 0.4.0 and 0.5.0 are raised, but not one whose data is still to be converted', () => {
  for (const [before, after] of [
    [SLOT_RECORDS_FORMAT, SLOT_RECORDS_FORMAT],
    [LOG_FORMAT, DATA_FORMAT],
    [LOG_FORMAT + 1, DATA_FORMAT],
  ]) {
    withFormat(before);
    raiseFormat(config, LOG_SILENT);
    assert.equal(dataFormat(config), after);
  }
});

test('the cluster id is recorded, and leaves the format to a conversion in progress', async () => {
  const storage = new ManualStorage(true);
  for (const isConverting of [false, true]) {
    withFormat(isConverting ? SLOT_RECORDS_FORMAT : DATA_FORMAT);
    const seal = directorySealer(config, storage);
    recordClusterId(config, storage, `id ${isConverting}`, LOG_SILENT);
    assert.equal(dataFormat(config), isConverting ? SLOT_RECORDS_FORMAT : DATA_FORMAT);
    if (isConverting) await new Promise((done) => seal!(done));
    const { format, clusterId } = JSON.parse(readFileSync(path, 'utf8'));
    assert.deepEqual({ format, clusterId }, { format: DATA_FORMAT, clusterId: `id ${isConverting}` });
  }
});

test('a directory of a later release is refused with the remedy, and is not changed', () => {
  for (const format of [DATA_FORMAT + 1, 'x']) {
    withFormat(format);
    const before = readFileSync(path, 'utf8');
    assert.throws(
      () => checkIdentity(config),
      (error) => {
        assert.ok(error instanceof StartError);
        assert.equal(error.exitCode, EXIT.failed);
        assert.match(
          error.message,
          new RegExp(`has format ${format}, and this release, .*, knows format ${DATA_FORMAT} `),
        );
        assert.match(error.message, /a later release wrote it[\s\S]*Start that release again/);
        return true;
      },
    );
    assert.equal(readFileSync(path, 'utf8'), before);
  }
});
