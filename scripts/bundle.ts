/**
 * The Rolldown configuration of `npm run build`. It replaces two of the compiled modules in `dist/` by bundles: the
 * command line, which includes the node, and the storage engine's worker thread.
 *
 * V8 loads an imported binding from the heap on every use, but treats the constants and functions of one module as
 * constants. See "The bundled command" in docs/internals/runtime.md.
 */

import { dirname, isAbsolute, join, relative, sep } from 'node:path';
import type { Plugin, RolldownOptions } from 'rolldown';
import { lowerClasses } from './lower-classes.ts';

const root = join(import.meta.dirname, '..');
/** Set by `build.ts`. */
const dist = process.env.BUNDLE_DIST ?? join(root, 'dist');

/** Folders and files with heavy dependencies, or for one command only. They are loaded on demand. */
const onDemand =
  /^src\/(?:main\/|transfer\/|autoscaler\/|http\/|adapters\/(?:pino-log|pki\/|net\/certificate-authority))/;

function pathIn(directory: string, file: string): string {
  return relative(directory, file).replaceAll(sep, '/');
}

/** Makes `import.meta.url` name the module's own file in `dist/`, from which it finds other files. */
function keepModuleUrls(entry: string): Plugin {
  return {
    name: 'keep-module-urls',
    transform(code, id) {
      const compiled = JSON.stringify(pathIn(dirname(entry), id).replace(/\.ts$/, '.js'));
      return code.replaceAll('import.meta.url', `new URL(${compiled}, import.meta.url).href`);
    },
  };
}

const lowerCoreClasses: Plugin = {
  name: 'lower-core-classes',
  renderChunk: (code, { name }) => (name === 'core' || name === 'engine-thread' ? lowerClasses(code) : null),
};

function bundleOf(path: string): RolldownOptions {
  const entry = join(root, path);
  return {
    input: entry,
    platform: 'node',
    external: (id) => !id.startsWith('.') && !isAbsolute(id),
    plugins: [keepModuleUrls(entry), lowerCoreClasses],
    optimization: { inlineConst: { mode: 'all', pass: 2 } },
    output: {
      dir: join(dist, dirname(path)),
      chunkFileNames: '[name].bundle.js',
      codeSplitting: { groups: [{ name: 'core', test: (id) => !onDemand.test(pathIn(root, id)) }] },
    },
  };
}

const bundles: RolldownOptions[] = ['src/main/cli.ts', 'src/adapters/storage/engine-thread.ts'].map(bundleOf);

export default bundles;
