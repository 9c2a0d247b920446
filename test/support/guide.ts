/**
 * Tests the code in a guide. Its TypeScript blocks, in order, form one program, which must type-check and print what its
 * `// → …` comments say. The guide must also name every member of the types that it documents.
 */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { run } from './process.ts';

const root = new URL('../../', import.meta.url);
const path = (name: string): string => fileURLToPath(new URL(name, root));

/** Returns the text of a file of the project. */
export function textOf(name: string): string {
  return readFileSync(new URL(name, root), 'utf8');
}

/** The anchors of a document's headings, as GitHub derives them. */
export function anchorsOf(text: string): string[] {
  return [...text.replace(/^```[\s\S]*?^```/gm, '').matchAll(/^#+ (.*)$/gm)].map(([, heading]) =>
    heading!
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );
}

/** Concatenates the TypeScript blocks of a document. Fails if there are fewer than `blocksMin`. */
export function programOf(document: string, blocksMin: number): string {
  const blocks = [...document.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, code]) => code!);
  assert.ok(blocks.length >= blocksMin, `${blocks.length} code blocks`);
  return blocks.join('\n');
}

/** Runs a program whose imports of `name` resolve to `entry`, and checks its output. */
export async function checkPrinted(
  directory: string,
  program: string,
  { name, entry, linesMin }: { name: string; entry: string; linesMin: number },
): Promise<void> {
  const file = join(directory, 'guide.ts');
  writeFileSync(file, program.replaceAll(`'${name}'`, JSON.stringify(new URL(entry, root).href)));
  const expected = [...program.matchAll(/\/\/ → (.*)$/gm)].map(([, printed]) => printed!);
  assert.ok(expected.length >= linesMin, `${expected.length} lines of expected output`);
  const { code, stdout, stderr } = await run([process.execPath, file]);
  assert.equal(code, 0, stderr);
  assert.deepEqual(stdout.trim().split('\n'), expected);
}

/** Type-checks a program that imports the package by `name`, as strictly as the project itself. */
export async function checkTyped(
  directory: string,
  program: string,
  { name, entry }: { name: string; entry: string },
): Promise<void> {
  writeFileSync(join(directory, 'typed.mts'), program);
  const settings = {
    extends: path('tsconfig.json'),
    compilerOptions: {
      paths: { [name]: [path(entry)] },
      typeRoots: [path('node_modules/@types')],
      noUnusedLocals: false,
    },
    include: ['typed.mts'],
  };
  writeFileSync(join(directory, 'tsconfig.json'), JSON.stringify(settings));
  const { code, stdout } = await run([path('node_modules/.bin/tsc'), '--noEmit', '-p', directory]);
  assert.equal(code, 0, stdout);
}

/** Returns the matches of `member` within the part of a file that `type` captures. */
export function namesIn(file: string, type: RegExp, member: RegExp): string[] {
  const body = type.exec(textOf(file))?.[1] ?? '';
  const found = [...body.matchAll(member)].map(([, name]) => name!);
  assert.ok(found.length > 2, `${found} in ${file}`);
  return found;
}

/** Matches the properties of an interface, for `namesIn`. */
export const PROPERTY: RegExp = /^ {2}(?:readonly )?(\w+)\??:/gm;

/** Asserts that the document mentions `name` in inline code. */
export function checkNamed(document: string, name: string, title: string): void {
  assert.match(document, new RegExp(`\`[^\`\n]*\\b${name}\\b`), `${title} does not mention ${name}`);
}
