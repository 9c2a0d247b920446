/**
 * Checks the architecture rules that Biome cannot express: the order of layers and modules, and file headers.
 *
 * Biome's import restrictions match the text of a specifier, which does not identify the target: `../topology/x.ts` can
 * be a layer or a module of `src/node/`. This checker resolves the path instead. It finds imports with regular
 * expressions, which is reliable because `npm run check` rejects code that does not parse or is not formatted.
 */

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import { LAYER_MAIN, LAYERS, NODE_MODULES, OUTSIDE_FOLDERS } from './rules.ts';

export type Rule = 'unknown-folder' | 'layer' | 'module' | 'unresolved' | 'doc-comment' | 'suppression';

/** A violation of a rule. */
export interface Finding {
  readonly rule: Rule;
  /** Path relative to the root, with `/` as the separator. */
  readonly file: string;
  readonly line: number;
  /** The problem and how to fix it. */
  readonly message: string;
}

type Violation = readonly [rule: Rule, message: string];

/** The text of each source file, by its path relative to the root (`src/base/bytes.ts`). */
export type SourceTree = ReadonlyMap<string, string>;

const codeExtension = /\.[mc]?[jt]sx?$/;
const typescriptExtension = /\.[mc]?tsx?$/;
const docComment = /^(?:#!.*\n)?\s*\/\*\*[\s*]*[^\s*/]/;
/** Comments that start a line. The text after a block comment is still code. */
const comments = /^[ \t]*(?:\/\/.*|\/\*[\s\S]*?\*\/)/gm;
/** The formatter starts a line with `import`, `export`, or the closing brace of a multi-line list. */
const staticImports = /^[ \t]*(?:import|(?:import\b.*|export (?:type )?[*{].*|\}) from) ['"](.+?)['"]/gm;
/** `import(…)` as an expression or a type. The group is absent if the specifier is computed. */
const importCalls = /(?<![\w$#]|[^.]\.)import\((?:\s*['"]([^'"]+)['"]\s*[,)])?/g;

/** Reads the source files in `src/` and in the other checked folders of `root`. */
export function readTree(root: string): SourceTree {
  const files = new Map<string, string>();
  const walk = (folder: string): void => {
    for (const name of readdirSync(path.join(root, folder)).sort()) {
      const file = `${folder}/${name}`;
      if (name === 'node_modules') continue;
      if (statSync(path.join(root, file)).isDirectory()) walk(file);
      else if (codeExtension.test(name)) files.set(file, readFileSync(path.join(root, file), 'utf8'));
    }
  };
  for (const folder of ['src', ...OUTSIDE_FOLDERS.keys()]) {
    if (existsSync(path.join(root, folder))) walk(folder);
  }
  return files;
}

/** Returns all violations, grouped by file and ordered by line. */
export function checkTree(tree: SourceTree): Finding[] {
  return [...tree].flatMap(([file, text]) => checkFile(tree, file, text).sort((a, b) => a.line - b.line));
}

export function formatFinding({ file, line, rule, message }: Finding): string {
  return `${file}:${line}: error [${rule}] ${message}`;
}

function checkFile(tree: SourceTree, file: string, text: string): Finding[] {
  const findings: Finding[] = [];
  const report = (offset: number, [rule, message]: Violation): void => {
    findings.push({ rule, file, line: text.slice(0, offset).split('\n').length, message });
  };
  const location = locate(file);
  if (location === undefined) {
    const advice = 'move it, or add its folder to scripts/layers/rules.ts and ARCHITECTURE.md';
    report(0, ['unknown-folder', `the file belongs to no layer: ${advice}`]);
    return findings;
  }
  if (typescriptExtension.test(file) && !docComment.test(text)) {
    report(0, ['doc-comment', 'the file has no header: start it with a `/** … */` that states its purpose']);
  }
  // A suppression could disable an architecture rule in biome.json, or the formatting that this checker relies on.
  for (const { index } of text.matchAll(/biome-ignore/g)) {
    report(index, [
      'suppression',
      'rules cannot be suppressed here: change the code, or the rule in biome.json',
    ]);
  }
  if (OUTSIDE_FOLDERS.get(location.root)?.exempt?.some((folder) => file.startsWith(folder))) return findings;
  // Comments are blanked, not removed, so that offsets stay valid.
  const code = text.replace(comments, (comment) => comment.replace(/./g, ' '));
  for (const match of [...code.matchAll(staticImports), ...code.matchAll(importCalls)]) {
    const violation = checkImport(tree, location, match[1]);
    if (violation !== undefined) report(match.index, violation);
  }
  return findings;
}

/** A file's position in the architecture. */
interface Location {
  readonly file: string;
  /** The top-level folder. */
  readonly root: string;
  /** The folder that determines the layer. */
  readonly folder: string;
  readonly layer: number;
}

/** Returns undefined if the path belongs to no layer. */
function locate(file: string): Location | undefined {
  const [root = '', folder = '', rest] = file.split('/');
  if (OUTSIDE_FOLDERS.has(root)) return { file, root, folder: root, layer: LAYER_MAIN + 1 };
  const layer = root === 'src' && rest !== undefined ? LAYERS.get(folder) : undefined;
  return layer === undefined ? undefined : { file, root, folder, layer };
}

function checkImport(tree: SourceTree, from: Location, specifier: string | undefined): Violation | undefined {
  if (specifier === undefined) {
    return ['unresolved', 'import() of a computed name cannot be checked: use a string literal'];
  }
  if (!/^[./]/.test(specifier)) return checkPackage(from, specifier);
  const target = path.posix.join(path.posix.dirname(from.file), specifier);
  const violation = checkLayer(from, target) ?? checkModule(from, target);
  if (violation !== undefined || tree.has(target)) return violation;
  const isAsset = !codeExtension.test(target) && path.posix.basename(target).includes('.');
  if (isAsset) return undefined;
  return [
    'unresolved',
    `\`${specifier}\` is not a source file: include the extension (\`./x.ts\`), or add the file`,
  ];
}

function checkPackage({ file, root }: Location, specifier: string): Violation | undefined {
  const packages = OUTSIDE_FOLDERS.get(root)?.packages;
  if (packages === undefined) return undefined;
  const scope = packages.get(specifier);
  if (scope?.endsWith('/') ? file.startsWith(scope) : file === scope) return undefined;
  const allowed = [...packages].map(([name, where]) => `${name} in ${where}`).join(', ');
  return ['layer', `imports \`${specifier}\`, but ${root}/ may import only: ${allowed}`];
}

function checkLayer(from: Location, target: string): Violation | undefined {
  const to = locate(target);
  const violation = (reason: string): Violation => ['layer', `imports ${target}, ${reason}`];
  if (to === undefined) return violation('which belongs to no layer: move it into one');
  if (to.root === from.root && to.folder === from.folder) return undefined;
  const outside = OUTSIDE_FOLDERS.get(from.root);
  if (outside !== undefined) {
    const { layerMax, folders, sources } = outside;
    const isListed = sources?.some((source) => target.startsWith(source)) ?? true;
    if (to.root === 'src' ? to.layer <= layerMax && isListed : folders.includes(to.root)) return undefined;
    const allowed = [from.root, ...folders, ...(sources ?? [`layers 0 to ${layerMax} of src`])];
    return violation(`but ${from.root}/ may import only from: ${allowed.join(', ')}`);
  }
  if (to.root !== 'src') return violation(`but src/ may not depend on ${to.root}/: invert the dependency`);
  if (to.layer < from.layer) return undefined;
  return violation(
    `which is in layer ${to.layer}, from layer ${from.layer}: pass it in, or move the shared code to a lower layer`,
  );
}

const nodeFolder = 'src/node/';

/** Returns the module of a file and its position in the order, or undefined if it is in none. */
function nodeModuleOf(file: string): { readonly name: string; readonly rank: number } | undefined {
  for (const [rank, names] of NODE_MODULES.entries()) {
    const name = [names].flat().find((each) => file.startsWith(`${nodeFolder}${each}/`));
    if (name !== undefined) return { name, rank };
  }
  return undefined;
}

/** Files directly in `src/node/` assemble its modules: they may import any module, and no module may import them. */
function checkModule({ file }: Location, target: string): Violation | undefined {
  if (!file.startsWith(nodeFolder) || !target.startsWith(nodeFolder)) return undefined;
  if (!file.slice(nodeFolder.length).includes('/')) return undefined;
  const from = nodeModuleOf(file);
  const to = nodeModuleOf(target);
  if (from === undefined) {
    const advice = 'add it to NODE_MODULES in scripts/layers/rules.ts';
    return ['module', `${path.posix.dirname(file)}/ is not a known module: ${advice}`];
  }
  if (to !== undefined && (to.name === from.name || to.rank < from.rank)) return undefined;
  const advice = 'pass it in, or move the shared code to an earlier module';
  return ['module', `imports ${target}, which does not come before module ${from.name}: ${advice}`];
}
