/**
 * Stores this node's copy of the loaded scripts in a metadata record, together with the flush mark under which they were loaded.
 *
 * SCRIPT FLUSH gives the cluster a new mark. Marks are unique, but not ordered, so a script counts only while its mark equals the
 * one that this node knows. Storing never fails a load: a script that does not fit stays in memory only, and a record that cannot
 * be written now is retried.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import { appendChecksum, verifiedBody } from '../../../base/checksummed-record.ts';
import type { Script } from '../../../ports/scripts.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { readScriptBatch, writeScriptBatch } from '../../../wire/script-messages.ts';
import type { NodeContext } from '../../runtime/context.ts';

export const scriptsKey: ByteString = `${META_PREFIX}scripts`;

/** Every write replaces the whole record, so these limits are small. */
export const STORED_SCRIPTS_MAX = 500;
export const STORED_SCRIPT_BYTES_MAX: number = 2 * 1024 * 1024;

const retryMs = 1000;

export interface ScriptStoreContext extends Pick<NodeContext, 'now' | 'log'> {
  readonly replica: Pick<Replica, 'writeMetadata'>;
}

export class ScriptStore {
  readonly #context: ScriptStoreContext;
  /** The last flush that this node knows. Empty if there was none, or if the node has no cluster state. */
  #flushMark: ByteString = '';
  /** The mark under which `#scripts` were loaded. */
  #scriptsMark: ByteString = '';
  readonly #scripts: Map<string, Script> = new Map();
  #bytes = 0;
  /** True if the scripts have changed since the last write began, or that write has failed. */
  #isDirty = false;
  /** The callers that wait for the write in flight. Undefined if there is none. */
  #writing: (() => void)[] | undefined = undefined;
  /** The callers that wait for the next write. */
  #waiting: (() => void)[] = [];
  #retryAt = 0;
  #hasWarned = false;

  /** @throws CodedError if storage cannot be read */
  constructor(context: ScriptStoreContext, storage: Pick<Storage, 'get'>) {
    this.#context = context;
    const record = readMetadata(storage, scriptsKey);
    // A damaged record counts as empty. The peers send their copies when they connect.
    const body = record === undefined ? undefined : verifiedBody(record);
    if (body === undefined) return;
    const { flushMark, scripts } = readScriptBatch(new ByteReader(body));
    this.#scriptsMark = flushMark;
    for (const script of scripts) this.#insert(script);
  }

  get flushMark(): ByteString {
    return this.#flushMark;
  }

  /**
   * Adopts the cluster's flush mark. The scripts are deleted only if a flush has replaced their own mark. Otherwise they are just
   * hidden, because this node may be behind its own record, as it is until it has loaded the cluster state.
   */
  setFlushMark(mark: ByteString): void {
    const isFlushed = this.#isCurrent && mark !== '' && mark !== this.#flushMark;
    this.#flushMark = mark;
    this.#hasWarned = false;
    if (isFlushed) this.#clear();
  }

  get #isCurrent(): boolean {
    return this.#scriptsMark === this.#flushMark;
  }

  get(sha: string): Script | undefined {
    return this.#isCurrent ? this.#scripts.get(sha) : undefined;
  }

  all(): Script[] {
    return this.#isCurrent ? [...this.#scripts.values()] : [];
  }

  /**
   * Adds a copy of a script that was loaded under the current mark. It is written by `write`, or at the next tick.
   * @returns false if the script is present already, or does not fit
   */
  add(script: Script): boolean {
    if (!this.#isCurrent) this.#clear();
    if (this.#scripts.has(script.sha)) return false;
    const isFull =
      this.#scripts.size >= STORED_SCRIPTS_MAX ||
      this.#bytes + script.source.length > STORED_SCRIPT_BYTES_MAX;
    if (isFull) {
      this.#warnFull();
      return false;
    }
    this.#insert(script);
    this.#isDirty = true;
    return true;
  }

  #insert({ sha, source }: Script): void {
    this.#scripts.set(sha, { sha, source: new Uint8Array(source) });
    this.#bytes += source.length;
  }

  #clear(): void {
    if (this.#scripts.size > 0) this.#isDirty = true;
    this.#scripts.clear();
    this.#bytes = 0;
    this.#scriptsMark = this.#flushMark;
  }

  #warnFull(): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#context.log.write('warn', 'script-not-stored', {
      meaning:
        `at most ${STORED_SCRIPTS_MAX} loaded scripts of ${STORED_SCRIPT_BYTES_MAX} bytes in total are stored; further ones ` +
        'are lost once every node has restarted. Pass varying values as arguments, and free the space with SCRIPT FLUSH',
    });
  }

  /**
   * Calls `done` once the scripts that were added so far are durable, or their write has failed. One write is in flight at a time,
   * and the scripts that are added meanwhile share the next one.
   */
  write(done: () => void): void {
    if (this.#isDirty) {
      this.#waiting.push(done);
      this.#startWrite();
    } else if (this.#writing !== undefined) this.#writing.push(done);
    else done();
  }

  #startWrite(): void {
    if (!this.#isDirty || this.#writing !== undefined) return;
    const waiters = this.#waiting;
    this.#writing = waiters;
    this.#waiting = [];
    this.#isDirty = false;
    const writer = new ByteWriter();
    writeScriptBatch(writer, { flushMark: this.#scriptsMark, scripts: [...this.#scripts.values()] });
    this.#context.replica.writeMetadata(scriptsKey, appendChecksum(writer), {
      stored: (error) => {
        this.#writing = undefined;
        if (error !== undefined) {
          this.#isDirty = true;
          this.#retryAt = this.#context.now() + retryMs;
        }
        if (this.#waiting.length > 0) this.#startWrite();
        for (const done of waiters) done();
      },
    });
  }

  tick(now: number): void {
    if (now >= this.#retryAt) this.#startWrite();
  }
}
