/**
 * Messages of the script cache (`src/node/scripts/script-handler.ts`).
 *
 *   ASK     text sha; answered by SOURCE
 *   SOURCE  text sha, blob source (empty if unknown); id 0 announces a script that a client loaded
 *   FORGET  no body; clears the cache
 */

import type { ByteWriter } from '../base/bytes.ts';
import { FAMILY_SCRIPTS, writeFamilyHeader } from './messages.ts';

export const SCRIPT_ASK: number = FAMILY_SCRIPTS * 10;
export const SCRIPT_SOURCE: number = FAMILY_SCRIPTS * 10 + 1;
export const SCRIPT_FORGET: number = FAMILY_SCRIPTS * 10 + 2;

export function writeScriptAsk(writer: ByteWriter, id: number, sha: string): void {
  writeFamilyHeader(writer, SCRIPT_ASK, id);
  writer.text(sha);
}

export function writeScriptSource(writer: ByteWriter, id: number, sha: string, source: Uint8Array): void {
  writeFamilyHeader(writer, SCRIPT_SOURCE, id);
  writer.text(sha);
  writer.blob(source);
}

export function writeScriptForget(writer: ByteWriter): void {
  writeFamilyHeader(writer, SCRIPT_FORGET, 0);
}
