/**
 * Bundles the simulator for the workers of a sweep, as `npm run build` bundles the command. A seed then takes about a third
 * less CPU time, and runs the code in the form that users run. `--ci` checks that the sources give the same traces.
 */

import { rmSync } from 'node:fs';
import { isAbsolute, join, relative } from 'node:path';
import { declareKnobs } from './knobs/knobs.ts';

const sources = join(import.meta.dirname, '..', 'src');

/** Returns the path of the bundle. It is in the project, where it finds its packages, and is deleted when this process exits. */
export async function bundleSimulator(): Promise<string> {
  const { build } = await import('rolldown');
  const { lowerClasses } = await import('../scripts/lower-classes.ts');
  const file = join(import.meta.dirname, '..', 'tmp', `sim-${process.pid}.js`);
  await build({
    input: join(import.meta.dirname, 'command.ts'),
    platform: 'node',
    external: (id) => !id.startsWith('.') && !isAbsolute(id),
    plugins: [
      { name: 'knobs', transform: (code, id) => declareKnobs(relative(sources, id), code) },
      { name: 'lower-classes', renderChunk: (code) => lowerClasses(code) },
    ],
    optimization: { inlineConst: { mode: 'all', pass: 2 } },
    output: { file, codeSplitting: false },
  });
  process.once('exit', () => rmSync(file, { force: true }));
  return file;
}
