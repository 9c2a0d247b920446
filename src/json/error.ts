/** The error of all functions on JSON text. */

import { CodedError } from '../base/errors.ts';

/** Invalid JSON, or an invalid path, patch or change. Nothing has been changed. */
export class JsonError extends CodedError {
  constructor(message: string) {
    super('invalid', 'fail', message);
  }
}
