/** Asks the user before a command does something that cannot be undone. */

import { createInterface } from 'node:readline/promises';
import { EXIT } from '../exit-codes.ts';

/** Prompts for confirmation. Without a terminal, suggests `--yes` and returns false. */
export async function isConfirmed(warning: string, question: string): Promise<boolean> {
  process.stderr.write(warning);
  if (process.stdin.isTTY !== true) {
    process.stderr.write('dure: nothing was done: confirm with --yes\n');
    process.exitCode = EXIT.failed;
    return false;
  }
  const reader = createInterface({ input: process.stdin, output: process.stderr });
  // Ctrl-C and Ctrl-D reject the question.
  const answer = await reader.question(`${question}? (yes/no) `).catch(() => '');
  reader.close();
  if (/^y(es)?$/i.test(answer.trim())) return true;
  process.stderr.write('Nothing was done.\n');
  process.exitCode = EXIT.failed;
  return false;
}
