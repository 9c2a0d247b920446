/** The compressed files and archives in which dumps are kept. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { constants, gzipSync, zstdCompressSync } from 'node:zlib';
import { Prng } from '../../../../src/base/prng.ts';
import { openInput } from '../../../../src/transfer/import/input-file.ts';
import { seed } from '../../../support/seed.ts';

describe('an input file', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-input-'));
  after(() => rmSync(directory, { recursive: true }));

  async function read(...parts: Uint8Array[]): Promise<Buffer> {
    const path = join(directory, 'input');
    writeFileSync(path, Buffer.concat(parts));
    const chunks: Buffer[] = [];
    for await (const chunk of await openInput(path, () => {})) chunks.push(chunk);
    return Buffer.concat(chunks);
  }

  const hex = (text: string): Buffer => Buffer.from(text, 'hex');
  const random = new Prng(seed);
  /** These become compressed, raw and run-length blocks. */
  const parts = [
    Buffer.from('text '.repeat(100)),
    Uint8Array.from({ length: 300_000 }, () => random.below(256)),
    Buffer.alloc(400_000, 7),
    Buffer.alloc(0),
  ];
  const frames = parts.map((part, at) =>
    zstdCompressSync(part, { params: { [constants.ZSTD_c_checksumFlag]: at % 2 } }),
  );
  const skippable = hex('502a4d1803000000010203');

  it('may have several zstd frames, skippable frames and padding', async () => {
    const whole = Buffer.concat(parts);
    assert.ok(whole.equals(await read(...frames)));
    assert.ok(whole.equals(await read(...frames.flatMap((frame) => [skippable, frame]), Buffer.alloc(5))));
  });

  it('is refused if a zstd frame is truncated or followed by other data', async () => {
    for (const rest of [frames[1]!.subarray(0, -1), frames[1]!.subarray(0, 3), hex('00000001')])
      await assert.rejects(read(frames[0]!, rest), /zstd data is truncated or damaged/);
  });

  it('is named if it has another format, with the command that unpacks it', async () => {
    const tar = Buffer.alloc(1024);
    tar.write('dump.rdb');
    tar.write('ustar', 257);
    for (const [bytes, message] of [
      [Buffer.from('BZh91AY&SY'), /bzip2 -dc FILE \| dure import -/],
      [hex('fd377a585a000004'), /xz -dc/],
      [hex('504b03041400'), /zip archive; unpack it with unzip/],
      [tar, /tar archive/],
      [gzipSync(tar), /tar archive/],
    ] as const)
      await assert.rejects(read(bytes), message);
  });
});
