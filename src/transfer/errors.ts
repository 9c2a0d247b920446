/** Expected failures of `dure backup`, `restore`, `import` and `export`. */

import { EXIT } from '../main/common/exit-codes.ts';

/** Its message is for the user: what happened, what that means for the data, and what to do. */
export class TransferError extends Error {
  override readonly name = 'TransferError';
}

/** Runs a command that resolves to its exit code. A `TransferError` is printed without a stack trace. */
export async function runTransfer(run: () => Promise<number>): Promise<void> {
  try {
    process.exitCode = await run();
  } catch (error) {
    if (!(error instanceof TransferError)) throw error;
    process.stderr.write(`dure: ${error.message}\n`);
    process.exitCode = EXIT.failed;
  }
}
