/** An import of JSON documents that the source serializes in a binary encoding. The source is a model of Redis 8.8. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { fileFooter, fileHeader } from '../../../src/rdb/file-writer.ts';
import { ErrorReply, OK, type RespValue } from '../../../src/resp/value.ts';
import { readDumps } from '../../../src/transfer/import/dump-reader.ts';
import { Findings } from '../../../src/transfer/import/findings.ts';
import { Intake } from '../../../src/transfer/import/intake.ts';
import { Synchronization } from '../../../src/transfer/import/live/replica.ts';
import { type ApplierContext, StreamApplier } from '../../../src/transfer/import/live/stream-applier.ts';
import { type Request, Session } from '../../../src/transfer/import/session.ts';
import type { Master } from '../../../src/transfer/import/source.ts';
import { readSnapshot } from '../../../src/transfer/import/source-reader.ts';
import type { RespConnection } from '../../../src/transfer/resp-connection.ts';
import { documentValue, rdbRecord } from '../../support/document-values.ts';
import { dumpOfValue, rdbValue } from '../../support/pumped-loader.ts';
import { parseRdb } from '../../support/rdb-pieces.ts';
import { command } from '../../support/resp-server.ts';

const binary = documentValue('\x00\x01', 4);

function rdbOf(values: Readonly<Record<string, Uint8Array>>): Uint8Array {
  const records = Object.entries(values).map(([key, value]) => rdbRecord(key, value));
  return Buffer.concat([fileHeader(13), ...records, fileFooter()]);
}

/** Its offset counts its replies. @param keys JSON texts, and RDB values of other types */
function masterWith(
  keys: Map<string, string | Uint8Array>,
  beforeGet?: () => ErrorReply | undefined,
): Master {
  let offset = 0;
  let queued: Request[] | undefined;
  const run = (request: Request): RespValue => {
    const [name, key] = request;
    if (name === 'EXEC') {
      const requests = queued!;
      queued = undefined;
      return requests.map(run);
    }
    if (name === 'MULTI' || queued?.push(request)) {
      queued ??= [];
      return OK;
    }
    offset++;
    if (name === 'INFO') return bytesOf(`master_repl_offset:${offset}\r\n`);
    if (name === 'MEMORY') return 100;
    const refusal = name === 'JSON.GET' ? beforeGet?.() : undefined;
    const value = keys.get(byteString(key as Uint8Array));
    if (name === 'PEXPIRETIME') return value === undefined ? -2 : 4e12;
    if (refusal !== undefined || value === undefined) return refusal ?? null;
    if (name === 'DUMP') return dumpOfValue(typeof value === 'string' ? binary : value);
    return typeof value === 'string' ? bytesOf(value) : new ErrorReply('WRONGTYPE', 'another type');
  };
  const connection = { pipeline: async (requests: readonly Request[]) => requests.map(run), close: () => {} };
  const session = new Session('source', async () => connection as unknown as RespConnection);
  const transactions = { sent: 0, answered: 0 };
  const endpoint = { host: '127.0.0.1', port: 0 };
  return { name: 'source', endpoint, session, slots: undefined, hasExpireTime: true, transactions };
}

async function imported(master: Master, rdb: Uint8Array) {
  const loaded: Record<string, Uint8Array> = {};
  const findings = new Findings(undefined);
  const intake = new Intake(
    {
      add: async (pieces) => {
        for (const { key, payload } of pieces) loaded[key] = payload;
      },
      abort: () => assert.fail('no key is given up'),
      addLibrary: async () => {},
    },
    findings,
    undefined,
  );
  await readSnapshot(master, ReadableStream.from([rdb]), intake);
  return { loaded, leftOut: findings.shown.leftOut, documents: intake.databases.get(0)!.byType.json };
}

describe('documents in a binary encoding', () => {
  it('are read with JSON.GET in place of those in the snapshot', async () => {
    const master = masterWith(new Map(Object.entries({ a: '[1]', b: '{}' })));
    const rdb = rdbOf({ first: rdbValue('1'), a: binary, gone: binary, b: binary, last: rdbValue('2') });
    assert.deepEqual(await imported(master, rdb), {
      loaded: { first: rdbValue('1'), a: documentValue('[1]'), b: documentValue('{}'), last: rdbValue('2') },
      leftOut: [],
      documents: 2,
    });
  });

  it('are read again if a key gets another type meanwhile', async () => {
    const keys = new Map<string, string | Uint8Array>(Object.entries({ a: '[1]', b: '{}' }));
    const master = masterWith(keys, () => void keys.set('a', rdbValue('text')));
    const { loaded } = await imported(master, rdbOf({ a: binary, b: binary }));
    assert.deepEqual(loaded, { a: rdbValue('text'), b: documentValue('{}') });
  });

  it('are named as left out if JSON.GET is not permitted', async () => {
    const master = masterWith(new Map([['a', '1']]), () => new ErrorReply('NOPERM', 'no permission'));
    const { loaded, leftOut } = await imported(master, rdbOf({ a: binary, other: rdbValue('1') }));
    assert.deepEqual(Object.keys(loaded), ['other']);
    assert.match(leftOut.join(), /^db 0 "a": a JSON document in a binary encoding.*may run JSON\.GET$/);
  });

  it('have the offset of their JSON.GET, not of their DUMP', async () => {
    const [page] = await Array.fromAsync(readDumps(masterWith(new Map([['a', '1']])), 0, ['a'], true));
    // MEMORY USAGE, and two transactions of three commands.
    assert.deepEqual([page![0]!.offset, page![0]!.expireAt], [7, 4e12]);
  });

  it('are copied, not renamed, until the stream has reached the end of their load', async () => {
    const early = command('RENAME', 'a', 'b');
    const replayed: string[] = [];
    const copied: string[] = [];
    const context = {
      cluster: { nodeOfSlot: () => 'n1' },
      sender: {
        send: async ({ commands }: { commands: readonly Request[] }) => {
          replayed.push(
            ...commands.map((args) => args.map((arg) => byteString(arg as Uint8Array)).join(' ')),
          );
          return commands.map(() => OK);
        },
      },
      source: { position: async () => ({ id: 'id', offset: early.length }) },
      keys: {
        copy: async (keys: readonly { key: string }[]) => keys.map(({ key }) => copied.push(key) * 1e6),
      },
      unknownWrites: { resolve: async () => {}, take: () => [] },
      checkWrite: () => {},
      isLeftOut: () => false,
    };
    const synchronization = new Synchronization({ id: 'id', offset: 0 }, 0);
    const applier = new StreamApplier(context as unknown as ApplierContext, synchronization);
    for (const item of parseRdb(rdbOf({ a: binary }))) applier.observe(item);
    await applier.endLoad();
    synchronization.receive(bytesOf(early + command('RENAME', '{x}c', '{x}d')));
    await applier.step();
    await applier.drain();
    synchronization.abandon();
    assert.deepEqual({ copied, replayed }, { copied: ['a', 'b'], replayed: ['RENAME {x}c {x}d'] });
  });
});
