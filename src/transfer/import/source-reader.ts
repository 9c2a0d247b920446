/** Reads all keys of a source once: from a file, or from each master by PSYNC or, where that is refused, by SCAN and DUMP. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { formatBytes, plural } from '../../base/format.ts';
import type { FunctionLibrary, RdbItem, UnsupportedKey } from '../../rdb/items.ts';
import { ErrorReply } from '../../resp/value.ts';
import { readRdb } from '../rdb-input.ts';
import { fieldOf, listOf, textOf } from '../replies.ts';
import { type DumpedKey, piecesOfKeys, readDumps } from './dump-reader.ts';
import type { FileSource } from './file-source.ts';
import type { ImportOutput, Progress } from './host.ts';
import type { Intake } from './intake.ts';
import { fetchRdb, ReplicationRefused } from './replication-link.ts';
import { keyCountsOf, type Master, type Source } from './source.ts';

/** SCAN repeats keys when a hash table shrinks, and does so in the pages that follow directly. */
const recentKeyBytesMax = 2 * 1024 * 1024;

function progressOf({ keys, bytes }: Intake, share: number): Progress {
  return { share: Math.min(share, 1), text: `${plural(keys, 'key')}, ${formatBytes(bytes)}` };
}

export async function readFile(file: FileSource, intake: Intake, output: ImportOutput): Promise<void> {
  output.progress = () => progressOf(intake, file.share);
  for await (const items of file.items()) await intake.add(items);
}

/** The masters are read in turn, so that only one of them forks at a time. */
export async function readServer(source: Source, intake: Intake, output: ImportOutput): Promise<void> {
  const total = [...(await source.keyCounts())].reduce(
    (sum, [database, { keys }]) => sum + (source.includes(database) ? keys : 0),
    1,
  );
  const progress = (): Progress => progressOf(intake, intake.keys / total);
  let isScanning = false;
  for (const master of source.masters) {
    try {
      output.progress = () => `Waiting for the snapshot of ${master.name}`;
      const chunks = await fetchRdb(master.endpoint);
      output.progress = progress;
      await readSnapshot(master, chunks, intake);
    } catch (error) {
      if (!(error instanceof ReplicationRefused)) throw error;
      if (!isScanning) {
        output.warn(
          `${error.message}\nReading the keys with SCAN and DUMP instead. That is no snapshot: writes during the copy may be missed, so stop the writers first.`,
        );
      }
      isScanning = true;
      output.progress = progress;
      await intake.add(await librariesOf(master, (detail) => intake.drop(detail)));
      for await (const keys of scanMaster(source, master)) {
        for (const items of piecesOfKeys(keys)) await intake.add(items, master);
      }
    }
  }
  await source.checkSlots();
}

/** JSON documents in a binary encoding are read from the master instead, so they may be newer than the snapshot. */
export async function readSnapshot(
  master: Master,
  chunks: AsyncIterable<Uint8Array>,
  intake: Intake,
): Promise<void> {
  const needsServer = (item: RdbItem): item is UnsupportedKey =>
    item.type === 'unsupported' && item.isBinaryDocument === true && intake.wants(item, master);
  for await (const items of readRdb(chunks, `the snapshot of ${master.name}`)) {
    // The pieces of a key must stay together. No key is unfinished at the place of a document.
    const end = items.findLastIndex(needsServer) + 1;
    const head = items.slice(0, end);
    await intake.add(
      head.filter((item) => !needsServer(item)),
      master,
    );
    await readFromServer(master, head.filter(needsServer), intake);
    await intake.add(items.slice(end), master);
  }
}

/** Reads keys of a snapshot as they are now. */
async function readFromServer(
  master: Master,
  keys: readonly UnsupportedKey[],
  intake: Intake,
): Promise<void> {
  for (const [database, own] of Map.groupBy(keys, ({ database }) => database)) {
    const names = own.map(({ key }) => key);
    for await (const page of readDumps(master, database, names, false))
      for (const items of piecesOfKeys(page)) await intake.add(items, master);
  }
}

export async function* scanMaster(source: Source, master: Master): AsyncGenerator<DumpedKey[]> {
  for (const database of (await keyCountsOf(master)).keys()) {
    if (!source.includes(database)) continue;
    let older = new Set<ByteString>();
    let recent = new Set<ByteString>();
    let recentBytes = 0;
    for await (const page of master.session.scan(database)) {
      const keys = [...new Set(page)].filter((key) => !recent.has(key) && !older.has(key));
      if (recentBytes > recentKeyBytesMax) {
        older = recent;
        recent = new Set();
        recentBytes = 0;
      }
      for (const key of keys) {
        recent.add(key);
        recentBytes += key.length + 50;
      }
      yield* readDumps(master, database, keys, false);
    }
  }
}

export async function librariesOf(
  { name, session }: Master,
  drop: (detail: string) => void,
): Promise<FunctionLibrary[]> {
  const [reply] = await session.attempt(0, [['FUNCTION', 'LIST', 'WITHCODE']]);
  if (reply instanceof ErrorReply && !/unknown command/i.test(reply.text))
    drop(
      `the function libraries of ${name}, if it has any, because it refused FUNCTION LIST (${reply.text})`,
    );
  return listOf(reply).map((library) => ({
    type: 'function',
    source: bytesOf(textOf(fieldOf(library, 'library_code'))),
  }));
}
