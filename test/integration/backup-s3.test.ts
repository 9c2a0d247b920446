/** Backups in a real S3 server, with failing requests and a listing of several pages. */

import assert from 'node:assert/strict';
import dns from 'node:dns';
import { after, afterEach, before, describe, it } from 'node:test';
import { Command } from 'commander';
import { addStoreOptions, storeOptionsOf } from '../../src/main/cli/store-options.ts';
import { openStore } from '../../src/transfer/backup/open-store.ts';
import type { ObjectStore } from '../../src/transfer/backup/store.ts';
import { noise, objectStoreTests } from '../conformance/object-store.ts';
import { backUp, pruneTo, readBack } from '../support/backups.ts';
import { TestCluster } from '../support/cluster.ts';
import { DURE, run } from '../support/process.ts';
import { BUCKET, DOMAIN, S3Server } from '../support/s3-server.ts';
import { skipWithout } from '../support/tools.ts';
import { ask, askAt, connectTo, instant, runDure, runDureOk } from '../support/transfer.ts';

describe('backups in S3', { skip: skipWithout('weed') }, () => {
  let server: S3Server;
  const stores: ObjectStore[] = [];
  const small = new Map([['0/small', 'value']]);
  /** The large value takes two parts. */
  const large = new Map([...small, ['0/large', noise(9 * 1024 * 1024).toString('latin1')]]);

  before(async () => {
    server = await S3Server.start();
    Object.assign(process.env, server.env);
  });
  afterEach(() => {
    server.fault = () => false;
    server.refusal = () => false;
    for (const store of stores) store[Symbol.dispose]();
  });
  after(() => server?.end());

  async function open(prefix = `a b+ü/${stores.length}`): Promise<ObjectStore> {
    stores.push(await openStore(`s3://${BUCKET}/${prefix}/`, { s3Endpoint: server.endpoint }));
    return stores.at(-1)!;
  }

  objectStoreTests(open);

  for (const fault of ['reject', 'reset', 'truncate'] as const) {
    it(`succeeds if each transfer meets one fault: ${fault}`, async () => {
      const store = await open();
      const failed = new Set<string>();
      const pattern = fault === 'truncate' ? /^GET .*(zst|json)\?/ : /./;
      server.fault = (request) =>
        pattern.test(request) && !failed.has(request) && failed.add(request) && fault;
      await backUp(store, large);
      assert.ok((await readBack(store)).get('0/large') === large.get('0/large'));
      assert.ok(failed.size >= 3);
    });
  }

  it('an upload that keeps failing names the file, and prune deletes what it left', async () => {
    const store = await open();
    await backUp(store, small);
    // The request that aborts the upload fails too.
    server.fault = (request) => /partNumber=2|^DELETE .*uploadId/.test(request) && 'reject';
    await assert.rejects(backUp(store, large), /cannot write s3:\/\/backups\/.*-0\.rdb\.zst: .*HTTP 503/);
    server.fault = () => false;
    assert.deepEqual(await readBack(store), small);
    assert.equal((await store.listUnfinished('data')).length, 1);
    await pruneTo(store, 1);
    assert.deepEqual(await store.listUnfinished('data'), []);
    assert.deepEqual(await readBack(store), small);
  });

  it('backs up and prunes under Object Lock, which keeps the deleted versions', async () => {
    const Bucket = 'locked';
    await server.client.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
    const Rule = { DefaultRetention: { Mode: 'COMPLIANCE', Days: 1 } } as const;
    await server.client.putObjectLockConfiguration({
      Bucket,
      ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule },
    });
    // As AWS does, and SeaweedFS does not.
    server.refusal = ({ method, headers }) =>
      method === 'PUT' && headers['content-md5'] === undefined && [400, 'InvalidRequest'];
    const store = await openStore(`s3://${Bucket}`, { s3Endpoint: server.endpoint });
    stores.push(store);
    const first = await backUp(store, small);
    await backUp(store, large, { isFull: true });
    const { deleted, files, running } = await pruneTo(store, 1);
    assert.deepEqual([deleted.map(({ id }) => id), files, running], [[first.id], 2, []]);
    assert.ok((await readBack(store)).get('0/large') === large.get('0/large'));
    assert.equal((await pruneTo(store, 1)).files, 0);
    const { Versions } = await server.client.listObjectVersions({ Bucket, Prefix: `data/${first.id}-` });
    assert.equal(Versions?.length, 2);
  });

  it('uses virtual-hosted addressing on request, and recommends it if the server requires it', async (t) => {
    const { lookup } = dns;
    t.mock.method(dns, 'lookup', (_name: string, ...rest: unknown[]) =>
      Reflect.apply(lookup, dns, ['127.0.0.1', ...rest]),
    );
    server.refusal = ({ headers }) =>
      !headers.host!.startsWith(`${BUCKET}.${DOMAIN}:`) && [403, 'SecondLevelDomainForbidden'];
    const openWith = async (...flags: string[]): Promise<ObjectStore> => {
      const words = [
        '--s3-endpoint',
        server.endpoint.replace('127.0.0.1', DOMAIN),
        '--s3-allow-http',
        ...flags,
      ];
      const given = addStoreOptions(new Command()).exitOverride().parse(words, { from: 'user' }).opts();
      stores.push(await openStore(`s3://${BUCKET}/virtual`, storeOptionsOf(given)));
      return stores.at(-1)!;
    };
    await assert.rejects(backUp(await openWith(), small), /add --s3-addressing virtual/);
    const store = await openWith('--s3-addressing', 'virtual');
    await backUp(store, small);
    assert.deepEqual(await readBack(store), small);
  });

  it('ignores a 404 for an object or upload that it deletes, but not for the bucket', async () => {
    const store = await open('missing');
    await server.client.createMultipartUpload({ Bucket: BUCKET, Key: 'missing/data/upload' });
    const [upload] = await store.listUnfinished('data');
    const answer = (code: string) => (server.refusal = ({ method }) => method === 'DELETE' && [404, code]);
    answer('NoSuchKey');
    await store.remove(['data/none']);
    answer('NoSuchUpload');
    await upload!.discard();
    answer('NoSuchBucket');
    await assert.rejects(store.remove(['data/none']), /the bucket does not exist/);
  });

  it('finds its own unfinished uploads on a server that lists none by prefix, as MinIO', async () => {
    const store = await open('minio');
    for (const Key of ['minio/data/own', 'minio-other/data/foreign'])
      await server.client.createMultipartUpload({ Bucket: BUCKET, Key });
    const hasPrefix = (url = ''): boolean => url.includes('prefix=');
    server.refusal = ({ url }) => hasPrefix(url) && [200, 'Empty'];
    assert.deepEqual(
      (await store.listUnfinished('data')).map(({ name }) => name),
      ['data/own'],
    );
    server.refusal = ({ url }) => !hasPrefix(url) && [403, 'AccessDenied'];
    assert.deepEqual(await store.listUnfinished('leases'), []);
  });

  it('deletes more objects than it deletes at a time', async () => {
    const store = await open();
    const names = Array.from({ length: 34 }, (_, at) => `data/${at}`);
    await Promise.all(names.map((name) => store.write(name, [noise(1)])));
    await store.remove(names.slice(1));
    assert.deepEqual(
      (await store.list('data')).map(({ name }) => name),
      ['data/0'],
    );
  });

  it('finds its files on the third page of a listing', async () => {
    const store = await open('pages');
    const foreign = Array.from({ length: 2010 }, (_, i) => `pages/data/0-${i}`);
    for (let at = 0; at < foreign.length; at += 30) {
      const put = (Key: string): Promise<unknown> =>
        server.client.putObject({ Bucket: BUCKET, Key, Body: Buffer.of(0) });
      await Promise.all(foreign.slice(at, at + 30).map(put));
    }
    const first = await backUp(store, small);
    assert.equal((await backUp(store, small)).files[0]!.stem, first.files[0]!.stem);
    await backUp(store, small, { isFull: true });
    assert.equal((await pruneTo(store, 1)).files, 2);
    let pages = 0;
    server.fault = () => ++pages < 0 && 'reject';
    assert.equal((await store.list('data')).length, foreign.length + 2);
    assert.equal(pages, 3);
    assert.deepEqual(await readBack(store), small);
  });

  it('archives the change feed, restores a time from it, and prunes it', async (t) => {
    const cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    t.after(() => cluster.close());
    const location = `s3://${BUCKET}/feed`;
    await askAt(cluster.port, ['DURE.CHANGES', 'ENABLE'], ['SET', 'a', 'backed up']);
    await runDureOk(cluster, ['backup', location]);
    await askAt(cluster.port, ['SET', 'a', 'archived']);
    const time = await instant();
    await askAt(cluster.port, ['SET', 'a', 'too late']);
    await runDureOk(cluster, ['backup', location, '--changes-only']);
    await askAt(cluster.port, ['DURE.CHANGES', 'DISABLE']);
    await runDureOk(cluster, ['restore', location, '--at', time, '--yes']);
    assert.match(await askAt(cluster.port, ['GET', 'a']), /archived/);
    await runDureOk(cluster, ['backup', 'verify', location]);

    const store = await open('feed');
    assert.equal((await store.list('changes')).length, 2);
    await runDureOk(cluster, ['backup', location]);
    await pruneTo(store, 1);
    assert.deepEqual(await store.list('changes'), []);
  });

  it('the commands back up a cluster, and explain a truncated file, a missing bucket and wrong credentials', async (t) => {
    const cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    t.after(() => cluster.close());
    const connection = await connectTo(cluster.respPort(0));
    await ask(connection, 'SET', 'small', 'value');
    connection.close();
    const location = `s3://${BUCKET}/cli`;
    const { id } = JSON.parse((await runDureOk(cluster, ['backup', location, '--json'])).stdout) as {
      id: string;
    };
    assert.deepEqual(await readBack(await open('cli')), small);

    await server.client.putObject({ Bucket: BUCKET, Key: `cli/data/${id}-0.rdb.zst`, Body: 'short' });
    // The flag overrides the variable.
    const verified = await run([...DURE, 'backup', 'verify', location, '--s3-endpoint', server.endpoint], {
      env: { AWS_ENDPOINT_URL: 'not a URL' },
    });
    assert.equal(verified.code, 1);
    assert.ok(verified.stdout.includes(`${location}/data/${id}-0.rdb.zst is truncated`), verified.stderr);

    const missing = await runDure(cluster, ['backup', 's3://no-such-bucket']);
    assert.match(
      missing.stderr,
      /^dure: cannot list s3:\/\/no-such-bucket\/backups: the bucket does not exist/,
    );
    const denied = await runDure(cluster, ['backup', location], {
      env: { AWS_SECRET_ACCESS_KEY: 'mistyped' },
    });
    assert.match(denied.stderr, /^dure: cannot list .*HTTP 403, SignatureDoesNotMatch/);
    assert.deepEqual([missing.code, denied.code], [1, 1]);
  });
});
