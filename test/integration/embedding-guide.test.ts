/**
 * The code of docs/coding/embedding.md runs as one program and prints what the page says, and the page names every
 * option and event.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import {
  checkNamed,
  checkPrinted,
  checkTyped,
  namesIn,
  PROPERTY,
  programOf,
  textOf,
} from '../support/guide.ts';
import { freePortBase } from '../support/ports.ts';

const title = 'docs/coding/embedding.md';
const guide = textOf(title);
const dure = { name: 'dure', entry: 'embed/index.ts' };

describe('the embedding guide', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-guide-'));

  after(() => rmSync(directory, { recursive: true, force: true }));

  it('has samples that print what they document', async () => {
    const base = await freePortBase(3);
    const program = programOf(guide, 6).replace(
      /peerPort: 700(\d)/g,
      (_, n: string) => `peerPort: ${base + Number(n) - 1}`,
    );
    await checkPrinted(directory, program, { ...dure, linesMin: 9 });
  });

  it('has samples that type-check', () => checkTyped(directory, programOf(guide, 6), dure));

  it('names every option, event and error code', () => {
    for (const name of [
      ...namesIn('embed/options.ts', /interface NodeOptions<T> \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('embed/options.ts', /interface MemberOptions \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('embed/events.ts', /interface NodeEvents \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('src/base/errors.ts', /type ErrorCode =(.*?);\n\n/ms, /\| '([\w-]+)'/g),
    ]) {
      checkNamed(guide, name === 'siblings' ? 'SIBLINGS' : name, title);
    }
  });
});
