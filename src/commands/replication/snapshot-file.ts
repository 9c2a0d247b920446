/**
 * Sends a snapshot of the cluster as an RDB file whose length is not known in advance:
 *
 * ```
 * $EOF:<40 random characters> CRLF, the file, the same 40 characters
 * ```
 */

import { bytesOf } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import type { SnapshotReader } from '../../node/api/snapshot.ts';
import type { Random } from '../../ports/random.ts';
import { ExportEncoder, type ExportOptions } from '../../rdb/export-encoder.ts';
import type { FeedPosition } from '../../rows/feed-position.ts';
import type { SnapshotKey } from '../../rows/snapshot-key.ts';
import type { Library } from '../scripting/libraries.ts';
import type { Call } from '../table/command.ts';
import type { Sender } from './sender.ts';

const backlogBytes = 1024 * 1024;
/** A client that reads too little for this long is disconnected, because it pins a snapshot on every node. */
const stallMs = 60_000;
/** A replica drops a link that is silent for `repl-timeout`. */
export const KEEPALIVE_MS = 1000;

/** Returns 40 hex digits. */
export function randomId(random: Random): string {
  return Array.from({ length: 5 }, () => random.u32().toString(16).padStart(8, '0')).join('');
}

export function librariesOf({ context, node }: Call): Library[] {
  return [...context.scripts.libraries.of(node.metadata).all.values()];
}

/** The caller must close the snapshot. */
export function* openSnapshot({ node }: Call, sender: Sender, cursor?: FeedPosition): Steps<SnapshotReader> {
  const reader = yield* sender.request<SnapshotReader | undefined>(
    (done) => node.readSnapshot(done, cursor),
    (late) => late?.close(),
  );
  return reader!;
}

export class SnapshotFile {
  readonly #call: Call;
  readonly #sender: Sender;
  readonly #encoder: ExportEncoder;
  readonly #endMark: string;

  /** Sends the first line. From then on, a failure can only close the connection. */
  constructor(
    call: Call,
    sender: Sender,
    options: ExportOptions,
    time: number,
    libraries: readonly Library[],
  ) {
    this.#call = call;
    this.#sender = sender;
    this.#endMark = randomId(call.context.server.random);
    const sources = libraries.map(({ source }) => source);
    this.#encoder = new ExportEncoder(options, time, sources);
    sender.push(bytesOf(`$EOF:${this.#endMark}\r\n`));
  }

  *sendKeys(reader: SnapshotReader, isWanted?: (key: SnapshotKey) => boolean): Steps<void> {
    const sender = this.#sender;
    for (;;) {
      yield;
      const keys = yield* sender.request<readonly SnapshotKey[] | undefined>((done) => reader.next(done));
      if (keys === undefined) return;
      for (const chunk of this.#encoder.encode(isWanted === undefined ? keys : keys.filter(isWanted)))
        yield* sender.send(chunk, backlogBytes, stallMs);
      // Many pages in a row may have no wanted key.
      if (this.#call.node.monotonic() - sender.sentAt >= KEEPALIVE_MS) sender.push(this.#encoder.flush());
    }
  }

  end(): void {
    for (const chunk of this.#encoder.end()) this.#sender.push(chunk);
    this.#sender.push(bytesOf(this.#endMark));
  }
}
