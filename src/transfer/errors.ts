/** Expected failures of `dure backup`, `restore`, `import` and `export`. */

/** Its message is for the user: what happened, what that means for the data, and what to do. */
export class TransferError extends Error {
  override readonly name = 'TransferError';
}

/** A location or URL on the command line is malformed. Nothing was attempted. */
export class InvalidAddress extends TransferError {}
