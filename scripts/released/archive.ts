/** Writes the archives of a release's fixtures: tar, compressed with Brotli. */

import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { brotliCompressSync, constants } from 'node:zlib';

/** The archive records no owners or times. @param excluded patterns of file names */
export function pack(
  archive: string,
  directory: string,
  folders: readonly string[],
  excluded: readonly string[] = [],
): void {
  const plain = ['--sort=name', '--owner=0', '--group=0', '--numeric-owner', '--mtime=@0'];
  const exclude = excluded.map((file) => `--exclude=${file}`);
  const words = ['-C', directory, ...plain, ...exclude, '-c', ...folders];
  const tar = execFileSync('tar', words, { maxBuffer: 2 ** 30 });
  const params = { [constants.BROTLI_PARAM_LGWIN]: 24, [constants.BROTLI_PARAM_SIZE_HINT]: tar.length };
  writeFileSync(archive, brotliCompressSync(tar, { params }));
}

/** Packs data directories, without LevelDB's text log and the files that name the machine's boot. */
export function packData(archive: string, directory: string, names: readonly string[]): void {
  pack(archive, directory, names, ['LOG*', 'LOCK', 'lock', 'machine']);
}
