/**
 * Part of `npm run check`: checks the source tree against `scripts/layers/rules.ts`.
 *
 * Usage: node scripts/check-layers.ts [ROOT]
 *
 * ROOT is the folder that contains src/ (default: this project). Exit codes: 0 no violations, 1 violations, 2 invalid
 * arguments.
 */

import { existsSync } from 'node:fs';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { checkTree, formatFinding, readTree } from './layers/check.ts';

/** Exits with code 2. */
function usageError(message: string): never {
  process.stderr.write(`check-layers: ${message}\n`);
  process.exit(2);
}

function readRoot(): string {
  const { positionals } = parseArgs({ allowPositionals: true });
  const root = path.resolve(positionals[0] ?? path.join(import.meta.dirname, '..'));
  if (!existsSync(path.join(root, 'src'))) usageError(`there is no src/ in ${root}`);
  return root;
}

function main(): void {
  let root: string;
  try {
    root = readRoot();
  } catch (error) {
    usageError(error instanceof Error ? error.message : String(error));
  }
  const tree = readTree(root);
  const findings = checkTree(tree);
  for (const finding of findings) process.stdout.write(`${formatFinding(finding)}\n`);
  process.stdout.write(`layers: ${tree.size} files, ${findings.length} errors\n`);
  process.exitCode = findings.length > 0 ? 1 : 0;
}

main();
