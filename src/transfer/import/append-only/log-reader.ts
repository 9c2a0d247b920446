/** Reads append-only files in order. Each has an RDB, commands, or an RDB preamble followed by commands. */

import { plural } from '../../../base/format.ts';
import type { RdbItem } from '../../../rdb/items.ts';
import { ProtocolError } from '../../../resp/parser.ts';
import type { ChunkReader } from '../../chunk-reader.ts';
import { TransferError } from '../../errors.ts';
import { readPreamble } from '../../rdb-input.ts';
import { CommandParser, type LoggedCommand } from './command-parser.ts';

export interface LogFile {
  readonly path: string;
  open(): Promise<ChunkReader>;
}

export type LogPart =
  { readonly items: readonly RdbItem[] } | { readonly commands: readonly LoggedCommand[] };

/** Covers the auxiliary fields with which Redis begins an RDB. */
const headBytes = 512;

/** Decides by the name too, because an RDB that was renamed to seed an append-only file has no mark. */
export async function isAppendOnly(path: string, input: ChunkReader): Promise<boolean> {
  const head = (await input.peek(headBytes)).toString('latin1');
  const isMarked = ['aof-preamble', 'aof-base'].some((name) => head.includes(`${name}\xc0\x01`));
  return isMarked || /^(\*\d|#TS:)/.test(head) || (head !== '' && /\.aof(\.gz|\.zst)?$/.test(path));
}

/**
 * As with `aof-load-truncated yes`, the last file may end within a command or a transaction, which is then ignored.
 * @throws TransferError where Redis would refuse to start
 */
export async function* readLog(
  files: readonly LogFile[],
  drop: (detail: string) => void,
): AsyncGenerator<LogPart> {
  for (const file of files) {
    const { path } = file;
    const input = await file.open();
    const parser = new CommandParser();
    let start = 0;
    try {
      if (/^(REDIS|VALKE)/.test((await input.peek(5)).toString('latin1'))) {
        for await (const items of readPreamble(input, path, (offset) => (start = offset))) yield { items };
      }
      for await (const chunk of input) yield { commands: parser.push(chunk) };
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error;
      throw new TransferError(
        `the append-only file ${path} is damaged after offset ${start + parser.completeBytes} (${error.message}); use an intact copy, or cut off the rest with redis-check-aof --fix`,
      );
    } finally {
      await input.close();
    }
    if (parser.incompleteBytes === 0) continue;
    const problem = `the append-only file ${path} ends within a command or transaction`;
    if (file !== files.at(-1))
      throw new TransferError(`${problem}, and is not the last, so writes are missing; use an intact copy`);
    drop(
      `${problem}, as after a crash or in an incomplete copy. Like Redis, the import ignores its last ${plural(parser.incompleteBytes, 'byte')}.`,
    );
  }
}
