/**
 * Loads the status page's static files.
 *
 * In a checkout they are TypeScript. Types are replaced with whitespace on first request, so browser errors
 * report the right line. The published package contains compiled files. Modules import each other by
 * repository path, so the few `src/` modules that the page shares are also served.
 */

import { readFileSync, statSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { dirname, extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';

/** A file, ready to be sent. */
export interface PageFile {
  readonly type: string;
  readonly text: string;
  readonly zipped: Uint8Array;
}

const here = fileURLToPath(import.meta.url);
/** The repository root, or `dist/`. */
const root = join(dirname(here), '..', '..', '..');
/** `.ts` in a checkout, `.js` in the package. */
export const CODE_ENDING: string = extname(here);

/** Modules that the page imports from packages, and the files that hold them. */
export const LIBRARIES: ReadonlyMap<string, string> = new Map([
  ['preact', 'preact'],
  ['preact/hooks', 'preact/hooks'],
  ['htm', 'htm'],
  ['htm/preact', 'htm/preact'],
  ['uplot', 'uplot/dist/uPlot.iife.min.js'],
  ['uplot.css', 'uplot/dist/uPlot.min.css'],
]);

/** uPlot has a minified build, of half the size, only as a script. This makes it a module. */
const uplotExport = '\nexport default uPlot;\n';

const javascript = 'text/javascript; charset=utf-8';
const css = 'text/css; charset=utf-8';

/** The paths that may be served: the page's own folder, and the modules that it shares with the server. */
const served = /^(?:page\/[\w-]+|src\/base\/[\w-]+|src\/ring\/(?:machines|slots))\.(?:ts|js|css)$/;

/** Cached with the source file's modification time, so that edits take effect without a restart. */
const cache = new Map<string, { readonly changedAt: number; readonly file: PageFile }>();

/**
 * Returns a file, or undefined if it does not exist or may not be served.
 * @param path relative to `/app/`, such as `page/main.ts` or `lib/preact`
 */
export function pageFile(path: string): PageFile | undefined {
  const filePath = resolvePath(path);
  const changedAt =
    filePath === undefined ? undefined : statSync(filePath, { throwIfNoEntry: false })?.mtimeMs;
  if (filePath === undefined || changedAt === undefined) return undefined;
  const cached = cache.get(path);
  if (cached?.changedAt === changedAt) return cached.file;
  const source = readFileSync(filePath, 'utf8') + (path === 'lib/uplot' ? uplotExport : '');
  const text = filePath.endsWith('.ts') ? stripTypes(source) : source;
  const file = { type: filePath.endsWith('.css') ? css : javascript, text, zipped: gzipSync(text) };
  cache.set(path, { changedAt, file });
  return file;
}

function resolvePath(path: string): string | undefined {
  if (served.test(path)) return join(root, path);
  const library = path.startsWith('lib/') ? LIBRARIES.get(path.slice('lib/'.length)) : undefined;
  return library === undefined ? undefined : fileURLToPath(import.meta.resolve(library));
}

/** Strips types, suppressing the experimental-feature warning of Node.js. */
function stripTypes(text: string): string {
  const emitWarning = process.emitWarning;
  process.emitWarning = () => {};
  try {
    return stripTypeScriptTypes(text);
  } finally {
    process.emitWarning = emitWarning;
  }
}
