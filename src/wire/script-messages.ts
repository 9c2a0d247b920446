/**
 * Messages of the script cache (`src/node/services/scripts/script-handler.ts`).
 *
 *   ASK        text sha; answered by ANSWER
 *   ANSWER     text sha, blob source (empty if unknown), u8 1 if it was loaded, text the sender's flush mark
 *   STORE      text flush mark, u16 count, count × (text sha, blob source); answered by STORED unless the ID is 0
 *   STORED     no body
 *   INVENTORY  text flush mark, u8 1 if it answers an inventory, u16 count, count × text sha
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import type { Script } from '../ports/scripts.ts';
import { FAMILY_SCRIPTS, writeFamilyHeader } from './messages.ts';

export const SCRIPT_ASK: number = FAMILY_SCRIPTS * 10;
export const SCRIPT_ANSWER: number = FAMILY_SCRIPTS * 10 + 2;
export const SCRIPT_STORE: number = FAMILY_SCRIPTS * 10 + 3;
export const SCRIPT_STORED: number = FAMILY_SCRIPTS * 10 + 4;
export const SCRIPT_INVENTORY: number = FAMILY_SCRIPTS * 10 + 5;

export function writeScriptAsk(writer: ByteWriter, id: number, sha: string): void {
  writeFamilyHeader(writer, SCRIPT_ASK, id);
  writer.text(sha);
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

/** Scripts that were loaded under one flush mark. A node stores its own in the same format. */
export interface ScriptBatch {
  readonly flushMark: ByteString;
  readonly scripts: readonly Script[];
}

export function writeScriptBatch(writer: ByteWriter, { flushMark, scripts }: ScriptBatch): void {
  writer.text(flushMark);
  writer.u16(scripts.length);
  for (const { sha, source } of scripts) {
    writer.text(sha);
    writer.blob(source);
  }
}

/** @throws CodedError `protocol` */
export function readScriptBatch(reader: ByteReader): ScriptBatch {
  const flushMark = reader.text();
  const scripts: Script[] = [];
  for (let left = reader.u16(); left > 0; left--) scripts.push({ sha: reader.text(), source: reader.blob() });
  return { flushMark, scripts };
}

export function writeScriptStore(writer: ByteWriter, id: number, batch: ScriptBatch): void {
  writeFamilyHeader(writer, SCRIPT_STORE, id);
  writeScriptBatch(writer, batch);
}

export function writeScriptStored(writer: ByteWriter, id: number): void {
  writeFamilyHeader(writer, SCRIPT_STORED, id);
}

export interface ScriptInventory {
  readonly flushMark: ByteString;
  readonly isReply: boolean;
  readonly shas: readonly string[];
}

export function writeScriptInventory(
  writer: ByteWriter,
  { flushMark, isReply, shas }: ScriptInventory,
): void {
  writeFamilyHeader(writer, SCRIPT_INVENTORY, 0);
  writer.text(flushMark);
  writer.u8(isReply ? 1 : 0);
  writer.u16(shas.length);
  for (const sha of shas) writer.text(sha);
}

/** @throws CodedError `protocol` */
export function readScriptInventory(reader: ByteReader): ScriptInventory {
  const flushMark = reader.text();
  const isReply = reader.u8() === 1;
  const shas: string[] = [];
  for (let left = reader.u16(); left > 0; left--) shas.push(reader.text());
  return { flushMark, isReply, shas };
}
