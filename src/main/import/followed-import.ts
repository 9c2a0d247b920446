/**
 * `dure import --follow`: keeps Dure a mirror of the source until the cut-over, as a replica of each master or, if PSYNC
 * is refused, by repeated passes. Like a Redis replica, it deletes a master's keys before it loads another snapshot.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { formatBytes, formatCount, formatDuration, plural } from '../../base/format.ts';
import { TransferError } from '../transfer/errors.ts';
import { absentFrom } from './comparison.ts';
import { DureSink } from './dure-sink.ts';
import type { Findings } from './findings.ts';
import { Follower } from './follower.ts';
import { Intake } from './intake.ts';
import { DumpCopier } from './key-copier.ts';
import { LibraryCopier } from './library-copier.ts';
import { ReplicationRefused } from './replication-link.ts';
import { ScanPasses } from './scan-passes.ts';
import { groupBy } from './session.ts';
import { type Master, ownsKey, type Source } from './source.ts';
import { readSnapshot } from './source-reader.ts';
import { DATABASES, type Target } from './target.ts';
import type { Terminal } from './terminal.ts';

export interface FollowContext {
  readonly source: Source;
  readonly target: Target;
  readonly findings: Findings;
  readonly terminal: Terminal;
  readonly replace: boolean;
}

const reviewKeysMax = 1000;
const pollMs = 100;
const slotCheckMs = 2000;
const passPauseMsMin = 1000;
const howToCutOver = 'To cut over, stop the writers, then press Ctrl-C.';

async function usedDatabases(target: Target, databases: readonly number[]): Promise<number[]> {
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
  terminal,
  replace,
}: FollowContext): Promise<number[]> {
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
    terminal.warn(
      `only Dure has keys in database ${kept.join(', ')}. They stay, also if the source is flushed.`,
    );
  return DATABASES.filter((database) => !kept.includes(database));
}

export class FollowedImport {
  readonly #context: FollowContext;
  readonly #mirrored: readonly number[];
  readonly #copiers: ReadonlyMap<Master, DumpCopier>;
  readonly #libraries: LibraryCopier;
  #isCuttingOver = false;
  /** Snapshots are loaded one at a time, which bounds the memory. The others wait on disk. */
  #loads: Promise<unknown> = Promise.resolve();
  #loading: { readonly master: Master; readonly intake: Intake } | undefined;
  #hasLoaded = false;

  constructor(context: FollowContext, mirrored: readonly number[]) {
    const { source, target, findings } = context;
    this.#context = context;
    this.#mirrored = mirrored;
    this.#libraries = new LibraryCopier(source, target, findings);
    this.#copiers = new Map(
      source.masters.map((master) => [
        master,
        new DumpCopier({ master, target, mirrored, onSkipped: (key) => findings.add(key) }),
      ]),
    );
  }

  /** Resolves once Dure has all that the source had when `cutOver` was called. */
  async run(): Promise<void> {
    try {
      await this.#replicate();
    } catch (error) {
      if (!(error instanceof ReplicationRefused)) throw error;
      this.#context.terminal.warn(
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
    for (const [database, all] of groupBy(findings.leftOutKeys(), ({ database }) => database)) {
      for (let at = 0; at < all.length; at += reviewKeysMax) {
        const keys = all.slice(at, at + reviewKeysMax).map(({ key }) => key);
        const built = await target.existing(database, keys);
        for (const [master, copier] of this.#copiers)
          await copier.copy(built.filter((key) => ownsKey(master, key)).map((key) => ({ database, key })));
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
    const { target, terminal } = this.#context;
    const followers: Map<Master, Follower> = new Map();
    for (const [master, keys] of this.#copiers) {
      const follower = new Follower({
        source: master.endpoint,
        cluster: target.cluster,
        keys,
        copyLibraries: () => this.#libraries.copyChanged(),
        isLeftOut: (database, key) => this.#context.findings.isLeftOut(database, key),
        warn: (message) => terminal.warn(message),
        loadRdb: (chunks, isAgain) => {
          const load = this.#loads.then(() => this.#load(master, chunks, isAgain));
          this.#loads = load.catch(() => {});
          return load;
        },
      });
      followers.set(master, follower);
    }
    terminal.progress = () =>
      [...followers].map(([master, follower]) => this.#stateOf(master, follower)).join('; ');
    const runs = [...followers.values()].map((follower) => follower.run());
    const ended = new AbortController();
    try {
      await Promise.all([...runs, this.#supervise([...followers.values()], ended.signal)]);
    } catch (error) {
      for (const follower of followers.values()) follower.abort(error as Error);
      // The passes must not overtake a write of a follower.
      if (error instanceof ReplicationRefused) await Promise.allSettled(runs);
      throw error;
    } finally {
      ended.abort();
    }
  }

  /** Announces when Dure has caught up, watches the slots, and starts the cut-over. */
  async #supervise(followers: readonly Follower[], ended: AbortSignal): Promise<void> {
    const { source, terminal } = this.#context;
    let hasCaughtUp = false;
    let slotCheck: Promise<void> | undefined;
    let failure: unknown;
    while (!this.#isCuttingOver && !ended.aborted) {
      if (failure !== undefined) throw failure;
      if (!hasCaughtUp && followers.every(({ state }) => state.phase === 'following' && state.lagMs < 1000)) {
        hasCaughtUp = true;
        terminal.say(`Dure has caught up, and is following the source. ${howToCutOver}`);
      }
      slotCheck ??= delay(slotCheckMs, undefined, { signal: ended })
        .then(() => source.checkSlots())
        .catch((error: unknown) => (failure = error))
        .then(() => (slotCheck = undefined));
      await delay(pollMs);
    }
    if (!ended.aborted) await Promise.all(followers.map((follower) => follower.finish()));
  }

  #stateOf(master: Master, { state: { phase, lagBytes, lagMs, commands } }: Follower): string {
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
      for (const warning of intake.warnings) this.#context.terminal.warn(warning);
    } finally {
      intake.abortUnfinished();
      await sink.loader.flush();
      this.#loading = undefined;
    }
  }

  async #repeatPasses(): Promise<void> {
    const { source, target, findings, terminal } = this.#context;
    const passes = new ScanPasses({
      source,
      target,
      copiers: this.#copiers,
      findings,
      replace: this.#context.replace,
      mirrored: this.#mirrored,
      warn: (message) => terminal.warn(message),
    });
    for (let number = 1; ; number++) {
      const isLast = this.#isCuttingOver;
      const startedAt = performance.now();
      terminal.progress = () =>
        `${isLast ? 'Last pass' : `Pass ${number}`}: ${plural(passes.read, 'key')} read`;
      await passes.run(() => this.#isCuttingOver && !isLast);
      if (isLast) return;
      if (this.#isCuttingOver) continue;
      const tookMs = performance.now() - startedAt;
      terminal.progress = undefined;
      terminal.say(
        `Pass ${number} took ${formatDuration(tookMs)}: ${plural(passes.read, 'key')} read, ${formatCount(passes.changed)} written or deleted. ${howToCutOver}`,
      );
      // Leaves the source alone for at least half of the time.
      const resumeAt = performance.now() + Math.max(tookMs, passPauseMsMin);
      while (!this.#isCuttingOver && performance.now() < resumeAt) await delay(pollMs);
    }
  }
}
