/**
 * Reads the LevelDB database of data format 1: the `rows` subdirectory of the data directory.
 *
 * LevelDB does not report lost data. So its log is scanned for holes before LevelDB replays and deletes it,
 * and the last commit is compared with `durable-sequence`. LevelDB also skips unreadable blocks, and reports
 * that only at the end of an iteration.
 */

import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ClassicLevel, Iterator } from 'classic-level';
import { type ByteString, byteString, readU48 } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { StorageEntry } from '../../ports/storage.ts';
import { readDurableSequence } from './durable-sequence.ts';
import { scanLogs } from './log-scan.ts';

type Database = ClassicLevel<Uint8Array, Uint8Array>;
type Rows = Iterator<Database, Uint8Array, Uint8Array>;

/** The key under which each commit stored its number. */
const commitKey: ByteString = '\xff\x00commit';
const pageBytes = 1024 * 1024;

/** Returns LevelDB's directory. */
export function levelDbDirectory(dataDir: string): string {
  return join(dataDir, 'rows');
}

/** The other files of data format 1 in the data directory. */
export const LEVELDB_FILES: readonly string[] = ['durable-sequence', 'trial'];

function durableSequencePath(dataDir: string): string {
  return join(dataDir, 'durable-sequence');
}

export function hasLevelDb(dataDir: string): boolean {
  return existsSync(levelDbDirectory(dataDir)) || existsSync(durableSequencePath(dataDir));
}

export class LevelDbReader {
  readonly #database: Database;
  /** Number of the last commit. */
  readonly commit: number;
  /** A description of the missing commits, if any. */
  readonly loss: string | undefined;
  /** A description of the unreadable data, if any. */
  damage: string | undefined;
  #iterator: Rows | undefined;
  /** The iterator's position. */
  #next: ByteString = '';
  #pageEntries = 1000;

  private constructor(database: Database, commit: number, loss: string | undefined) {
    this.#database = database;
    this.commit = commit;
    this.loss = loss;
  }

  /** @throws CodedError `corrupt`, `unsupported`, `storage-failed`, `storage-full` */
  static async open(dataDir: string): Promise<LevelDbReader> {
    const directory = levelDbDirectory(dataDir);
    const names = existsSync(directory) ? readdirSync(directory) : [];
    // LevelDB would treat it as a new database and delete the tables.
    if (!names.includes('CURRENT') && names.some((name) => name.endsWith('.ldb')))
      throw damaged(directory, 'its file CURRENT is missing');
    const hole = await scanLogs(directory);
    const { ClassicLevel } = await loadLibrary(directory);
    const database: Database = new ClassicLevel(directory, {
      keyEncoding: 'buffer',
      valueEncoding: 'buffer',
    });
    try {
      await database.open();
      const value = database.getSync(byteText(commitKey));
      const commit = value === undefined || value.length < 6 ? 0 : readU48(value, 0);
      const loss =
        hole === undefined
          ? describeMissingCommits(commit, durableSequencePath(dataDir))
          : `the write-ahead log has a gap: ${hole}`;
      return new LevelDbReader(database, commit, loss);
    } catch (error) {
      await database.close().catch(() => {});
      throw toCodedError(directory, error);
    }
  }

  /** @throws CodedError */
  get(key: ByteString): Uint8Array | undefined {
    try {
      return this.#database.getSync(byteText(key));
    } catch (error) {
      throw toCodedError(this.#database.location, error);
    }
  }

  /**
   * Reads the next rows in key order, starting at `from`; none at the end. Unreadable rows are skipped, and
   * `damage` is set by the end.
   * @throws CodedError
   */
  async read(from: ByteString): Promise<StorageEntry[]> {
    if (this.#next !== from || this.#iterator === undefined) await this.#readFrom(from);
    const page = await this.#page();
    const rows = page.map(([key, value]) => ({ key: byteString(key), value }));
    const last = rows.at(-1);
    if (last === undefined) return rows;
    this.#next = `${last.key}\x00`;
    const userRows = rows.filter(({ key }) => key !== commitKey);
    return userRows.length > 0 ? userRows : this.read(this.#next);
  }

  async #readFrom(from: ByteString): Promise<void> {
    await this.#iterator?.close();
    this.#iterator = this.#database.iterator({ gte: byteText(from), highWaterMarkBytes: pageBytes });
    this.#next = from;
  }

  /** Reads a page. LevelDB defers the error of a skipped block, and throws it instead of the last page. */
  async #page(): Promise<[Uint8Array, Uint8Array][]> {
    try {
      return await this.#iterator!.nextv(this.#pageEntries);
    } catch (error) {
      const failure = toCodedError(this.#database.location, error);
      if (failure.code !== 'corrupt') throw failure;
      this.damage = failure.message;
      if (this.#pageEntries === 1) return [];
      this.#pageEntries = 1;
      await this.#readFrom(this.#next);
      return this.#page();
    }
  }

  /** Reads all rows to detect damage. */
  async check(): Promise<void> {
    for (let from = ''; ; from = this.#next) if ((await this.read(from)).length === 0) return;
  }

  /** Returns the approximate disk size of the rows below a key. */
  bytesBelow(key: ByteString): Promise<number> {
    return this.#database.approximateSize(new Uint8Array(), byteText(key));
  }

  async close(): Promise<void> {
    await this.#iterator?.close();
    await this.#database.close();
  }
}

function byteText(text: ByteString): Uint8Array {
  return Buffer.from(text, 'latin1');
}

/** Describes the durable commits that are missing, if any. */
function describeMissingCommits(commit: number, path: string): string | undefined {
  const durable = readDurableSequence(path);
  if (typeof durable === 'number') {
    return commit < durable ? `commits ${commit + 1} to ${durable} were durable but are missing` : undefined;
  }
  if (commit === 0) return undefined;
  return `the file durable-sequence is ${durable}, so commits after ${commit} may be lost`;
}

async function loadLibrary(directory: string): Promise<typeof import('classic-level')> {
  try {
    return await import('classic-level');
  } catch (error) {
    throw new CodedError(
      'unsupported',
      'none',
      `the database in ${directory} is from an earlier release, and reading it requires the package classic-level, which ` +
        `cannot be loaded (${textOf(error)}); nothing was changed; install it beside Dure: npm install classic-level`,
    );
  }
}

/** Returns the error's message, unwrapping the cause that abstract-level adds. */
function textOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? error.cause.message : error.message;
}

function damaged(directory: string, text: string): CodedError {
  return new CodedError(
    'corrupt',
    'none',
    `the database in ${directory} is damaged and cannot be used (${text})`,
  );
}

/** Classifies an error by its message, since LevelDB has no error codes. */
function toCodedError(directory: string, error: unknown): CodedError {
  if (error instanceof CodedError) return error;
  const text = textOf(error);
  if (/corrupt|missing files|does not exist|no such file/i.test(text)) return damaged(directory, text);
  const isFull = /no space left|disk quota exceeded|ENOSPC|EDQUOT/i.test(text);
  const advice = isFull ? 'free some space' : 'check the disk and its permissions';
  return new CodedError(
    isFull ? 'storage-full' : 'storage-failed',
    'none',
    `the database in ${directory} does not open (${text}); nothing was changed; ${advice}, and start again`,
  );
}
