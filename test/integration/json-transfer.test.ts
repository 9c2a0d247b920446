/** JSON documents through `dure backup`, `restore`, `export` and `import`, on a real node. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { fileFooter, fileHeader } from '../../src/rdb/file-writer.ts';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { documentValue, rdbRecord } from '../support/document-values.ts';
import { ImportRun } from '../support/import-run.ts';
import { DURE, run } from '../support/process.ts';
import { command } from '../support/resp-server.ts';
import { reference, skipWithout } from '../support/tools.ts';
import { ask, askAll, connectTo, instant, runDureOk } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const numbers = Array.from({ length: 200 }, (_, at) => at);
const product = `{"z":2.0,"barcode":9007199254740993,"name":"é","list":[${numbers}],"text":"${'x'.repeat(300)}"}`;

describe('JSON documents in transfers', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-json-transfer-'));
  let cluster: TestCluster;
  let dure: RespConnection;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    dure = await connectTo(cluster.port);
  });
  beforeEach(() =>
    askAll(dure, [
      ['FLUSHALL'],
      ['JSON.SET', 'product', '$', Buffer.from(product)],
      ['JSON.SET', 'large', '$', `"${'y'.repeat(2_000_000)}"`],
      ['JSON.SET', 'null', '$', 'null'],
      ['PEXPIREAT', 'product', 4e12],
    ]),
  );
  after(async () => {
    dure?.close();
    await cluster?.close();
    rmSync(folder, { recursive: true, force: true });
  });

  async function contents(): Promise<unknown> {
    const keys = ((await ask(dure, 'KEYS', '*')) as string[]).sort();
    const reads = keys.flatMap((key) => [
      ['JSON.GET', key],
      ['PEXPIRETIME', key],
    ]);
    return [keys, await askAll(dure, reads)];
  }

  async function importing(code: number, ...words: string[]): Promise<string> {
    const result = await new ImportRun(['--data-dir', cluster.directory, ...words], {}).finished();
    assert.equal(result.code, code, result.stdout + result.stderr);
    return result.stdout;
  }

  it('restores a backup, and the changes of paths up to a point in time', async () => {
    const location = join(folder, 'backups');
    await ask(dure, 'DURE.CHANGES', 'ENABLE', 'ALL');
    const backedUp = await contents();
    await runDureOk(cluster, ['backup', location]);
    assert.equal((await run([...DURE, 'backup', 'verify', location])).code, 0);
    await askAll(dure, [
      ['JSON.NUMINCRBY', 'product', '$.z', 1],
      ['JSON.ARRINSERT', 'product', '$.list', 3, '{}', '[]'],
      ['JSON.ARRTRIM', 'product', '$.list', 0, 150],
      ['JSON.STRAPPEND', 'product', '$.text', '"\\n"'],
      ['JSON.MERGE', 'product', '$', '{"name":null,"a b":{"c":1}}'],
      ['COPY', 'product', 'copy'],
      ['JSON.DEL', 'null'],
    ]);
    const changed = await contents();
    const time = await instant();
    // Only the value differs, and not its length.
    await askAll(dure, [
      ['JSON.SET', 'product', '$.z', '4.0'],
      ['DEL', 'copy'],
    ]);
    await runDureOk(cluster, ['restore', location, '--at', time, '--yes']);
    assert.deepEqual(await contents(), changed);
    await askAll(dure, [['DURE.CHANGES', 'DISABLE'], ['FLUSHALL']]);
    await runDureOk(cluster, ['restore', location]);
    assert.deepEqual(await contents(), backedUp);
  });

  it('repeats the expiry in the feed after a whole document, because valkey-json drops it there', async () => {
    await ask(dure, 'DURE.CHANGES', 'ENABLE', 'ALL');
    const [cursor] = (await ask(dure, 'DURE.CHANGES', 'READ', 'LATEST')) as string[];
    await ask(dure, 'JSON.SET', 'product', '$', '[]');
    const read = async (): Promise<string> =>
      JSON.stringify(await ask(dure, 'DURE.CHANGES', 'READ', cursor!));
    await until(async () => (await read()).includes('JSON.SET'), 'the record');
    assert.match(await read(), /"JSON.SET","product","\$","\[\]".*"PEXPIREAT","product","?4000000000000/);
  });

  it('exports a file that Redis parses, and imports it', { skip: skipWithout('redis-8') }, async () => {
    const file = join(folder, 'export.rdb');
    const expected = await contents();
    const { stderr } = await runDureOk(cluster, ['export', file]);
    assert.match(stderr, /3 JSON documents, so only Redis with its JSON module/);
    const checked = await run([join(dirname(reference('redis-8')), 'redis-check-rdb'), file]);
    assert.match(checked.stdout, /RDB looks OK.*3 keys read/s);
    await ask(dure, 'FLUSHALL');
    assert.match(await importing(0, file, '--compare', 'full'), /all 3 keys: no differences/);
    assert.deepEqual(await contents(), expected);
  });

  it('replays an append-only file, and names the documents that it cannot read', async () => {
    const file = join(folder, 'appendonly.aof');
    const records = [
      rdbRecord('text', documentValue('{"a": 1}')),
      rdbRecord('binary', documentValue('?', 4)),
    ];
    const commands = command('JSON.SET', 'text', '$.b', '2.0') + command('JSON.MSET', 'new', '$', '[]');
    writeFileSync(file, Buffer.concat([fileHeader(12), ...records, fileFooter(), Buffer.from(commands)]));
    await ask(dure, 'FLUSHALL');
    assert.match(
      await importing(1, file),
      /Left out: 1 .*\n.*"binary": a JSON document in a binary encoding/,
    );
    assert.deepEqual(await contents(), [
      ['new', 'text'],
      ['[]', -1, '{"a":1,"b":2.0}', -1],
    ]);
  });
});
