/** Generates the diagrams of docs/concepts/design.md, in English and Korean. A test checks that they are up to date. */

import { writeFileSync } from 'node:fs';
import { drawOverview } from './diagrams/overview.ts';
import { drawReadPath, drawWritePath } from './diagrams/paths.ts';
import { drawRing } from './diagrams/ring.ts';

const diagrams = {
  overview: drawOverview,
  ring: drawRing,
  'write-path': drawWritePath,
  'read-path': drawReadPath,
};

/** Returns the text of each SVG file, by its path in the project. */
export function diagramFiles(): Map<string, string> {
  const files = new Map<string, string>();
  for (const [name, draw] of Object.entries(diagrams)) {
    files.set(`docs/images/design-${name}.svg`, String(draw('en')));
    files.set(`docs/images/design-${name}.ko.svg`, String(draw('ko')));
  }
  return files;
}

if (import.meta.main) {
  for (const [path, text] of diagramFiles()) {
    writeFileSync(new URL(`../../${path}`, import.meta.url), text);
    process.stdout.write(`wrote ${path}\n`);
  }
}
