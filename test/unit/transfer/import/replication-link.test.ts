/** The PSYNC client and its spool, against a scripted master on loopback. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { describe, it, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { RequestParser } from '../../../../src/resp/parser.ts';
import { Replica } from '../../../../src/transfer/import/live/replica.ts';
import {
  fetchRdb,
  ReplicationLink,
  ReplicationRefused,
} from '../../../../src/transfer/import/replication-link.ts';
import { Spool } from '../../../../src/transfer/import/spool.ts';
import type { Endpoint } from '../../../../src/transfer/resp-connection.ts';
import { until } from '../../../support/wait.ts';

const [firstId, secondId, mark] = ['a', 'b', 'm'].map((letter) => letter.repeat(40));

/** Starts a master that answers its n-th PSYNC with the n-th function, and logs the commands that it receives. */
async function startMaster(
  t: TestContext,
  psyncs: ((socket: Socket) => unknown)[],
): Promise<{ source: Endpoint; log: string[] }> {
  const log: string[] = [];
  const server = createServer({ noDelay: true }, (socket) => {
    const parser = new RequestParser();
    t.after(() => socket.destroy());
    socket.on('error', () => {});
    socket.on('data', (chunk: Buffer) => {
      parser.push(chunk);
      for (let args = parser.next(); args !== undefined; args = parser.next()) {
        const line = args.map((arg) => byteString(arg)).join(' ');
        log.push(line);
        if (line.startsWith('PSYNC')) psyncs.shift()?.(socket);
        else if (line.startsWith('AUTH')) socket.write(`-ERR unknown command: ${line}\r\n`);
        else if (line.startsWith('REPLCONF capa')) socket.write('+OK\r\n');
        else if (!line.startsWith('REPLCONF ACK')) socket.write('-ERR Unrecognized REPLCONF option\r\n');
      }
    });
  });
  t.after(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { source: { host: '127.0.0.1', port: (server.address() as AddressInfo).port }, log };
}

async function writeBytewise(socket: Socket, text: string): Promise<void> {
  for (const letter of text) {
    socket.write(letter);
    await setImmediate();
  }
}

async function textOf(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  let text = '';
  for await (const chunk of chunks) text += byteString(chunk);
  return text;
}

describe('fetchRdb', () => {
  const rdb = `REDIS\n\r\n${mark!.slice(1)}.`;
  const framings = [
    { name: 'a length', text: `$${rdb.length}\r\n${rdb}` },
    { name: 'an EOF mark', text: `$EOF:${mark}\r\n${rdb}${mark}` },
  ];
  for (const { name, text } of framings) {
    it(`reads an RDB with ${name}, after LOADING and keep-alive newlines`, async (t) => {
      const { source } = await startMaster(t, [
        (socket) => socket.write('-LOADING Redis is loading the dataset in memory\r\n'),
        (socket) => writeBytewise(socket, `\n+FULLRESYNC ${firstId} 7\r\n\n\n${text}*1\r\n$4\r\nPING\r\n`),
      ]);
      assert.equal(await textOf(await fetchRdb(source)), rdb);
    });

    it(`fails on a truncated RDB with ${name}`, async (t) => {
      const cut = `+FULLRESYNC ${firstId} 7\r\n${text.slice(0, -1)}`;
      const { source } = await startMaster(t, [(socket) => socket.end(cut)]);
      await assert.rejects(textOf(await fetchRdb(source)), /broke during the RDB transfer/);
    });
  }

  it('reports a refusal, and a rejected login without the password', async (t) => {
    const { source } = await startMaster(t, [(socket) => socket.write("-ERR unknown command 'PSYNC'\r\n")]);
    await assert.rejects(fetchRdb(source), ReplicationRefused);
    await assert.rejects(fetchRdb({ ...source, password: 'secret' }), {
      message: /^(?!.*secret).*rejected the login/,
    });
  });
});

describe('a replica', () => {
  it('resumes in the middle of a command, also with a new id, and acknowledges no offset', async (t) => {
    const { source, log } = await startMaster(t, [
      (socket) => socket.end(`+FULLRESYNC ${firstId} 100\r\n$3\r\nRDB*1\r\n$4\r\nP`),
      (socket) => socket.end(`+CONTINUE ${secondId}\r\nIN`),
      (socket) => socket.write('+CONTINUE\r\nG\r\n'),
    ]);
    const replica = new Replica(source, assert.fail);
    t.after(() => replica.stop(new Error('ended')));
    replica.start();
    const synchronization = await replica.synchronization();
    const acknowledged = () => log.findLastIndex((line) => line.includes('ACK'));
    await until(
      () => synchronization.offset === 114 && acknowledged() === log.length - 1,
      'the whole command',
    );
    assert.equal(await textOf(synchronization.rdb.chunks()), 'RDB');
    assert.equal(byteString((await synchronization.stream.read())!), '*1\r\n$4\r\nPING\r\n');
    assert.deepEqual(
      log.filter((line) => line.startsWith('PSYNC')),
      ['PSYNC ? -1', `PSYNC ${firstId} 110`, `PSYNC ${secondId} 112`],
    );
    assert.deepEqual(new Set(log.filter((line) => /ACK|port/.test(line))), new Set(['REPLCONF ACK 0']));
  });

  it('gives up if the RDB transfer keeps breaking', async (t) => {
    const breaking = (socket: Socket) => socket.end(`+FULLRESYNC ${firstId} 0\r\n$9\r\nRDB`);
    const replica = new Replica((await startMaster(t, Array(5).fill(breaking))).source, assert.fail);
    replica.start();
    await assert.rejects(async () => {
      for (;;) await assert.rejects(textOf((await replica.synchronization()).rdb.chunks()), /interrupted/);
    }, /failed 5 times/);
  });

  it('drops a silent link', async (t) => {
    const link = await ReplicationLink.open((await startMaster(t, [])).source, 40);
    t.after(() => link.close());
    await assert.rejects(link.psync('full'), { name: 'LinkBroken', message: /no data/ });
  });
});

describe('a spool', () => {
  it('keeps the order across files, and limits the unread bytes', async () => {
    const spool = new Spool({ bytesMax: 10, fileBytes: 4 });
    for (const part of ['abc', 'def', 'ghi']) spool.write(bytesOf(part));
    assert.throws(() => spool.write(bytesOf('jk')), /wait to be loaded/);
    assert.equal(byteString((await spool.read())!), 'abcdef');
    for (const part of ['jk', 'lmnop']) spool.write(bytesOf(part));
    spool.end();
    assert.equal(await textOf(spool.chunks()), 'ghijklmnop');
  });
});
