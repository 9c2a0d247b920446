/** The documents against the tree: links resolve, named files exist, and every script and package is documented. */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { anchorsOf } from '../../support/guide.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const skipped = /^(?:node_modules|dist|\.git|\.dure|tmp)$/;

function filesBelow(directory: string): string[] {
  return readdirSync(join(root, directory), { withFileTypes: true }).flatMap((entry) => {
    if (skipped.test(entry.name)) return [];
    const name = join(directory, entry.name);
    return entry.isDirectory() ? filesBelow(name) : [name];
  });
}

const files = filesBelow('.');
const read = (file: string): string => readFileSync(join(root, file), 'utf8');
const documents = files.filter((file) => file.endsWith('.md'));
const manifest = JSON.parse(read('package.json')) as Readonly<
  Record<'scripts' | 'dependencies' | 'devDependencies', Readonly<Record<string, string>>>
>;

/** Returns the links and file names of a document that do not resolve. */
function missingTargets(document: string, text: string): string[] {
  const here = dirname(document);
  const links = [...text.matchAll(/\]\((?!\w+:)([^)#\s]+)(?:#[^)]*)?\)/g)].map(([, link]) => link!);
  const named = [...text.matchAll(/`([\w./-]+\.(?:ts|mjs|md|txt))`/g)].map(([, name]) => name!);
  return [
    ...links.filter((link) => !existsSync(join(root, here, link))),
    ...named.filter((name) => {
      const end = `/${name.replace(/^(?:\.\.?\/)+/, '')}`;
      return !files.some((file) => `/${file}`.endsWith(end));
    }),
  ];
}

/** The references in `text` to a missing document or heading. Their paths are relative to `directory`. */
function brokenReferences(directory: string, references: readonly string[], text = ''): string[] {
  return references.filter((reference) => {
    const [path, anchor] = reference.split('#');
    const target = join(directory, path!);
    if (path !== '' && !files.includes(target)) return true;
    return anchor !== undefined && !anchorsOf(path === '' ? text : read(target)).includes(anchor);
  });
}

describe('documents', () => {
  test('have no broken link to a heading', () => {
    const broken = documents.flatMap((document) => {
      const text = read(document);
      const links = [...text.matchAll(/\]\(((?:[\w./-]+\.md)?#[^)\s]+)\)/g)].map(([, link]) => link!);
      return brokenReferences(dirname(document), links, text).map((link) => `${document}: ${link}`);
    });
    assert.deepEqual(broken, []);
  });

  test('are checked by a function that detects a missing heading', () => {
    const links = ['README.md#limits', 'README.md#nowhere', '#here', '#gone', 'nowhere.md'];
    assert.deepEqual(brokenReferences('.', links, '## Here'), ['README.md#nowhere', '#gone', 'nowhere.md']);
  });

  test('have no broken link or file name', () => {
    assert.ok(documents.length > 25, `${documents.length} documents`);
    for (const document of documents)
      assert.deepEqual(missingTargets(document, read(document)), [], document);
  });

  test('are checked by a function that detects a missing link target or file', () => {
    const text = 'see [this](../nowhere.md#part), `src/base/bytes.ts` and `src/base/nothing.ts`';
    assert.deepEqual(missingTargets('docs/x.md', text), ['../nowhere.md', 'src/base/nothing.ts']);
  });

  test('and source files that comments and messages name exist', () => {
    const sources = files.filter((file) =>
      /^(?:src|client|embed|page|sim|deploy|examples|bench)\/.*\.(?:ts|mjs|yaml|json|txt|service)$/.test(
        file,
      ),
    );
    const broken = sources.flatMap((source) => {
      const named = read(source).matchAll(
        /(?<![\w./-])(?:docs\/[\w/-]+\.md(?:#[\w-]+)?|(?:src|sim|test)\/[\w./-]+\.ts\b)/g,
      );
      return brokenReferences(
        '.',
        [...named].map(([name]) => name),
      ).map((name) => `${source}: ${name}`);
    });
    assert.deepEqual(broken, []);
  });

  test('mention every npm script, and no other', () => {
    const documented = read('CONTRIBUTING.md') + read('README.md');
    for (const script of Object.keys(manifest.scripts)) {
      // npm runs these itself.
      if (['prepack', 'prepare'].includes(script)) continue;
      assert.match(documented, new RegExp(`npm (?:run )?${script}\\b|npx ${script}\\b`), script);
    }
    for (const document of documents) {
      for (const [, script] of read(document).matchAll(/npm run ([\w:-]+)/g)) {
        assert.ok(script! in manifest.scripts, `${document}: npm run ${script}`);
      }
    }
  });

  test('give a reason for every package', () => {
    const reasons = read('docs/internals/dependencies.md');
    for (const name of Object.keys({ ...manifest.dependencies, ...manifest.devDependencies })) {
      const major = Number.parseInt(
        (manifest.dependencies[name] ?? manifest.devDependencies[name]!).replace(/^\D/, ''),
        10,
      );
      assert.match(reasons, new RegExp(`\\| [^|]*${name} ${major}\\b`), name);
    }
  });
});

describe('the English manual without the command reference', () => {
  const pages = documents.filter((file) => /^docs\/(?!reference\/commands\.md$).*(?<!\.ko)\.md$/.test(file));
  const forUsers = pages.filter((file) => !file.startsWith('docs/internals/'));

  test('has at most 65,000 words', () => {
    assert.ok(pages.length > 60, `${pages.length} pages`);
    // This counts as `wc -w` does.
    const words = pages.map(read).join('\n').match(/\S+/g)!.length;
    assert.ok(words <= 65_000, `${words} words`);
  });

  test('names weaker policies in its guides only for features that need one', () => {
    const guides = forUsers.filter((file) => /\/(?:coding|operating)\/|guarantees|tutorial/.test(file));
    const proseOf = (file: string): string => read(file).replace(/^ *```.*?^ *```$/gms, '');
    assert.deepEqual(
      guides.filter((file) => /PA\/|PC\/EL|leaderless|sloppy|sibling/i.test(proseOf(file))).sort(),
      [
        'docs/coding/embedding.md', // local reads
        'docs/coding/typescript-client.md', // resolvers, the near cache
        'docs/operating/sites.md',
        'docs/operating/sizing.md', // the settings of a measurement
      ],
    );
  });
});
