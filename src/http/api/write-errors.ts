/** Gives the errors for siblings and documents the advice that suits HTTP clients. */

import { CodedError } from '../../base/errors.ts';
import { errorDocument } from '../../commands/execution/write-if.ts';
import { notWritten, type Problem } from './problem.ts';

export const HOLDS_DOCUMENT: string =
  'the key holds a JSON document, which this write would turn into a string: send the value as JSON, or change it with PATCH';

export function toHttpError<T>(error: T): T | Problem {
  if (error === errorDocument) return notWritten('wrong-type', HOLDS_DOCUMENT);
  if (!(error instanceof CodedError) || error.code !== 'siblings' || error.outcome === 'unknown')
    return error;
  return notWritten(
    'siblings',
    'the key has several siblings; read it, and write with If-Match: and the ETag of that answer',
  );
}
