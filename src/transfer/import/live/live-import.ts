/**
 * A live import (`dure import --follow`): keeps Dure a mirror of the source until the cut-over, as a replica of each master or, if PSYNC
 * is refused, by repeated passes. Like a Redis replica, it deletes a master's keys before it loads another snapshot.
 * After a failover it moves to the new master, until the cut-over begins.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { formatBytes, formatCount, formatDuration, plural } from '../../../base/format.ts';
import { quotedKey } from '../../../base/quoted-key.ts';
import { TransferError } from '../../errors.ts';
import { absentFrom } from '../comparison.ts';
import type { DatabaseKey } from '../database-key.ts';
import { DureSink } from '../dure-sink.ts';
import type { Findings } from '../findings.ts';
import type { ImportOutput } from '../host.ts';
import { Intake } from '../intake.ts';
import { ReplicationRefused } from '../replication-link.ts';
import { type Master, ownsKey, type Source } from '../source.ts';
import { readSnapshot } from '../source-reader.ts';
import { DATABASES, type Target } from '../target.ts';
import { DumpCopier } from './key-copier.ts';
import { LibraryCopier } from './library-copier.ts';
import { Replicator } from './replicator.ts';
import { ScanPasses } from './scan-passes.ts';

export interface LiveImportContext {
  readonly source: Source;
  readonly target: Target;
  readonly findings: Findings;
  readonly output: ImportOutput;
  readonly replace: boolean;
}

const reviewKeysMax = 1000;
const pollMs = 100;
const slotCheckMs = 2000;
const passPauseMsMin = 1000;
const howToCutOver = 'To cut over, stop the writers, then press Ctrl-C.';

export async function usedDatabases(target: Target, databases: readonly number[]): Promise<number[]> {
  const isEmpty = await Promise.all(databases.map((database) => target.isEmpty(database)));
  return databases.filter((_, at) => !isEmpty[at]);
}

/**
 * Returns the databases of Dure that will mirror the source, which are all but those in which only Dure has keys.
 * @throws TransferError if Dure has keys and `replace` is false
 */
export async function mirroredDatabases({
  source,
  target,
  output,
  replace,
}: LiveImportContext): Promise<number[]> {
  const used = await usedDatabases(target, DATABASES);
  if (used.length > 0 && !replace) {
    throw new TransferError(
      `Dure already has keys in database ${used.join(', ')}, and --follow makes it a mirror of the source; nothing was written. ` +
        'With --replace, each database in which the source has keys is emptied in Dure first',
    );
  }
  const counts = await source.keyCounts();
  const kept = used.filter((database) => !counts.has(database));
  if (kept.length > 0)
    output.warn(
      `only Dure has keys in database ${kept.join(', ')}. They stay, also if the source is flushed.`,
    );
  return DATABASES.filter((database) => !kept.includes(database));
}

export class LiveImport {
  readonly #context: LiveImportContext;
  readonly #mirrored: readonly number[];
  readonly #copiers: ReadonlyMap<Master, DumpCopier>;
  readonly #libraries: LibraryCopier;
  #isCuttingOver = false;
  /** Snapshots are loaded one at a time, which bounds the memory. The others wait on disk. */
  #loads: Promise<unknown> = Promise.resolve();
  #loading: { readonly master: Master; readonly intake: Intake } | undefined;
  #hasLoaded = false;

  constructor(context: LiveImportContext, mirrored: readonly number[]) {
    const { source, target, findings } = context;
    this.#context = context;
    this.#mirrored = mirrored;
    this.#libraries = new LibraryCopier(source, target, findings);
    this.#copiers = new Map(
      source.masters.map((master) => [
        master,
        new DumpCopier({
          master,
          target,
          mirrored,
          onSkipped: (key) => findings.add(key),
          onDropped: (state) => findings.drop(state),
        }),
      ]),
    );
  }

  /** Resolves once Dure has all that the source had when `cutOver` was called. */
  async run(): Promise<void> {
    await this.#context.source.trackMaster();
    try {
      await this.#replicate();
    } catch (error) {
      if (!(error instanceof ReplicationRefused)) throw error;
      this.#context.output.warn(
        `${error.message}\nFollowing by repeated passes of SCAN and DUMP instead. Each pass reads every key, Dure is no snapshot meanwhile, and the cut-over takes one whole pass.`,
      );
      await this.#repeatPasses();
    }
    await this.#reviewLeftOut();
    await this.#libraries.copyAll();
    await this.#context.source.checkSlots();
  }

  /**
   * Later commands may have deleted a key that was left out, replaced it with a value that fits, or built a wrong value
   * on the missing one. Those that exist in Dure are copied again, which deletes them if they still do not fit.
   */
  async #reviewLeftOut(): Promise<void> {
    const { source, target, findings } = this.#context;
    for (const [database, all] of Map.groupBy(findings.leftOutKeys(), ({ database }) => database)) {
      for (let at = 0; at < all.length; at += reviewKeysMax) {
        const keys = all.slice(at, at + reviewKeysMax).map(({ key }) => key);
        const built = await target.existing(database, keys);
        for (const [master, copier] of this.#copiers) {
          const own = built.filter((key) => ownsKey(master, key)).map((key) => ({ database, key }));
          if ((await copier.copy(own)) === undefined)
            throw new TransferError(`slots have moved away from ${master.name}, so keys could be missed`);
        }
        const resolved = [
          ...(await target.existing(database, built)),
          ...(await absentFrom(source, database, keys)),
        ];
        for (const key of resolved) findings.resolve(database, key);
      }
    }
  }

  cutOver(): void {
    this.#isCuttingOver = true;
  }

  async #replicate(): Promise<void> {
    const { target, output } = this.#context;
    const replicators: Map<Master, Replicator> = new Map();
    for (const [master, keys] of this.#copiers) {
      const replicator = new Replicator({
        source: master.endpoint,
        cluster: target.cluster,
        keys,
        copyLibraries: () => this.#libraries.copyChanged(),
        checkWrite: (key) => this.#checkWrite(master, key),
        isLeftOut: ({ database, key }) => this.#context.findings.isLeftOut(database, key),
        warn: (message) => output.warn(message),
        onDropped: (state) => this.#context.findings.drop(state),
        loadRdb: (chunks, isAgain) => {
          const load = this.#loads.then(() => this.#load(master, chunks, isAgain));
          this.#loads = load.catch(() => {});
          return load;
        },
      });
      replicators.set(master, replicator);
    }
    output.progress = () =>
      [...replicators].map(([master, replicator]) => this.#stateOf(master, replicator)).join('; ');
    const runs = [...replicators.values()].map((replicator) => replicator.run());
    const ended = new AbortController();
    const announcer = setInterval(() => {
      const states = [...replicators.values()].map(({ state }) => state);
      if (this.#isCuttingOver || states.some(({ phase, lagMs }) => phase !== 'following' || lagMs >= 1000))
        return;
      clearInterval(announcer);
      output.say(`Dure has caught up, and is following the source. ${howToCutOver}`);
    }, pollMs);
    try {
      await Promise.race([Promise.all(runs), this.#supervise(replicators, ended.signal)]);
    } catch (error) {
      for (const replicator of replicators.values()) replicator.abort(error as Error);
      // The passes must not overtake a write of a replicator.
      if (error instanceof ReplicationRefused) await Promise.allSettled(runs);
      throw error;
    } finally {
      clearInterval(announcer);
      ended.abort();
    }
  }

  /** Watches the slots, moves the replicators after failovers, and starts the cut-over. It ends only by throwing. */
  async #supervise(replicators: ReadonlyMap<Master, Replicator>, ended: AbortSignal): Promise<never> {
    const { source } = this.#context;
    for (let isLast = false; !isLast;) {
      await this.#pause(slotCheckMs, ended);
      isLast = this.#isCuttingOver;
      // The cut-over must take its offsets from nodes that were masters after the writers had stopped.
      await (isLast ? source.awaitFailovers() : source.followFailovers());
      ended.throwIfAborted();
      for (const [master, replicator] of replicators) replicator.moveTo(master.endpoint);
    }
    for (const replicator of replicators.values()) replicator.finish().catch(() => {});
    for (;;) {
      await delay(slotCheckMs, undefined, { signal: ended });
      await source.checkSlots();
    }
  }

  /** Ends early at the cut-over. */
  async #pause(ms: number, signal?: AbortSignal): Promise<void> {
    const resumeAt = performance.now() + ms;
    while (!this.#isCuttingOver && performance.now() < resumeAt) await delay(pollMs, undefined, { signal });
  }

  /** Two replicators that write one key would do so in no defined order. */
  #checkWrite(master: Master, { database, key }: DatabaseKey): void {
    this.#checkDatabase(database);
    if (ownsKey(master, key)) return;
    throw new TransferError(
      `${master.name} wrote key ${quotedKey(key)}, whose slot belonged to another master, so keys could be missed. Let the resharding finish, or run "redis-cli --cluster fix"`,
    );
  }

  /** The source's commands would build on Dure's own keys, and its deletions could be missed. */
  #checkDatabase(database: number): void {
    if (this.#mirrored.includes(database) || !DATABASES.includes(database)) return;
    throw new TransferError(
      `the source has begun to use database ${database}, in which Dure has keys of its own. The next import will empty that database, so save those keys first`,
    );
  }

  #stateOf(master: Master, { state: { phase, lagBytes, lagMs, commands } }: Replicator): string {
    if (phase === 'following')
      return `${master.name} following, lag ${formatBytes(lagBytes)} and ${formatDuration(lagMs)}, ${plural(commands, 'command')}`;
    if (phase === 'connecting') return `${master.name} connecting`;
    const loading = this.#loading;
    return `${master.name} ${loading?.master === master ? `loading, ${plural(loading.intake.keys, 'key')}` : 'waiting to load'}`;
  }

  async #load(master: Master, chunks: AsyncIterable<Uint8Array>, isAgain: boolean): Promise<void> {
    const { target, findings, replace } = this.#context;
    // After the first load, the libraries in Dure are those of the source.
    const sink = new DureSink(target, findings, replace || this.#hasLoaded);
    const intake = new Intake(sink, findings, undefined);
    this.#loading = { master, intake };
    if (!this.#hasLoaded && replace) await target.deleteAll(await usedDatabases(target, this.#mirrored));
    else if (isAgain) await this.#copiers.get(master)!.deleteAll(undefined);
    this.#hasLoaded = true;
    try {
      await readSnapshot(master, chunks, intake);
      for (const database of intake.databases.keys()) this.#checkDatabase(database);
    } finally {
      intake.abortUnfinished();
      await sink.loader.flush();
      this.#loading = undefined;
    }
  }

  async #repeatPasses(): Promise<void> {
    const { source, target, findings, output } = this.#context;
    const passes = new ScanPasses({
      source,
      target,
      copiers: this.#copiers,
      findings,
      replace: this.#context.replace,
      mirrored: this.#mirrored,
    });
    for (let number = 1; ; number++) {
      const isLast = this.#isCuttingOver;
      const startedAt = performance.now();
      output.progress = () =>
        `${isLast ? 'Last pass' : `Pass ${number}`}: ${plural(passes.read, 'key')} read`;
      if (!isLast) await source.awaitFailovers();
      if (!(await this.#completes(() => passes.run(() => this.#isCuttingOver && !isLast), isLast))) continue;
      for (const database of (await source.keyCounts()).keys()) this.#checkDatabase(database);
      if (isLast) return;
      if (this.#isCuttingOver) continue;
      const tookMs = performance.now() - startedAt;
      output.progress = undefined;
      output.say(
        `Pass ${number} took ${formatDuration(tookMs)}: ${plural(passes.read, 'key')} read, ${formatCount(passes.changed)} written or deleted. ${howToCutOver}`,
      );
      // Leaves the source alone for at least half of the time.
      await this.#pause(Math.max(tookMs, passPauseMsMin));
    }
  }

  /** Runs a pass, and returns false if it must be repeated because a master has been replaced. */
  async #completes(pass: () => Promise<void>, isLast: boolean): Promise<boolean> {
    const { source, output } = this.#context;
    const names = source.masters.map(({ name }) => name);
    try {
      await pass();
      return true;
    } catch (error) {
      if (isLast || !(error instanceof TransferError)) throw error;
      await source.awaitFailovers();
      if (source.masters.every(({ name }, at) => name === names[at])) throw error;
      output.warn('a master of the source has been replaced; repeating the pass');
      return false;
    }
  }
}
