/**
 * Finds and reads the manifest of an append-only directory, which Redis has written since 7.0.
 *
 * ```
 * file appendonly.aof.2.base.rdb seq 2 type b     b: base · i: incremental · h: history, which is not loaded
 * ```
 */

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { TransferError } from '../../errors.ts';

export interface Manifest {
  readonly path: string;
  /** The paths in the order of loading. */
  readonly files: readonly string[];
}

/**
 * Returns the manifest that `path` is, contains, or belongs to. Returns undefined for a file that stands alone.
 * @throws TransferError
 */
export function findManifest(path: string): Manifest | undefined {
  try {
    if (statSync(path).isDirectory()) return readManifest(manifestIn(path));
    if (path.endsWith('.manifest')) return readManifest(path);
    // The base that Redis takes over from an older version keeps its name.
    const beside = `${path.replace(/\.\d+\.(base|incr)\.(rdb|aof)$/, '')}.manifest`;
    const manifest = existsSync(beside) ? readManifest(beside) : undefined;
    return manifest?.files.some((file) => basename(file) === basename(path)) ? manifest : undefined;
  } catch (error) {
    if (error instanceof TransferError) throw error;
    throw new TransferError(`cannot read ${path}: ${(error as Error).message}`);
  }
}

function manifestIn(directory: string): string {
  const names = readdirSync(directory).filter((name) => !/^(temp-|\._)/.test(name));
  const manifests = names.filter((name) => name.endsWith('.manifest'));
  if (manifests.length === 1) return join(directory, manifests[0]!);
  const sources =
    manifests.length > 0 ? manifests : names.filter((name) => /\.(rdb|aof)$|^appendonlydir$/.test(name));
  const found = sources.length > 0 ? `; it has ${sources.slice(0, 10).join(', ')}` : '';
  throw new TransferError(
    `${directory} is not an append-only directory with one manifest${found}. Name the file or directory to import`,
  );
}

function readManifest(path: string): Manifest {
  const bases: string[] = [];
  const increments: string[] = [];
  let sequence = 0;
  for (const [at, line] of readFileSync(path, 'latin1').split('\n').entries()) {
    if (line.startsWith('#') || line.trim() === '') continue;
    const words = (line.match(/"(?:\\.|[^"\\])*"|\S+/g) ?? []).map(unquoted);
    const field = (name: string): string =>
      words.find((_, index) => index % 2 === 1 && words[index - 1]!.toLowerCase() === name) ?? '';
    const name = field('file');
    const type = field('type');
    const number = Number(field('seq'));
    const isInOrder = type === 'b' ? bases.length === 0 : type === 'i' ? number > sequence : type === 'h';
    if (name === '' || name !== basename(name) || !isInOrder)
      throw new TransferError(
        `line ${at + 1} of the append-only manifest ${path} is invalid; use an intact copy`,
      );
    if (type === 'i') sequence = number;
    if (type !== 'h') (type === 'b' ? bases : increments).push(join(dirname(path), name));
  }
  const files = [...bases, ...increments];
  if (files.length === 0) throw new TransferError(`the append-only manifest ${path} lists no file`);
  const missing = files.find((file) => !existsSync(file));
  if (missing === undefined) return { path, files };
  throw new TransferError(
    `${missing} is missing, and its append-only manifest lists it; copy the whole directory while Redis does not rewrite it`,
  );
}

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', a: '\x07', b: '\b' };

/** Redis quotes a name with spaces or special characters, and escapes its bytes. */
function unquoted(word: string): string {
  const bytes = word.startsWith('"')
    ? word
        .slice(1, -1)
        .replace(/\\(?:x([0-9a-f]{2})|(.))/gi, (_, hex: string | undefined, letter: string) =>
          hex === undefined ? (escapes[letter] ?? letter) : String.fromCharCode(Number.parseInt(hex, 16)),
        )
    : word;
  return Buffer.from(bytes, 'latin1').toString();
}
