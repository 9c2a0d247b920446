/** Bounds the work and the reply of one JSON command. A path may select a large value many times, so the document's size bounds neither. */

import { JsonError } from '../../json/canonical.ts';
import { type JsonPath, type Match, newPathBudget, type PathBudget } from '../../json/path.ts';
import type { JsonText } from '../../json/spans.ts';
import { DOCUMENT_BYTES_MAX } from '../../json/splices.ts';

const replyBytesMax = 32 * 1024 * 1024;
/** The memory of one value in a reply, beside its bytes. */
const replyValueBytes = 64;
const scannedBytesMax = 8 * DOCUMENT_BYTES_MAX;
/** Visiting a value by its name costs as much as scanning this many bytes. */
const visitBytes = 64;

export class Budget {
  readonly #paths: PathBudget = newPathBudget();
  #scannedBytesLeft: number = scannedBytesMax;
  replyBytesLeft: number = replyBytesMax;

  /** @throws JsonError */
  select(path: JsonPath, text: JsonText): Match[] {
    return path.select(text, this.#paths);
  }

  /** Allows for one more document, in a command that pauses between its keys. */
  extendFor({ length }: JsonText): void {
    this.#paths.left += 4 * length;
    this.#scannedBytesLeft += 4 * length;
  }

  /** Counts bytes of selected values that the command reads or copies. @throws JsonError */
  scan(bytes: number): void {
    this.#scannedBytesLeft -= bytes;
    if (this.#scannedBytesLeft >= 0) return;
    throw new JsonError(
      `the command would process more than ${scannedBytesMax} bytes of selected values; select fewer values at a time`,
    );
  }

  /** Counts values that the command visits one by one. @throws JsonError */
  visit(count: number): void {
    this.scan(count * visitBytes);
  }

  /** Counts one value of the reply. @throws JsonError */
  reply(bytes: number): void {
    this.replyBytesLeft -= bytes + replyValueBytes;
    if (this.replyBytesLeft < 0) refuseLongReply();
  }
}

export function refuseLongReply(): never {
  throw new JsonError(`the reply would take more than ${replyBytesMax} bytes; request less data at a time`);
}
