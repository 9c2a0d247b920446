/** Collects what an import left out, what it dropped and what differs: the first few for the terminal, and all in a file of JSON lines. */

import { randomUUID } from 'node:crypto';
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { escapeControls } from '../../base/control-characters.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { TransferError } from '../errors.ts';
import type { SkippedKey } from '../load-limits.ts';
import type { DatabaseKey } from './database-key.ts';

export interface Finding extends DatabaseKey {
  /** `function`: a library was refused, and `key` is its first line. `dropped`: see `DroppedState`. */
  readonly reason: SkippedKey['reason'] | 'function' | 'differs' | 'dropped';
  readonly detail: string;
}

/** State that an import does not copy, although it copies the key. */
export type DroppedState = Omit<Finding, 'reason'>;

const shownMax = 10;
const rememberedBytesMax = 32 * 1024 * 1024;
const bufferedBytesMax = 64 * 1024;

/** The database of a finding that is about a function library. */
export const LIBRARIES = -1;
/** The database of dropped state that belongs to no key. */
const noKey = -2;

export function droppedOfSource(detail: string): DroppedState {
  return { database: noKey, key: '', detail };
}

export class Findings {
  readonly byReason: Map<Finding['reason'], number> = new Map();
  /** By database, the number of keys that were left out. */
  readonly absent: Map<number, number> = new Map();
  leftOut = 0;
  differing = 0;
  dropped = 0;
  readonly #firstLeftOut: Finding[] = [];
  readonly #firstDiffering: Finding[] = [];
  readonly #firstDropped: Finding[] = [];
  readonly #path: string;
  #descriptor: number | undefined;
  #buffered = '';
  /** What was left out, by database and key. Beyond its limit, a key can be reported twice. */
  readonly #remembered: Map<string, Finding> = new Map();
  /** The same for dropped state, which a followed source sets again with each command. */
  readonly #rememberedDrops: Set<string> = new Set();
  #rememberedBytes = 0;

  /** @param path without it, a temporary file is written if there is more than the terminal shows */
  constructor(path: string | undefined) {
    this.#path = path ?? join(tmpdir(), `dure-import-${randomUUID().slice(0, 8)}.jsonl`);
    if (path !== undefined) this.#write();
  }

  /** The first findings of each kind, as lines for the terminal. */
  get shown(): Readonly<Record<'leftOut' | 'differing' | 'dropped', string[]>> {
    const lineOf = ({ database, key, detail }: Finding): string => {
      const subject = `${database === LIBRARIES ? 'library' : `db ${database}`} ${quotedKey(key)}: `;
      return (database === noKey ? '' : subject) + escapeControls(detail);
    };
    return {
      leftOut: this.#firstLeftOut
        .filter(({ database, key }) => database >= DATABASE_COUNT || this.isLeftOut(database, key))
        .map(lineOf),
      differing: this.#firstDiffering.map(lineOf),
      dropped: this.#firstDropped.map(lineOf),
    };
  }

  isLeftOut(database: number, key: ByteString): boolean {
    return this.leftOut > 0 && this.#remembered.has(`${database} ${key}`);
  }

  leftOutKeys(): Finding[] {
    return [...this.#remembered.values()].filter(({ database }) => database !== LIBRARIES);
  }

  add(finding: Finding): void {
    const { reason, database, key } = finding;
    if (reason === 'differs') this.differing++;
    else if (this.isLeftOut(database, key)) return;
    else {
      this.#count(finding, 1);
      if (database < DATABASE_COUNT && this.#rememberedBytes < rememberedBytesMax) {
        this.#remembered.set(`${database} ${key}`, finding);
        this.#rememberedBytes += 2 * key.length + 300;
      }
    }
    const first = reason === 'differs' ? this.#firstDiffering : this.#firstLeftOut;
    if (first.length < shownMax) first.push(finding);
    this.#append(finding);
  }

  drop(state: DroppedState): void {
    const id = `${state.database} ${state.detail} ${state.key}`;
    if (this.#rememberedDrops.has(id)) return;
    if (this.#rememberedBytes < rememberedBytesMax) {
      this.#rememberedDrops.add(id);
      this.#rememberedBytes += 2 * id.length;
    }
    const finding = { reason: 'dropped', ...state } as const;
    if (this.dropped++ < shownMax) this.#firstDropped.push(finding);
    this.#append(finding);
  }

  /** Withdraws the finding about a key that was left out, and that is now equal on both sides. */
  resolve(database: number, key: ByteString): void {
    const finding = this.#remembered.get(`${database} ${key}`);
    if (finding === undefined) return;
    this.#remembered.delete(`${database} ${key}`);
    this.#count(finding, -1);
    this.#append({
      reason: 'resolved',
      database,
      key,
      detail: 'the source has since deleted the key or made it fit',
    });
  }

  /** Writes what is buffered, and returns the path of the file if it lists anything. */
  close(): string | undefined {
    const isAllShown =
      this.#firstLeftOut.length < shownMax && Math.max(this.differing, this.dropped) <= shownMax;
    if (this.#descriptor === undefined && isAllShown) return undefined;
    closeSync(this.#write());
    return this.leftOut + this.differing + this.dropped > 0 ? this.#path : undefined;
  }

  #count({ reason, database }: Finding, change: number): void {
    this.leftOut += change;
    this.byReason.set(reason, (this.byReason.get(reason) ?? 0) + change);
    this.absent.set(database, (this.absent.get(database) ?? 0) + change);
  }

  #append({ reason, database, key, detail }: Omit<Finding, 'reason'> & { reason: string }): void {
    const text = strictUtf8Text(bytesOf(key));
    const name =
      text === undefined ? { keyBase64: Buffer.from(bytesOf(key)).toString('base64') } : { key: text };
    const subject = database === noKey ? {} : database === LIBRARIES ? name : { database, ...name };
    this.#buffered += `${escapeControls(JSON.stringify({ reason, ...subject, detail }))}\n`;
    if (this.#buffered.length > bufferedBytesMax) this.#write();
  }

  #write(): number {
    try {
      this.#descriptor ??= openSync(this.#path, 'w', 0o600);
      writeFileSync(this.#descriptor, this.#buffered);
      this.#buffered = '';
      return this.#descriptor;
    } catch (error) {
      throw new TransferError(
        `cannot write the report ${this.#path}: ${(error as Error).message}. Choose another file with --report`,
      );
    }
  }
}
