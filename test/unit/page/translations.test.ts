/**
 * Reads every string in the sources of the status page, so that a new English sentence fails without being shown. Text for
 * people must be the first half of a pair whose second half is Korean. Text from the nodes is checked in the browser
 * (`test/support/page-checks.ts`).
 */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { parseAst } from 'rolldown/parseAst';

/** The parts of an ESTree node that are used here. */
interface Node {
  readonly type?: string;
  readonly name?: string;
  readonly value?: unknown;
  readonly quasis?: readonly { readonly value: { readonly raw: string } }[];
  readonly quasi?: Node;
  readonly expressions?: readonly Node[];
  readonly elements?: readonly Node[];
  readonly arguments?: readonly Node[];
  readonly tag?: Node;
  readonly callee?: Node;
  readonly id?: Node;
  readonly left?: Node;
  readonly right?: Node;
}

const hangul = /[가-힣]/;
/** A word beside a space, or a capitalized word. */
const prose = /(^|\s)[a-z]{2,}\s|\s[a-z]{2,}($|[\s.,;:)])|\b[A-Z][a-z]{2,}\b/;
/** Commands, units and protocol words, which are the same in both languages. */
const untranslatable =
  /^(SET|GET|DEL|INCR) |^(npx dure|--|Basic |hash mod |SSTable □$|(un)?set □| \(db □\)$| --database □$|text\/plain|\(prefers-)/;
/** The constants and functions that match the English texts of the nodes. */
const matchers = new Set(['detailPatterns', 'includes']);

/** Returns the text of a string, with □ for each expression in it. */
function textOf(node: Node | undefined): string | undefined {
  if (node?.type === 'TemplateLiteral') return node.quasis!.map(({ value }) => value.raw).join('□');
  if (node?.type === 'Literal' && typeof node.value === 'string') return node.value;
  const [left, right] = node?.type === 'BinaryExpression' ? [textOf(node.left), textOf(node.right)] : [];
  return left === undefined || right === undefined ? undefined : left + right;
}

function placeholdersOf(text: string): string {
  return [...new Set(text.match(/\{\d\}/g))].sort().join();
}

/** Returns the words of a template of markup that people see: those between its tags, and in its labels. */
function wordsInMarkup(markup: string): readonly string[] {
  const labels = [...markup.matchAll(/(?:aria-label|title|alt|placeholder)="([^"]*)"/g)].map(
    ([, text]) => text,
  );
  const words = [markup.replaceAll(/<[^>]*>/g, ' '), ...labels].join(' ').match(/[A-Za-z]{2,}:?/g) ?? [];
  return words.filter((word) => word !== 'Dure' && word !== 'cart:');
}

function untranslatedIn(node: Node): readonly string[] {
  const inAll = (nodes: readonly unknown[]): readonly string[] =>
    nodes.flat().flatMap((each) => (typeof each === 'object' && each !== null ? untranslatedIn(each) : []));
  const callee = node.callee as { readonly property?: Node } | undefined;
  if (node.type === 'ImportDeclaration' || matchers.has(node.id?.name ?? callee?.property?.name ?? ''))
    return [];
  if (node.tag?.name === 'html')
    return [...wordsInMarkup(textOf(node.quasi)!), ...inAll(node.quasi!.expressions!)];
  const pair = node.elements ?? (node.callee?.name === 'note' ? node.arguments : undefined);
  const [en, ko] = pair?.length === 2 ? pair.map(textOf) : [];
  if (en !== undefined && ko !== undefined && hangul.test(en + ko)) {
    const isHalfDone = placeholdersOf(en) !== placeholdersOf(ko) || hasEnglishWords(ko);
    return isHalfDone ? [ko] : [];
  }
  const text = textOf(node);
  const isEnglish = text !== undefined && (hangul.test(text) ? hasEnglishWords(text) : prose.test(text));
  return [...(isEnglish && !untranslatable.test(text) ? [text] : []), ...inAll(Object.values(node))];
}

function hasEnglishWords(korean: string): boolean {
  return /\b[a-z]{2,} [a-z]{2,}\b/.test(
    korean.replaceAll(/(npx )?dure( [a-z]+)+|npm start|cross-slot split/g, ''),
  );
}

function untranslated(source: string): readonly string[] {
  return untranslatedIn(parseAst(source, { lang: 'ts' }) as unknown as Node);
}

test('every text in the sources of the page has a Korean translation', () => {
  const folder = new URL('../../../page/', import.meta.url);
  const files = readdirSync(folder).filter((file) => file.endsWith('.ts'));
  assert.ok(files.length > 20);
  const found = files.flatMap((file) =>
    untranslated(readFileSync(new URL(file, folder), 'utf8')).map((text) => `${file}: ${text}`),
  );
  assert.deepEqual(found, []);
});

test('the check finds English in strings, templates, markup and half-translated pairs', () => {
  const sources = [
    "values.join(' and ')",
    "const head = ['Node', 'Role']",
    "note('It has joined.', 'It has joined.')",
    "note('{0} has joined.', '참가했습니다.')",
    "note('Nothing was written.', '거부: nothing was written')",
    'html`<button>save</button>`',
    'html`<canvas aria-label="ring" />`',
    'const label = `12 partitions`',
  ];
  for (const source of sources) assert.notDeepEqual(untranslated(source), [], source);
  assert.deepEqual(untranslated("note('{0} has joined.', '{0} 참가')"), []);
});
