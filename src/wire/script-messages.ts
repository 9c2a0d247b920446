/**
 * Messages of the script cache (`src/node/services/scripts/script-handler.ts`).
 *
 *   ASK     text sha; answered by ANSWER
 *   SOURCE  text sha, blob source; announces a script that a client loaded
 *   ANSWER  text sha, blob source (empty if unknown), u8 1 if it was loaded, text the sender's flush mark
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { FAMILY_SCRIPTS, writeFamilyHeader } from './messages.ts';

export const SCRIPT_ASK: number = FAMILY_SCRIPTS * 10;
export const SCRIPT_SOURCE: number = FAMILY_SCRIPTS * 10 + 1;
export const SCRIPT_ANSWER: number = FAMILY_SCRIPTS * 10 + 2;

export function writeScriptAsk(writer: ByteWriter, id: number, sha: string): void {
  writeFamilyHeader(writer, SCRIPT_ASK, id);
  writer.text(sha);
}

export function writeScriptSource(writer: ByteWriter, sha: string, source: Uint8Array): void {
  writeFamilyHeader(writer, SCRIPT_SOURCE, 0);
  writer.text(sha);
  writer.blob(source);
}

export interface ScriptAnswer {
  readonly sha: string;
  readonly source: Uint8Array;
  readonly isLoaded: boolean;
  readonly flushMark: ByteString;
}

export function writeScriptAnswer(writer: ByteWriter, id: number, answer: ScriptAnswer): void {
  writeFamilyHeader(writer, SCRIPT_ANSWER, id);
  writer.text(answer.sha);
  writer.blob(answer.source);
  writer.u8(answer.isLoaded ? 1 : 0);
  writer.text(answer.flushMark);
}

/** @throws CodedError `protocol` */
export function readScriptAnswer(reader: ByteReader): ScriptAnswer {
  return { sha: reader.text(), source: reader.blob(), isLoaded: reader.u8() === 1, flushMark: reader.text() };
}
