/**
 * Stores loaded scripts in the cluster metadata, so that they survive restarts and the replacement of nodes.
 *
 * Like any metadata change, this needs no quorum. One change is in flight at a time, and scripts that are loaded meanwhile
 * share the next one. Storing never fails a load: a script that does not fit stays in memory only, and one that cannot be
 * written now is retried.
 */

import { type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import {
  SCRIPT_ENTRY_PREFIX,
  SCRIPT_FLUSH_ENTRY,
  ScriptBudget,
  STORED_SCRIPT_BYTES_MAX,
  STORED_SCRIPTS_MAX,
} from '../../../policy/script-entries.ts';
import type { Script } from '../../../ports/scripts.ts';
import type { NodeApi } from '../../api/api.ts';
import type { NodeContext } from '../../runtime/context.ts';

const retryMs = 1000;

export interface ScriptStoreContext extends Pick<NodeContext, 'self' | 'now' | 'wall' | 'log'> {
  readonly limits: Pick<NodeContext['limits'], 'requestTimeoutMs'>;
}

export type MetadataApi = Pick<NodeApi, 'setMetadata' | 'onMetadata'>;

/** A script that is not stored yet. */
interface PendingScript {
  readonly source: Uint8Array;
  /** The loads that wait for it, until the deadline. */
  readonly waiters: (() => void)[];
  readonly deadline: number;
}

export class ScriptStore {
  /** Identifies the last flush that this node knows. Empty if there was none. */
  flushMark: ByteString = '';
  readonly #context: ScriptStoreContext;
  readonly #metadata: MetadataApi;
  #stored: Map<string, Uint8Array> = new Map();
  readonly #pending: Map<string, PendingScript> = new Map();
  /** Covers the stored and the pending scripts. */
  #budget: ScriptBudget = new ScriptBudget();
  #flushes = 0;
  #flushesInFlight = 0;
  #isWriting = false;
  #retryAt = 0;
  #hasWarned = false;

  /** @param onFlushed called when a flush, at any node, takes effect here */
  constructor(context: ScriptStoreContext, metadata: MetadataApi, onFlushed: () => void) {
    this.#context = context;
    this.#metadata = metadata;
    metadata.onMetadata((entries) => {
      this.#stored = new Map();
      for (const [name, source] of entries)
        if (name.startsWith(SCRIPT_ENTRY_PREFIX))
          this.#stored.set(name.slice(SCRIPT_ENTRY_PREFIX.length), source);
      this.#recount();
      const mark = byteString(entries.get(SCRIPT_FLUSH_ENTRY) ?? new Uint8Array(0));
      if (mark === this.flushMark) return;
      this.flushMark = mark;
      this.#hasWarned = false;
      onFlushed();
    });
  }

  #recount(): void {
    this.#budget = new ScriptBudget();
    if (this.#flushesInFlight === 0) for (const source of this.#stored.values()) this.#budget.take(source);
    for (const [sha, { source }] of this.#pending) if (this.get(sha) === undefined) this.#budget.take(source);
  }

  /** Returns the source of a stored script, unless this node is about to flush it. */
  get(sha: string): Uint8Array | undefined {
    return this.#flushesInFlight === 0 ? this.#stored.get(sha) : undefined;
  }

  /**
   * Stores a script on all reachable nodes, and calls `done` when that has succeeded, failed or timed out.
   * @param script its source must not change afterwards
   */
  add({ sha, source }: Script, done: () => void): void {
    const { now, limits } = this.#context;
    const pending = this.#pending.get(sha);
    if (pending !== undefined) pending.waiters.push(done);
    else if (this.get(sha) !== undefined) done();
    else if (this.#budget.take(source)) {
      this.#pending.set(sha, { source, waiters: [done], deadline: now() + limits.requestTimeoutMs });
      this.#write();
    } else {
      this.#warnFull();
      done();
    }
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

  #write(): void {
    if (this.#isWriting || this.#pending.size === 0) return;
    this.#isWriting = true;
    const batch = [...this.#pending];
    const entries = new Map(batch.map(([sha, { source }]) => [SCRIPT_ENTRY_PREFIX + sha, source]));
    this.#metadata.setMetadata(entries, (error) => {
      this.#isWriting = false;
      if (error !== undefined) this.#retryAt = this.#context.now() + retryMs;
      else {
        // After a flush, the map may hold a later load of the same script.
        for (const [sha, pending] of batch) if (this.#pending.get(sha) === pending) this.#pending.delete(sha);
        this.#write();
      }
      for (const [, pending] of batch) release(pending);
    });
  }

  /** Removes all scripts that were stored before, also those that this node does not know. */
  flush(done: (error: CodedError | undefined) => void): void {
    const { self, wall } = this.#context;
    const dropped = [...this.#pending.values()];
    this.#pending.clear();
    this.#flushesInFlight++;
    this.#recount();
    const mark = bytesOf(`${self} ${wall()} ${++this.#flushes}`);
    this.#metadata.setMetadata(new Map([[SCRIPT_FLUSH_ENTRY, mark]]), (error) => {
      this.#flushesInFlight--;
      this.#recount();
      done(error);
    });
    for (const pending of dropped) release(pending);
  }

  tick(now: number): void {
    for (const pending of this.#pending.values()) if (now >= pending.deadline) release(pending);
    if (now >= this.#retryAt) this.#write();
  }
}

function release({ waiters }: PendingScript): void {
  for (const done of waiters.splice(0)) done();
}
